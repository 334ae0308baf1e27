// The table with a row for each VM of an import, and columns for its address and its incoming connections.
import { h } from "../../components/dom.js";
import { serverText } from "../../components/server_text.js";
import { statusNote } from "../../components/status_note.js";
import { t } from "../../i18n.js";

export const PRESETS = ["ssh-only", "web", "db", "locked", "open"];
const headers = () => [t("import.col.vm"), t("import.col.address"), t("field.default-firewall")];

/** A row with the content of its three cells. A narrow screen stacks the cells, each below its header. */
export const vmRow = (...cells) =>
  h("tr", {}, cells.map((content, n) => h("td", { "data-label": n ? headers()[n] : null }, h("div", {}, content))));

export const vmTable = (rows) =>
  h(
    "table",
    { class: "import-table", "aria-label": t("import.table") },
    h("thead", {}, h("tr", {}, headers().map((text) => h("th", { scope: "col" }, text)))),
    h("tbody", {}, rows),
  );

/** The warning for a VM whose firewall accepts nothing. */
export const closedNote = () => statusNote("attn", "", t("vm-summary.closed.short"));

/** The warnings of an import about fixed addresses that are blocked, with the commands that correct this. */
export const blockedNote = ({ warnings, warnings_said: said }) =>
  warnings.length > 0 && statusNote("fault", t("import.blocked"), "", warnings.map((text, n) => serverText(said[n], text)));
