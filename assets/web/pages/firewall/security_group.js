// Creates a security group, or edits its rules.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { errorBox } from "../../components/forms/dialog.js";
import { draftForm } from "../../components/forms/draft_form.js";
import { labelled, smallButton, textInput } from "../../components/forms/fields.js";
import { ruleTable } from "../../components/forms/rule_table.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { fetchAll, get, send } from "../../http.js";
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { go, to } from "../../router.js";
import { loadState, rowsOf, watch } from "../../store.js";
import { removeSecurityGroup } from "../delete_dialogs.js";
import { networkSubpage } from "../network/network_tabs.js";

const PATH = "/v1/security-groups";
const LIST = to("network", "groups");
const groupPage = (...parts) => networkSubpage([t("sg.all"), LIST], ...parts);

/** The form for a new group. */
export function newSecurityGroupPage() {
  if (!isAllowed("firewall.change"))
    return groupPage(t("sg.create"), emptyState(t("form.not-yours"), t("form.not-yours.say"), t("sg.all"), LIST));
  const [error, table, nameInput] = [errorBox(), ruleTable(() => {}), textInput("name", { "aria-required": "true" })];
  const submitButton = writeButton(h("button", { type: "submit", class: "btn compact primary" }, t("sg.create")));

  async function submit(event) {
    event.preventDefault();
    const name = nameInput.value.trim();
    error.clear();
    submitButton.disabled = true;
    try {
      // The same request would replace the rules of a group that exists.
      const groups = await fetchAll(PATH, { fields: "name" });
      if (groups.some((group) => group.name === name)) throw new Error(t("sg.exists", { name }));
      await send("POST", PATH, { name, rules: table.read() });
      toast(t("said.created", { name }));
      go(LIST);
    } catch (problem) {
      if (!table.showErrors(problem.faults ?? [])) error.show(problem);
    }
    submitButton.disabled = false;
  }

  const form = h(
    "form",
    { class: "rule-form", novalidate: true, onsubmit: submit },
    h("p", { class: "secondary" }, t("sg.say")),
    h("div", { class: "field-row" }, labelled(t("field.name"), nameInput)),
    table.element,
    error.box,
    h("div", { class: "btns" }, submitButton, h("a", { class: "btn compact", href: LIST }, t("cancel"))),
  );
  return groupPage(t("sg.create"), form);
}

/** The rules of the group `name`. */
export function securityGroupPage(name) {
  const find = () => [...rowsOf("groups").values()].find((group) => group.name === name);
  const description = h("p", { class: "secondary" });
  const form = draftForm({
    makeEditor: ruleTable,
    async save(rules) {
      await send("POST", PATH, { name, rules });
      toast(t("sg.saved", { name }));
    },
    reload: () => get(`${PATH}/${encodeURIComponent(name)}`).then((group) => form.update(group.rules), draw),
  });
  const deleteButton = smallButton(t("delete"), () => removeSecurityGroup(find(), () => go(LIST)), {
    class: "btn compact danger end",
  });

  function draw() {
    const [group, { loaded, problem }] = [find(), loadState("groups")];
    form.element.hidden = deleteButton.hidden = !group;
    description.textContent = group
      ? t(group.vms.length ? "sg.members" : "sg.no-members", { names: group.vms.join(", ") })
      : (problem?.message ?? t(loaded ? "gone" : "loading"));
    if (group) form.update(group.rules);
  }

  draw();
  const content = h("div", { class: "rule-form" }, description, form.element);
  return { ...groupPage(name, content, writeButton(deleteButton, "firewall.change")), end: watch("groups", draw) };
}
