// The sentence that says where a VM is, and whether it is protected, backed up and reachable.
import { h } from "./components/dom.js";
import { statusNote } from "./components/status_note.js";
import { loadTexts, t, translateMessage } from "./i18n.js";

// The sentence consists of phrases, whose translations `get` loads with the answer. They are too large to be loaded
// here: the forms for all other objects share a module with that for a VM.
await loadTexts("vm_defaults");

/** The sentence of a `summary` of the API. It is a warning if the VM accepts no connection. `hasPresetField`: its form has one. */
export function summaryLine(summary, { hasPresetField = false } = {}) {
  if (!summary) return "";
  const sentence = translateMessage(summary.said) ?? summary.says;
  const advice = hasPresetField ? t("vm-summary.closed") : t("vm-summary.closed.later");
  const content = summary.accepts_connections ? h("p", { class: "strong" }, sentence) : statusNote("attn", sentence, advice);
  return h("div", { class: "vm-sentence" }, content);
}
