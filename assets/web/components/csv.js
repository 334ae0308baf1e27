// Makes the text of a CSV file from objects with the same fields.

// A spreadsheet takes a text that begins with one of these characters for a formula.
const FORMULA = /^[=+\-@\t\r]/;

function cell(value) {
  if (typeof value !== "string") return String(value ?? "");
  const text = FORMULA.test(value) ? `'${value}` : value;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

export function csv(rows) {
  const columns = Object.keys(rows[0] ?? {});
  const lines = [columns, ...rows.map((row) => columns.map((column) => row[column]))];
  return lines.map((values) => `${values.map(cell).join(",")}\r\n`).join("");
}
