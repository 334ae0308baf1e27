// Operations that run now, each with its progress, rate and time left.
import { cancelButton, isCancellable } from "../../components/cancel_operation.js";
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { operationTitle } from "../../components/frame/operations_drawer.js";
import { operationProgress, operationTransfer } from "../../components/progress.js";
import { translatedElement } from "../../components/server_messages.js";
import { statusNote } from "../../components/status_note.js";
import { number, t } from "../../i18n.js";
import { rowsOf, watch } from "../../store.js";

/** The running operations that match. */
export const runningOperations = (matches) =>
  [...rowsOf("operations").values()].filter((operation) => operation.state === "running" && matches(operation));

/** A note about a running operation. `others`: how many equal ones wait behind it. */
export const workNote = (operation, others = 0) =>
  statusNote(
    "work",
    operationTitle(operation),
    operation.step && ["· ", translatedElement(operation.step_said, operation.step)],
    others > 0 && `· ${t("backups.work.waiting", { n: number(others) })}`,
    operationProgress(operation),
    operationTransfer(operation),
    isCancellable(operation) && cancelButton(operation),
  );

// The copies that wait for a destination are counted in the note of the one that is first.
function workNotes(operations) {
  const isQueued = (operation) => operation.step_said?.code === "step.copy-queued";
  const queues = new Map();
  for (const operation of operations.toSorted((a, b) => isQueued(a) - isQueued(b))) {
    const title = operationTitle(operation);
    const key = queues.has(title) && !isQueued(operation) ? operation.id : title;
    queues.set(key, [...(queues.get(key) ?? []), operation]);
  }
  return [...queues.values()].map((queue) => workNote(queue[0], queue.length - 1));
}

/** The notes of the operations that match. Returns {element, draw(), end()}. */
export function runningWork(matches) {
  const element = h("div", { class: "running-work" });
  let shown = "";
  function draw() {
    const operations = runningOperations(matches);
    const fingerprint = JSON.stringify(operations.map(({ id, step }) => [id, step]));
    if (shown !== fingerprint) replaceKeepingFocus(element, workNotes(operations));
    shown = fingerprint;
  }
  draw();
  return { element, draw, end: watch("operations", draw) };
}
