// Keeps the parts of a page current by asking again: often while something is being done, never in a hidden tab.
import { h } from "./components/dom.js";
import { errorBox } from "./components/forms/modal.js";
import { t } from "./i18n.js";

const IDLE_MS = 15_000;
const BUSY_MS = 2000;
const polls = new Set();

/**
 * Call `load()` and then `show(data)`, now and for as long as `element` is in the page. `isBusy(data)`: whether the data
 * will change soon. `fail(problem)` gets errors. Returns a function that asks at once.
 */
export function poll(element, { load, show, fail, isBusy = () => false }) {
  let [timer, lastRequest] = [0, 0];
  function refresh() {
    clearTimeout(timer);
    if (!element.isConnected) polls.delete(refresh);
    else if (!document.hidden) ask();
  }
  async function ask() {
    const request = (lastRequest += 1);
    const { data, problem } = await load().then(
      (data) => ({ data }),
      (problem) => ({ problem }),
    );
    if (request !== lastRequest || !element.isConnected) return;
    timer = setTimeout(refresh, !problem && isBusy(data) ? BUSY_MS : IDLE_MS);
    if (problem) fail(problem);
    else show(data);
  }
  polls.add(refresh);
  ask();
  return refresh;
}

/** Ask for everything on the page at once, as after a change. */
export function refreshAll() {
  for (const refresh of polls) refresh();
}

const controlsOf = (element) => [...element.querySelectorAll("a, button, summary")];
const identity = (control) => `${control.closest("[data-key]")?.dataset.key} ${control.ariaLabel ?? control.textContent}`;

/**
 * Returns `show(data)`, which fills `element` with `draw(data)` if the data has changed. The keyboard focus stays on its
 * control, and an open menu is not taken away.
 */
export function redrawing(element, draw) {
  let [shown, latest] = ["", null];
  function show(data) {
    latest = data;
    const text = JSON.stringify(data);
    if (text === shown) return;
    const menu = element.querySelector(":popover-open");
    if (menu) return menu.addEventListener("toggle", () => show(latest), { once: true });
    const focused = element.contains(document.activeElement) && identity(document.activeElement);
    shown = text;
    element.replaceChildren(...[draw(data)].flat(2).filter(Boolean));
    if (!focused) return;
    const control = controlsOf(element).find((candidate) => identity(candidate) === focused);
    (control ?? element.closest("main"))?.focus({ preventScroll: true });
  }
  return show;
}

/** A box for the error of a poll. Returns {element, show(problem, isOutdated), clear()}. */
export function loadError() {
  const error = errorBox();
  const retry = h("button", { type: "button", class: "btn compact", onclick: refreshAll }, t("retry"));
  error.box.lastChild.append(retry);
  return {
    element: error.box,
    show: (problem, isOutdated) => error.show({ message: problem.message, hint: isOutdated ? t("outdated") : "" }),
    clear: error.clear,
  };
}

/** A word that appears if a request takes long. */
export const loading = () => h("p", { class: "muted module-loading" }, t("loading"));

/** An element that shows `draw(await load())` and stays current. After an error it keeps what it has. */
export function live(load, draw, isBusy) {
  const error = loadError();
  const content = h("div", { class: "cards" }, loading());
  const element = h("div", {}, error.element, content);
  const redraw = redrawing(content, draw);
  let hasData = false;
  function show(data) {
    hasData = true;
    error.clear();
    redraw(data);
  }
  function fail(problem) {
    if (!hasData) content.replaceChildren();
    error.show(problem, hasData);
  }
  poll(element, { load, show, fail, isBusy });
  return element;
}

document.addEventListener("visibilitychange", refreshAll);
addEventListener("online", refreshAll);
