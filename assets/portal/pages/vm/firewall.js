// The tab with the firewall of a VM. Each change is saved at once; the revision keeps it from undoing another user's.
import { supportLine } from "../../brand.js";
import { h, icon } from "../../components/dom.js";
import { choices, field, fieldProblem, formDialog, textField } from "../../components/form.js";
import { selectInput } from "../../components/forms/fields.js";
import { button, card, moreMenu, row, rows } from "../../components/parts.js";
import { statusNote } from "../../components/status_note.js";
import { ACTIONS, actionText, hasPorts, PROTOCOLS, protocolText, tcpRule } from "../../firewall_rules.js";
import { get, vmPath } from "../../http.js";
import { t } from "../../i18n.js";
import { change, showProblem } from "../../operations.js";
import { mayChange } from "../../permissions.js";

const SERVICES = {
  ssh: { protocol: "tcp", ports: "22" },
  web: { protocol: "tcp", ports: "80,443" },
  rdp: { protocol: "tcp", ports: "3389" },
  ping: { protocol: "icmp", ports: "" },
};
// What the server has in place of an address.
const REMOTE_WORDS = ["network", "provider"];

const serviceOf = (rule) =>
  Object.keys(SERVICES).find((name) => SERVICES[name].protocol === rule.protocol && SERVICES[name].ports === rule.ports);
const remoteField = (direction) => (direction === "in" ? "source" : "destination");

function ruleTitle(rule) {
  if (rule.protocol === "any") return t("rule.everything");
  const text = `${protocolText(rule.protocol)} ${rule.ports}`.trim();
  return serviceOf(rule) ? `${t(`service.${serviceOf(rule)}`)} (${text})` : text;
}

function ruleRow(rule, key, menu = "") {
  const remoteText = (text) => (REMOTE_WORDS.includes(text) ? t(`rule.remote.${text}`) : text);
  const remote = rule[remoteField(rule.direction)].split(",").map(remoteText).join(", ");
  const where = t(`rule.${rule.direction}.${remote ? "some" : "all"}`, { remote });
  return row(key, ruleTitle(rule), [where, rule.comment], verdict(rule.action), menu);
}

const verdict = (action) => h("span", { class: "tag" }, icon(action === "accept" ? "check" : "x"), actionText(action));

function save(vm, { rules, default_in, default_out, revision }) {
  return change("POST", `${vmPath(vm.id)}/firewall`, { rules, default_in, default_out, revision }, t("firewall.saved"));
}

/** The server names a wrong rule by a number that the page does not show. Returns the error for the field instead. */
function atField(problem, index, remote) {
  const fault = problem.faults.find(({ pointer }) => pointer === `/rules/${index}`);
  if (problem.code !== "rules-invalid" || !fault) return problem;
  const wrongPort = fault.detail_said?.values.reason[0]?.values?.part;
  return wrongPort ? fieldProblem("ports", t("invalid.ports")) : fieldProblem(remote, t("invalid.addresses"));
}

/** The dialog for the rule at `index`, or for a new one at the end. */
function ruleDialog(vm, firewall, direction, index = firewall.rules.length) {
  const isNew = index === firewall.rules.length;
  const action = firewall[`default_${direction}`] === "drop" ? "accept" : "drop";
  const rule = firewall.rules[index] ?? { ...tcpRule(SERVICES.web.ports), direction, action };
  const remote = remoteField(direction);
  const custom = h(
    "div",
    {},
    field(t("rule.protocol"), selectInput("protocol", [...PROTOCOLS, "any"], protocolText, { value: rule.protocol })),
    textField(t("rule.ports"), "ports", { value: serviceOf(rule) && isNew ? "" : rule.ports, required: false }, t("rule.ports.say")),
  );
  const serviceText = (name) => t(`service.${name}`);
  const box = formDialog({
    title: t(`rule.${direction}.title`),
    fields: [
      field(t("rule.service"), selectInput("service", [...Object.keys(SERVICES), "other"], serviceText, { value: serviceOf(rule) ?? "other" })),
      custom,
      textField(t(`rule.${remote}`), remote, { value: rule[remote], required: false }, t("rule.remote.say")),
      field(t("rule.action"), selectInput("action", ACTIONS, actionText, { value: rule.action })),
      textField(t("note.optional"), "comment", { value: rule.comment, required: false, maxlength: 200 }),
    ],
    submit: t("save"),
    action({ service, ...values }) {
      const edited = { ...rule, ...values, ports: hasPorts(values.protocol) ? values.ports.trim() : "", ...SERVICES[service] };
      // An empty field would open every port, which nobody who has forgotten it wants.
      if (isNew && hasPorts(edited.protocol) && !edited.ports) throw fieldProblem("ports", t("invalid.missing"));
      return save(vm, { ...firewall, rules: firewall.rules.toSpliced(index, 1, edited) }).catch((problem) => {
        throw atField(problem, index, remote);
      });
    },
  });
  const { service, protocol, ports } = box.querySelector("form").elements;
  function showFields() {
    custom.hidden = service.value !== "other";
    ports.closest(".field").hidden = !hasPorts(protocol.value);
  }
  box.addEventListener("change", showFields);
  showFields();
}

