// console.html?vm=ID&name=NAME: the console of a VM, in a frame of the panel or the portal, or in its own window. It
// is a page of its own because xterm.js needs inline styles, which their content security policy forbids.
import { h, loadIcons, shape } from "../components/dom.js";
import { smallButton } from "../components/forms/fields.js";
import { applyStoredTheme } from "../components/frame/appearance.js";
import { statusNote } from "../components/status_note.js";
import { currentUser } from "../http.js";
import { t } from "../i18n.js";
import { preference } from "../router.js";
import { openSocket } from "./connection.js";
import { pasteDialog } from "./paste_dialog.js";
import { loadScreen } from "./screen.js";
import { loadTerminal } from "./terminal.js";
import { touchKeys } from "./touch_keys.js";

const LOADERS = { vnc: loadScreen, serial: loadTerminal };
const query = new URLSearchParams(location.search);
const isOwnWindow = window.parent === window;
let kind = preference("console") === "serial" ? "serial" : "vnc";
// {socket, view} of the latest attempt. Events of earlier ones are ignored.
let current = {};

const kindButtons = Object.keys(LOADERS).map((name) =>
  h("button", { type: "button", "data-kind": name, onclick: () => chooseKind(name) }, t(`console.kind.${name}`)),
);
const status = h("span", { class: "state", role: "status" });
const note = h("div", { role: "alert" });
const viewBox = h("div", { class: "console-view" });
const keysButton = smallButton("Ctrl-Alt-Del", () => {
  current.view.ctrlAltDel();
  current.view.focus();
});
const pasteButton = smallButton(t("console.paste"), () => pasteDialog(current.view, t(`console.paste.${kind}`)));
const fullScreenButton = smallButton(t("console.full"), toggleFullScreen, { hidden: !document.fullscreenEnabled });
const phoneKeys = touchKeys(
  () => current.view,
  () => kind === "vnc",
);

function showState(state, ...noteContent) {
  status.replaceChildren(shape({ connecting: "work", open: "ok", closed: "stop" }[state]), t(`console.${state}`));
  note.replaceChildren(...noteContent);
  note.hidden = !noteContent.length;
  viewBox.classList.toggle("ended", state === "closed");
  keysButton.hidden = kind !== "vnc";
  keysButton.disabled = pasteButton.disabled = state !== "open";
  phoneKeys.enable(state === "open");
  for (const button of kindButtons) button.setAttribute("aria-pressed", String(button.dataset.kind === kind));
}

function showEnd(title, detail) {
  showState("closed", statusNote("stop", title, detail, smallButton(t("console.reconnect"), connect)));
}

function showProblem(problem) {
  if (problem?.code === "vm-off") return showEnd(t("console.off"), t("console.off.say"));
  if (problem?.status === 401 || !currentUser()) return showEnd(t("console.ended"), t("console.signed-out"));
  showEnd(t("console.ended"), problem?.message ?? t("console.ended.say"));
}

function disconnect() {
  current.socket?.close();
  current.view?.end();
  current = {};
  viewBox.replaceChildren();
}

async function connect() {
  disconnect();
  const attempt = current;
  showState("connecting");
  try {
    const attach = await LOADERS[kind](); // first, as a ticket is valid for a few seconds only
    if (attempt !== current) return;
    const socket = await openSocket(query.get("vm"), kind, (problem) => attempt === current && showProblem(problem));
    if (attempt !== current) return socket.close();
    attempt.socket = socket;
    attempt.view = attach(viewBox.appendChild(h("div")), socket);
    socket.addEventListener("open", () => {
      showState("open");
      // A console that connects by itself must not take the keys of a user who types elsewhere.
      if (!parent.document.querySelector("dialog[open], input:focus")) attempt.view.focus();
    });
  } catch (problem) {
    if (attempt === current) showProblem(problem);
  }
}

function chooseKind(name) {
  kind = name;
  preference("console", name);
  connect();
}

function toggleFullScreen() {
  if (document.fullscreenElement) document.exitFullscreen();
  else document.documentElement.requestFullscreen();
  current.view?.focus();
}

/** The new window gets a copy of this one's session. */
function moveToOwnWindow() {
  preference("console", kind);
  if (!open(location.href, "_blank", "popup,width=1060,height=860")) return;
  disconnect();
  showEnd(t("console.moved"), "");
}

/** The console takes Tab and Esc, so another key has to lead out of it. */
function leaveOnKey(event) {
  if (event.key !== "F6" || !event.ctrlKey) return;
  event.preventDefault();
  event.stopPropagation();
  dispatchEvent(new Event("blur")); // noVNC releases Ctrl in the guest
  kindButtons[0].focus();
}

applyStoredTheme();
document.title = [query.get("name"), t("tab.console"), document.title].filter(Boolean).join(" · ");
document.body.append(
  h(
    "main",
    { class: isOwnWindow ? "console-page own-window" : "console-page", "aria-label": t("tab.console") },
    h(
      "div",
      { class: "console-bar" },
      h("div", { class: "switch", role: "group", "aria-label": t("tab.console") }, kindButtons),
      status,
      h(
        "div",
        { class: "btns" },
        keysButton,
        pasteButton,
        !isOwnWindow && smallButton(t("console.window"), moveToOwnWindow, { class: "btn compact hide-narrow" }),
        fullScreenButton,
      ),
    ),
    note,
    viewBox,
    phoneKeys.element,
    h("p", { class: "muted small hide-narrow" }, t("console.leave")),
  ),
);
loadIcons();
window.frameElement?.dispatchEvent(new Event("console-drawn"));
viewBox.addEventListener("keydown", leaveOnKey, true);
document.addEventListener("fullscreenchange", () => {
  fullScreenButton.textContent = t(document.fullscreenElement ? "console.full.end" : "console.full");
});
addEventListener("storage", applyStoredTheme);
addEventListener("vm-started", () => current.socket?.readyState !== WebSocket.OPEN && connect());
connect();
