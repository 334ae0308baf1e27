// What stands in for a part of the panel while its module loads, and when the module cannot be loaded.
import { t } from "../i18n.js";
import { h, shape } from "./dom.js";

// A host that is switched off refuses nothing, and the browser would wait for minutes.
const PATIENCE_MS = 10_000;

async function nodeAnswers() {
  try {
    return (await fetch("index.html", { cache: "no-store", signal: AbortSignal.timeout(PATIENCE_MS) })).ok;
  } catch {
    return false;
  }
}

/**
 * A message with a button to try again. That reloads the panel, because browsers remember a failed import and an
 * upgraded node has other modules. It asks the node first: a reload without it would take away the pages that work.
 */
export function loadFailure() {
  const result = h("p", { role: "status" });
  async function retry() {
    result.textContent = t("loading");
    const isReachable = await nodeAnswers();
    result.textContent = isReachable ? "" : t("module.unreachable");
    if (isReachable) location.reload();
  }
  return h(
    "div",
    { class: "empty load-failure" },
    h(
      "div",
      { role: "alert" },
      h("p", { class: "strong" }, shape("fault"), t("module.failed")),
      h("p", {}, t("module.failed.say")),
    ),
    h("button", { type: "button", class: "btn compact", onclick: retry }, t("module.retry")),
    result,
  );
}

/**
 * Load a `lazyModule` and call `onLoaded()`. Returns {element, end()}; after `end()` nothing is called. `heading`
 * stands above the message if the module does not arrive.
 */
export function modulePlaceholder(module, heading, onLoaded) {
  const element = h("div", {}, h("p", { class: "muted pad-in module-loading", role: "status" }, t("loading")));
  let isEnded = false;
  const timer = setTimeout(showFailure, PATIENCE_MS);

  function showFailure() {
    clearTimeout(timer);
    if (isEnded) return;
    const failure = loadFailure();
    element.replaceChildren(heading, failure);
    if (!document.activeElement.matches("input, textarea, select")) failure.querySelector("button").focus();
  }

  function end() {
    isEnded = true;
    clearTimeout(timer);
  }

  module.load().then(
    () => {
      if (isEnded) return;
      end();
      onLoaded();
    },
    (error) => {
      console.warn(error);
      showFailure();
    },
  );
  return { element, end };
}
