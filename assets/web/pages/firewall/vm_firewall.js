// The tab Firewall of a VM: desired and observed rules beside each other.
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { draftForm } from "../../components/forms/draft_form.js";
import { operationToast } from "../../components/operation_toast.js";
import { get, send } from "../../http.js";
import { t } from "../../i18n.js";
import { watch, watchStream } from "../../store.js";
import { apiAccess } from "./api_access.js";
import { confirmationNote, undoOption } from "./firewall_confirmation.js";
import { applyButton } from "./firewall_reapply.js";
import { observedRules } from "./firewall_observed.js";
import { packetTest } from "./firewall_packet.js";
import { policyEditor } from "./firewall_policy.js";

const TABLES = ["firewall", "firewall_found", "security_group", "api_access"];
// Counters change without an event.
const COUNTERS_MS = 5000;

/** Returns {element, load(), end()}. It is updated only while its element is in the page. */
export function firewallTab(id) {
  const path = `/v1/vms/${encodeURIComponent(id)}/firewall`;
  let firewall = null;
  let editor = null;
  let [lastRequest, lastAnswer] = [0, 0];
  const [error, undo, confirmation, packet] = [errorBox(), undoOption(), confirmationNote(path), packetTest(path)];
  const desired = draftForm({
    makeEditor: (onChange) => (editor = policyEditor(onChange)),
    options: undo.element,
    async save(policy, revision) {
      const answer = await send("POST", path, { ...policy, revision, confirm_within: undo.read() });
      lastAnswer = lastRequest; // answers that are on their way may have the earlier rules
      operationToast(answer.operation, t("fw.saved", { name: firewall.vm }));
      confirmation.show(answer.confirm_by);
      if (answer.confirm_by) confirmation.element.scrollIntoView({ block: "center" });
    },
    reload: load,
  });
  const observed = h("div", { class: "rule-form observed" });
  const access = h("div", { class: "rule-form" });
  const apply = applyButton(id, () => firewall.vm);
  const heading = h("div", { class: "section-head with-button" }, h("h3", {}, t("fw.observed")), apply);
  const columns = h(
    "div",
    { class: "firewall-columns", hidden: true },
    desired.element,
    h("div", { class: "rule-form" }, heading, observed, packet.element, access),
  );
  const loading = h("p", { class: "muted" }, t("loading"));
  const element = h("div", { class: "firewall rule-form" }, loading, error.box, confirmation.element, columns);

  async function load() {
    const request = (lastRequest += 1);
    const answer = await get(path).catch((problem) => problem);
    if (request <= lastAnswer) return;
    lastAnswer = request;
    loading.remove();
    if (answer instanceof Error) {
      error.show(answer);
      if (firewall) showObserved({ ...firewall, state: "unknown", problem: "" });
      return;
    }
    error.clear();
    if (answer.revision !== firewall?.revision) packet.clear();
    desired.update(answer.policy, answer.revision);
    confirmation.show(answer.confirm_by);
    showObserved(answer);
    columns.hidden = false;
  }

  function showObserved(answer) {
    if (JSON.stringify(answer) !== JSON.stringify(firewall)) observed.replaceChildren(...observedRules(answer));
    if (!firewall || answer.api_access !== firewall.api_access) access.replaceChildren(...apiAccess(id, answer));
    firewall = answer;
  }

  const refresh = () => element.isConnected && !document.hidden && load();
  const clock = setInterval(() => lastAnswer === lastRequest && refresh(), COUNTERS_MS);
  const stops = [
    watch("groups", editor.drawGroups),
    watchStream((type, data) => (type !== "change" || data.tables.some((name) => TABLES.includes(name))) && refresh()),
    confirmation.end,
    () => clearInterval(clock),
  ];
  return { element, load, end: () => stops.forEach((stop) => stop()) };
}
