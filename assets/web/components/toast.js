// A short note about the result of the user's last action. Errors stay until they are closed.
import { t } from "../i18n.js";
import { h, icon, shape } from "./dom.js";

const DISPLAY_MS = 6000;
const container = h("div", { class: "toasts", role: "status", "aria-live": "polite" });
// The style sheet keeps this much room free, so that no note covers a button.
new ResizeObserver(() =>
  document.documentElement.style.setProperty("--toasts-height", `${container.offsetHeight}px`),
).observe(container);

/** Show a note; `kind`: a shape. Returns `change(text, kind)`, which shows another text in the same note. */
export function toast(text, kind = "ok", displayMs = DISPLAY_MS) {
  const close = h(
    "button",
    { type: "button", class: "btn square quiet compact", "aria-label": t("close"), onclick: () => box.remove() },
    icon("x"),
  );
  const box = h("div", { class: "toast" });
  let timer = 0;
  function show(newText, newKind, ms = DISPLAY_MS) {
    clearTimeout(timer);
    box.replaceChildren(shape(newKind), h("p", {}, newText), close);
    if (!box.isConnected) container.append(box);
    if (newKind !== "fault") timer = setTimeout(() => box.remove(), ms);
  }
  if (!container.isConnected) document.body.append(container);
  show(text, kind, displayMs);
  return show;
}