const removeDialog = (vm, firewall, index) =>
  formDialog({
    title: t("rule.remove.title", { rule: ruleTitle(firewall.rules[index]) }),
    loses: t(`rule.remove.${firewall.rules[index].action}`),
    submit: t("delete.do"),
    action: () => save(vm, { ...firewall, rules: firewall.rules.toSpliced(index, 1) }),
  });

function defaultDialog(vm, firewall, direction) {
  const name = `default_${direction}`;
  const options = ACTIONS.map((action) => ({ value: action, title: actionText(action), text: t(`firewall.${direction}.${action}`) }));
  formDialog({
    title: t(`firewall.${direction}`),
    fields: choices(t("firewall.others"), name, options, firewall[name]),
    submit: t("save"),
    action: (values) => save(vm, { ...firewall, ...values }),
  });
}

function directionCard(vm, firewall, direction) {
  const { rules } = firewall;
  const indexes = [...rules.keys()].filter((index) => rules[index].direction === direction);
  const swap = (a, b) => save(vm, { ...firewall, rules: rules.with(a, rules[b]).with(b, rules[a]) }).catch(showProblem);
  const menuOf = (index, n) =>
    moreMenu(ruleTitle(rules[index]), [
      { text: t("edit"), action: () => ruleDialog(vm, firewall, direction, index) },
      n > 0 && { text: t("rule.up"), action: () => swap(index, indexes[n - 1]) },
      n < indexes.length - 1 && { text: t("rule.down"), action: () => swap(index, indexes[n + 1]) },
      { text: t("delete"), danger: true, action: () => removeDialog(vm, firewall, index) },
    ]);
  const editDefault = { text: t("edit"), action: () => defaultDialog(vm, firewall, direction) };
  const hasRules = [...rules, ...firewall.provider_rules, ...firewall.later_provider_rules].some((rule) => rule.direction === direction);
  const add = mayChange(vm) && button([icon("plus"), t("rule.add")], () => ruleDialog(vm, firewall, direction));
  return card(
    { title: t(`firewall.${direction}`), text: indexes.length > 1 ? t("firewall.order") : "", buttons: add },
    rows([
      ...indexes.map((index, n) => ruleRow(rules[index], direction, mayChange(vm) && menuOf(index, n))),
      row(
        `default-${direction}`,
        t(hasRules ? "firewall.others" : "rule.everything"),
        [],
        verdict(firewall[`default_${direction}`]),
        mayChange(vm) && moreMenu(t(`firewall.${direction}`), [editDefault]),
      ),
    ]),
  );
}

const providerCard = (title, text, rules) => rules.length > 0 && card({ title, text }, rows(rules.map((rule, n) => ruleRow(rule, n))));

export const firewallTab = (id) => ({
  load: () => get(`${vmPath(id)}/firewall`),
  draw: (firewall, vm) => [
    firewall.state === "failed" && statusNote("fault", t("firewall.failed"), t("firewall.failed.say"), supportLine()),
    firewall.state === "pending" && statusNote("work", t("firewall.pending")),
    providerCard(t("firewall.provider"), t("firewall.provider.say"), firewall.provider_rules),
    directionCard(vm, firewall, "in"),
    directionCard(vm, firewall, "out"),
    providerCard(t("firewall.later"), t("firewall.later.say"), firewall.later_provider_rules),
  ],
  isBusy: (firewall) => firewall.state === "pending",
});
