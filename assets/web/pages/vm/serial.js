// The live output of a VM's serial port.
import { h } from "../../components/dom.js";
import { isOnUnreachableNode } from "../../components/status.js";
import { request } from "../../http.js";
import { t } from "../../i18n.js";
import { rowsOf } from "../../store.js";

const MAX_CHARACTERS = 256 * 1024;
const RETRY_MS = 5000;
// Control sequences of terminals (ECMA-48). They are removed, as only the text is shown.
const CONTROL_SEQUENCES =
  /\u001b(?:\[[0-?]*[ -/]*[@-~]|\][^\u0007\u001b]*(?:\u0007|\u001b\\)|[@-Z\\-_])|[\u0000-\u0008\u000b-\u001f\u007f]/g;

/** Returns {element, end()}. */
export function serialOutput(id) {
  const control = new AbortController();
  const status = h("span", { class: "end", role: "status" }, t("loading"));
  const text = document.createTextNode("");
  const pre = h(
    "pre",
    { class: "serial", tabindex: "0", role: "log", "aria-label": t("tab.serial"), "aria-live": "off" },
    text,
  );
  const follow = h("input", { type: "checkbox", checked: true, onchange: scrollToEnd });
  const element = h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h3", {}, t("tab.serial")), status),
    pre,
    h("label", { class: "checkbox" }, follow, h("span", {}, t("serial.follow"))),
  );
  pre.addEventListener("scroll", () => {
    if (pre.scrollHeight - pre.scrollTop - pre.clientHeight > 80) follow.checked = false;
  });

  function scrollToEnd() {
    if (follow.checked) pre.scrollTop = pre.scrollHeight;
  }

  function append(output) {
    const newText = text.data + output.replaceAll("\r\n", "\n").replace(CONTROL_SEQUENCES, "");
    text.data =
      newText.length > MAX_CHARACTERS
        ? newText.slice(newText.indexOf("\n", newText.length - MAX_CHARACTERS) + 1)
        : newText;
    showNote("");
    scrollToEnd();
  }

  /** Show a note in place of the output. */
  function showNote(note) {
    if (note && !text.data) pre.dataset.empty = note;
    else delete pre.dataset.empty;
  }

  async function readOutput() {
    try {
      const answer = await request(`/v1/vms/${encodeURIComponent(id)}/serial?follow=true`, {
        signal: control.signal,
        extraHeaders: { Accept: "text/plain" },
      });
      text.data = "";
      status.textContent = t("serial.live");
      showNote(t("serial.empty"));
      const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
      for (;;) {
        const { value, done } = await reader.read();
        if (done) break;
        append(value);
      }
    } catch (problem) {
      const vm = rowsOf("vms").get(id);
      showNote(vm && isOnUnreachableNode(vm) ? t("serial.away", { node: vm.node }) : problem.message);
    }
    if (control.signal.aborted) return;
    status.textContent = t("serial.ended");
    setTimeout(() => control.signal.aborted || readOutput(), RETRY_MS);
  }

  readOutput();
  return { element, end: () => control.abort() };
}
