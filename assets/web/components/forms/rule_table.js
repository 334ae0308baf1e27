// Firewall rules, edited as a table.
import {
  ACTIONS,
  actionText,
  DIRECTIONS,
  directionText,
  hasPorts,
  PROTOCOLS,
  protocolText,
  tcpRule,
} from "../../firewall_rules.js";
import { t, translateMessage } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { h, hidden, icon, shape } from "../dom.js";
import { selectInput, smallButton, textInput } from "./fields.js";

const COLUMNS = ["direction", "action", "protocol", "ports", "remote", "comment"];
const CHOICES = {
  direction: [DIRECTIONS, directionText],
  action: [ACTIONS, actionText],
  protocol: [["any", ...PROTOCOLS], protocolText],
};

const toRow = (rule) => ({ ...rule, remote: rule.source || rule.destination, error: "" });
const toRule = ({ direction, action, protocol, ports, remote, comment }) => ({
  direction,
  action,
  protocol,
  ports: hasPorts(protocol) ? ports.trim() : "",
  source: direction === "in" ? remote.trim() : "",
  destination: direction === "out" ? remote.trim() : "",
  comment,
});

/** `onChange()` is called after each edit. Returns {element, read(), show(rules), showErrors(faults)}. */
export function ruleTable(onChange) {
  const mayEdit = isAllowed("firewall.change");
  let rows = [];
  const headers = COLUMNS.map((name) => h("th", { scope: "col", class: `rule-${name}` }, t(`rule.col.${name}`)));
  const head = h(
    "thead",
    {},
    h(
      "tr",
      {},
      h("th", { scope: "col", class: "rule-number" }, "#"),
      headers,
      mayEdit && h("th", { scope: "col", class: "rule-buttons" }, hidden(t("rule.order"))),
    ),
  );
  const table = h("table", { "aria-label": t("rule.all") });
  const help = h("p", { class: "muted small" });
  const addButton = mayEdit && smallButton([icon("plus"), t("rule.add")], add);

  function draw() {
    table.replaceChildren(head, ...rows.map(drawRow));
    table.hidden = !rows.length;
    help.textContent = t(rows.length ? "rule.help" : "rule.none");
  }

  function drawRow(row, index) {
    const label = (text) => t("rule.field", { n: index + 1, field: text });
    const errorId = `rule-error-${index}`;
    function cell(name) {
      const title = t(`rule.col.${name}`);
      const attributes = {
        value: row[name],
        "aria-label": label(title),
        "aria-describedby": errorId,
        oninput: ({ target }) => edit(name, target.value),
      };
      const control = CHOICES[name]
        ? selectInput(name, ...CHOICES[name], { ...attributes, disabled: !mayEdit })
        : textInput(name, { ...attributes, readonly: !mayEdit, placeholder: name === "remote" && t("rule.any") });
      return h("td", { class: `rule-${name}`, "data-label": title }, control);
    }
    function button(name, iconName, run, disabled = false) {
      const title = label(t(`rule.button.${name}`));
      const attributes = { class: "btn square quiet compact", name, title, "aria-label": title, disabled };
      return smallButton(icon(iconName), run, attributes);
    }
    function edit(name, value) {
      Object.assign(row, { [name]: value, error: "" });
      errorRow.hidden = true;
      if (name === "protocol") updatePorts();
      onChange();
    }
    function updatePorts() {
      const input = body.querySelector("[name=ports]");
      input.disabled = !hasPorts(row.protocol);
      input.value = input.disabled ? "" : row.ports;
      input.placeholder = input.disabled ? "" : t("rule.any");
    }
    const error = h("p", { class: "err", id: errorId }, shape("fault"), row.error);
    const errorRow = h("tr", { hidden: !row.error }, h("td", { colspan: head.firstChild.children.length }, error));
    const buttons = [
      button("up", "down", () => move(index, index - 1, "up"), index === 0),
      button("down", "down", () => move(index, index + 1, "down"), index === rows.length - 1),
      button("remove", "x", () => remove(index)),
    ];
    const cells = [
      h("th", { scope: "row", class: "rule-number" }, index + 1),
      COLUMNS.map(cell),
      mayEdit && h("td", { class: "rule-buttons" }, buttons),
    ];
    const body = h("tbody", {}, h("tr", {}, cells), errorRow);
    updatePorts();
    return body;
  }

  /** Draw the rows again, and focus the control `name` of one, or the next best. */
  function redraw(index, name) {
    draw();
    const body = table.tBodies[index];
    (body?.querySelector(`[name=${name}]:enabled`) ?? body?.querySelector("select") ?? addButton).focus();
    onChange();
  }

  function add() {
    rows.push(toRow(tcpRule()));
    redraw(rows.length - 1, "ports");
  }

  function move(from, to, buttonName) {
    rows.splice(to, 0, ...rows.splice(from, 1));
    redraw(to, buttonName);
  }

  function remove(index) {
    rows.splice(index, 1);
    redraw(index, "remove");
  }

  draw();
  return {
    element: h("div", { class: "rule-table" }, table, help, addButton),
    read: () => rows.map(toRule),
    show(rules) {
      rows = rules.map(toRow);
      draw();
    },
    /** Show the errors of a refused request at their rules. Returns whether there are any. */
    showErrors(faults) {
      rows.forEach((row, index) => {
        const fault = faults.find(({ pointer }) => `${pointer}/`.startsWith(`/rules/${index}/`));
        // Without the number of the rule, which changes when it is moved.
        const why = fault && (translateMessage(fault.detail_said) ?? fault.detail).replace(/^\S+ \d+: /, "");
        row.error = why ? t("rule.invalid", { why }) : "";
      });
      const first = rows.findIndex((row) => row.error);
      if (first >= 0) redraw(first, "ports");
      return first >= 0;
    },
  };
}
