// Firewall rules that are undone unless the user confirms them: the option, and the countdown.
import { h } from "../../components/dom.js";
import { checkbox, selectInput, smallButton } from "../../components/forms/fields.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { duration, t } from "../../i18n.js";

const MINUTES = [1, 2, 5, 15];

/** `read()` returns the value for `confirm_within`. */
export function undoOption() {
  const box = checkbox(t("fw.undo"), { name: "undo" });
  const minutes = selectInput("minutes", MINUTES, (n) => t("fw.undo.minutes", { n }), {
    value: 2,
    "aria-label": t("fw.undo.time"),
  });
  return {
    element: h("div", { class: "btns" }, box, minutes),
    read: () => (box.firstChild.checked ? `${minutes.firstChild.value}m` : ""),
  };
}

/** `path`: of the firewall. `show(time)` counts down to that time, or hides the note if it is empty. */
export function confirmationNote(path) {
  let confirmBy = "";
  const countdown = h("span", { role: "timer", class: "num" });
  const confirmRules = () =>
    send("POST", `${path}/confirm`).then(
      () => toast(t("fw.confirmed")),
      (problem) => toast(problem.message, "fault"),
    );
  const button = writeButton(smallButton(t("fw.confirm"), confirmRules), "firewall.change");
  const element = statusNote("attn", countdown, t("fw.confirm.say"), button);

  function draw() {
    element.hidden = !confirmBy;
    if (!confirmBy) return;
    countdown.textContent = t("fw.countdown", { time: duration((Date.parse(confirmBy) - Date.now()) / 1000) });
  }

  const clock = setInterval(draw, 1000);
  draw();
  return {
    element,
    show(time) {
      confirmBy = time;
      draw();
    },
    end: () => clearInterval(clock),
  };
}
