// A note about an operation that the user has started. The same note shows its result.
import { errorText, findText, loadErrorTexts, t, translateMessage } from "../i18n.js";
import { reloadSoon, rowsOf, watch } from "../store.js";
import { isBatch, operationTitle, resultsLink } from "./frame/operations_drawer.js";
import { toast } from "./toast.js";

// After this time the note disappears, and comes back with the result.
const RUNNING_MS = 60_000;
const WARNING_MS = 30_000;
const MAX_WARNINGS = 3; // of a batch; the events have all

/** Show the warnings in the answer to a request. `send` does that for each one that begins work. */
export async function showWarnings({ warnings = [], warnings_said: said = [] }) {
  if (said.length) await loadErrorTexts();
  said.slice(0, MAX_WARNINGS).forEach((warning, n) => toast(translateMessage(warning) ?? warnings[n], "attn", WARNING_MS));
}

/** Show what the node says about durations that the user may have meant otherwise. */
export const showDurationWarnings = (answer) =>
  showWarnings({ warnings: answer?.duration_warnings, warnings_said: answer?.duration_warnings_said });

/** `id`: the operation; `text`: what is shown until it ends; `doneText`: instead of the usual result. */
export function operationToast(id, text, doneText = "") {
  if (!id) return toast(text);
  const change = toast(text, "work", RUNNING_MS);
  const stop = watch("operations", showResult);
  reloadSoon("operations", 0);
  function showResult() {
    const operation = rowsOf("operations").get(id);
    if (!operation || operation.state === "running") return;
    stop();
    const title = operationTitle(operation);
    const link = isBatch(operation) && [". ", resultsLink(operation)];
    if (operation.state === "failed")
      return change([t("said.failed", { what: title, why: errorText(operation.problem) }), link], "fault");
    if (link) return change([t("batch.done", { what: title }), link], "ok");
    const key = `done.${operation.kind}`;
    change(doneText || (findText(key) ? t(key, { name: operation.subject_name }) : title), "ok");
  }
}
