// Downloads the usage of a month as CSV: its sums, or the intervals that they are made of.
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { saveFile } from "../../components/save_file.js";
import { toast } from "../../components/toast.js";
import { fetchAll } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("admin");

// A spreadsheet takes a text that begins with one of these characters for a formula.
const FORMULA = /^[=+\-@\t\r]/;

function cell(value) {
  if (typeof value !== "string") return String(value ?? "");
  const text = FORMULA.test(value) ? `'${value}` : value;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

function csv(rows) {
  const columns = Object.keys(rows[0] ?? {});
  const lines = [columns, ...rows.map((row) => columns.map((column) => row[column]))];
  return lines.map((values) => `${values.map(cell).join(",")}\r\n`).join("");
}

/** `name`: of the customer or project; `query`: its ID, `from` and `to`. */
export function exportButtons(name, query) {
  const button = (kind, path) =>
    smallButton(t(`usage-export.${kind}`), () =>
      fetchAll(path, query).then(
        (rows) => saveFile(`usage-${name}-${query.from}-${kind}.csv`, csv(rows)),
        (problem) => toast(problem.message, "fault"),
      ),
    );
  return h("p", { class: "pad btns" }, button("sums", "/v1/usage"), button("intervals", "/v1/usage/intervals"));
}
