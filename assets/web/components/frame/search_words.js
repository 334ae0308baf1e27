// Compares what is typed into the command palette with the names of pages and actions.

// Without case and accents, so that "kullanici" finds "Kullanıcılar", and "islem" finds "İşlemler".
export const plain = (text) => text.toLowerCase().normalize("NFD").replace(/\p{M}/gu, "").replaceAll("ı", "i");

/** Whether each word of `query` occurs in `text`. */
export function hasAllWords(text, query) {
  const searched = plain(text);
  return plain(query)
    .split(/\s+/)
    .every((word) => searched.includes(word));
}

/** An IP or MAC address as the server spells it, without a prefix length; empty if `query` is no whole address. */
export function usualAddress(query) {
  if (/^(([0-9a-f]{2}[:-]){5}[0-9a-f]{2}|([0-9a-f]{4}[.-]?){2}[0-9a-f]{4})$/.test(query))
    return query.replace(/[:.-]/g, "").match(/../g).join(":");
  const bare = query.replace(/\/\d+$/, "").replace(/^\[(.*)\](:\d+)?$/, "$1").replace(/%.*/, "");
  if (/^(\d{1,3}\.){3}\d{1,3}$/.test(bare)) return bare.split(".").map(Number).join(".");
  try {
    return /^[0-9a-f:.]+$/.test(bare) ? new URL(`http://[${bare}]`).hostname.slice(1, -1) : "";
  } catch {
    return "";
  }
}
