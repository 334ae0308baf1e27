// Dialogs that set the overcommit of a node's memory and of a storage pool.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { number, t } from "../../i18n.js";
import { reloadSoon, rowsOf } from "../../store.js";

/** `kind`: the list that has `row`, which is also a part of the path and of the keys of texts. */
function overcommitDialog(row, { kind, command, max }) {
  const path = `/v1/${kind}/${encodeURIComponent(row.id)}/overcommit`;
  const body = (form) => ({ percent: Number(form.get("percent")) });
  const input = h("input", {
    class: "input",
    type: "number",
    name: "percent",
    required: true,
    min: "100",
    max: String(max),
    value: String((rowsOf(kind).get(row.id) ?? row).overcommit_percent),
  });
  confirm({
    title: t("overcommit.title", { name: row.name }),
    button: t("overcommit.do"),
    body: [
      h("p", {}, t(`overcommit.${kind}`)),
      h("label", { class: "field" }, h("span", {}, t("overcommit.percent", { max: number(max) })), input),
    ],
    equivalent: (form) => ({
      line: `girginosvm ${command} ${row.name} --overcommit ${body(form).percent}`,
      method: "POST",
      path,
      body: body(form),
    }),
    isReady: () => input.validity.valid,
    async action(form) {
      await send("POST", path, body(form));
      reloadSoon(kind, 0);
      toast(t("overcommit.said", { name: row.name }));
    },
  });
  input.focus();
}

export const overcommitMemory = (node) => overcommitDialog(node, { kind: "nodes", command: "node set", max: 400 });

export const overcommitPool = (pool) =>
  overcommitDialog(pool, { kind: "pools", command: "storage pool set", max: 1000 });

/** The overcommit of a node or a pool as a text, which is empty if it has none. */
export const overcommitText = (row) =>
  row.overcommit_percent > 100 ? t("overcommit.value", { n: number(row.overcommit_percent) }) : "";
