// Compares what is typed into the command palette with the names of pages and actions.

// Without case and accents, so that "kullanici" finds "Kullanıcılar", and "islem" finds "İşlemler".
const plain = (text) => text.toLowerCase().normalize("NFD").replace(/\p{M}/gu, "").replaceAll("ı", "i");

/** Whether each word of `query` occurs in `text`. */
export function hasAllWords(text, query) {
  const searched = plain(text);
  return plain(query)
    .split(/\s+/)
    .every((word) => searched.includes(word));
}
