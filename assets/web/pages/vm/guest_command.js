// The dialog that runs a command in a guest. It stays open, so that the next command can follow.
import { h } from "../../components/dom.js";
import { dialog, errorBox } from "../../components/forms/modal.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";
import { path } from "./vm_actions.js";

// The API takes a program and its arguments. People type a line, so the guest's shell gets it.
const withShell = (vm, line) => (vm.os === "windows" ? ["powershell.exe", "-Command", line] : ["/bin/sh", "-c", line]);

function resultOf({ exit_code: code, stdout, stderr, truncated }) {
  const stream = (text, label) =>
    text && [h("h3", {}, t(label)), h("pre", { tabindex: "0", role: "region", "aria-label": t(label) }, text)];
  return [
    h("p", {}, t("guest-command.ended", { code }), truncated && ` ${t("guest-command.truncated")}`),
    stream(stdout, "guest-command.stdout"),
    stream(stderr, "guest-command.stderr"),
  ]
    .flat()
    .filter(Boolean);
}

export function runCommand(vm) {
  const error = errorBox();
  const line = h("input", { class: "input", id: "guest-line", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
  const result = h("div", { class: "guest-result", "aria-live": "polite" });
  const run = writeButton(h("button", { type: "submit", class: "btn primary", form: "guest-command" }, t("guest-command.do")));
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  async function submit(event) {
    event.preventDefault();
    if (!line.value.trim() || run.disabled || run.ariaDisabled === "true") return;
    run.disabled = true;
    error.clear();
    result.replaceChildren(h("p", { class: "muted" }, t("guest-command.running")));
    try {
      result.replaceChildren(...resultOf(await send("POST", path(vm, "exec"), { command: withShell(vm, line.value) })));
    } catch (problem) {
      result.replaceChildren();
      error.show(problem);
    }
    run.disabled = false;
    line.focus();
  }
  const label = h("label", { for: "guest-line", class: "small secondary" }, t("guest-command.line"));
  const say = h("p", {}, t(vm.os === "windows" ? "guest-command.say-windows" : "guest-command.say"));
  const form = h("form", { id: "guest-command", novalidate: true, onsubmit: submit }, error.box, say, label, line, result);
  const box = dialog(t("guest-command.title", { name: vm.name }), form, [close, run], { wide: "with-form" });
  line.focus();
}
