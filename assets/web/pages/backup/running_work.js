// Operations that run now, each with its progress, rate and time left.
import { cancelButton, isCancellable } from "../../components/cancel_operation.js";
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { operationTitle } from "../../components/frame/operations_drawer.js";
import { operationProgress, operationTransfer } from "../../components/progress.js";
import { translatedElement } from "../../components/server_messages.js";
import { statusNote } from "../../components/status_note.js";
import { rowsOf, watch } from "../../store.js";

/** The running operations that match. */
export const runningOperations = (matches) =>
  [...rowsOf("operations").values()].filter((operation) => operation.state === "running" && matches(operation));

/** A note about a running operation. */
export const workNote = (operation) =>
  statusNote(
    "work",
    operationTitle(operation),
    operation.step && ["· ", translatedElement(operation.step_said, operation.step)],
    operationProgress(operation),
    operationTransfer(operation),
    isCancellable(operation) && cancelButton(operation),
  );

/** The notes of the operations that match. Returns {element, draw(), end()}. */
export function runningWork(matches) {
  const element = h("div", { class: "running-work" });
  let shown = "";
  function draw() {
    const operations = runningOperations(matches);
    const fingerprint = JSON.stringify(operations.map(({ id, step }) => [id, step]));
    if (shown !== fingerprint) replaceKeepingFocus(element, operations.map(workNote));
    shown = fingerprint;
  }
  draw();
  return { element, draw, end: watch("operations", draw) };
}
