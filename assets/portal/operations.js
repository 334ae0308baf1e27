// Sends changes, and reports how their operations end.
import { bar, h } from "./components/dom.js";
import { statusNote } from "./components/status_note.js";
import { toast } from "./components/toast.js";
import { currentUser, get, Problem, send, serverText } from "./http.js";
import { t } from "./i18n.js";
import { refreshAll } from "./live.js";

const FIRST_WAIT_MS = 300;
const MAX_WAIT_MS = 5000;

const pause = (ms) => new Promise((done) => setTimeout(done, ms));
const visible = () =>
  document.hidden && new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));

/** What an operation does, in the user's language. */
export const operationTitle = (operation) => serverText(operation.title_said, operation.title);

/** Why an operation has failed. */
export const operationError = ({ problem }) => (problem ? new Problem(0, problem).message : "");

/** Wait for the end of an operation, and say how it has ended. Returns whether it has succeeded. */
async function follow(id, doneText) {
  for (let wait = FIRST_WAIT_MS; id; wait = Math.min(MAX_WAIT_MS, wait * 1.5)) {
    await pause(wait);
    await visible();
    if (!currentUser()) return false;
    const operation = await get(`/v1/operations/${id}`).catch((problem) => ({ isGone: problem.status === 404 }));
    if (operation.isGone) return false;
    if (operation.state === "done") break;
    if (operation.state !== "failed") continue;
    toast(t("operation.failed", { title: operationTitle(operation), why: operationError(operation) }), "fault");
    return false;
  }
  toast(doneText);
  return true;
}

/**
 * Send a change. Returns its answer as soon as it is accepted, with `finished`: a promise of whether it has been carried
 * out. `doneText` is shown then. Throws Problem if it is refused.
 */
export async function change(method, path, body, doneText) {
  try {
    const answer = await send(method, path, body);
    return { ...answer, finished: follow(answer?.operation, doneText).finally(refreshAll) };
  } finally {
    refreshAll(); // a refusal may mean that the page is outdated
  }
}

/** Show the error of an action that has no form. */
export const showProblem = (problem) => toast([problem.message, problem.hint].filter(Boolean).join(". "), "fault");

/** A note with the progress of a running operation. */
export function operationNote(operation) {
  const percent = operation.progress === null ? "" : t("percent", { n: operation.progress });
  const progress = percent && bar(operation.progress / 100, "work", percent);
  return statusNote("work", operationTitle(operation), percent, progress || h("p", {}, t("operation.running")));
}
