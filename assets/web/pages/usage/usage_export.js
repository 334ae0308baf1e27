// Downloads the usage of a month as CSV: its sums, or the intervals that they are made of.
import { csv } from "../../components/csv.js";
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { saveFile } from "../../components/save_file.js";
import { toast } from "../../components/toast.js";
import { fetchAll } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("admin");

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
