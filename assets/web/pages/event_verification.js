// Checks that no event of the log was changed, added or removed.
import { fact } from "../components/detail_panel.js";
import { h } from "../components/dom.js";
import { equivalentsOf } from "../components/forms/cli_and_rest.js";
import { dialog, errorBox } from "../components/forms/dialog.js";
import { smallButton } from "../components/forms/fields.js";
import { statusNote } from "../components/status_note.js";
import { get } from "../http.js";
import { loadTexts, number, t } from "../i18n.js";

await loadTexts("admin");

const PATH = "/v1/events/verify";

/** Open a dialog that checks the log part by part, until it is closed. */
export async function verifyEvents() {
  const error = errorBox();
  const result = h("div", { class: "pad", role: "status" });
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const equivalent = equivalentsOf({ line: "girginosvm event verify", method: "GET", path: PATH });
  const body = [h("p", {}, t("event-verify.say")), error.box, result, equivalent];
  const box = dialog(t("event-verify.title"), body, [close]);
  let answer = { next: "" };
  let count = 0;
  try {
    do {
      result.replaceChildren(statusNote("work", t("event-verify.runs"), t("event-verify.count", { n: number(count) })));
      answer = await get(answer.next ? `${PATH}?after=${encodeURIComponent(answer.next)}` : PATH);
      count = answer.events;
    } while (answer.next && box.open);
    result.replaceChildren(
      statusNote("ok", t("event-verify.intact"), t("event-verify.count", { n: number(count) })),
      h("dl", { class: "facts pad" }, fact(t("event-verify.head"), h("span", { class: "mono" }, answer.head))),
    );
  } catch (problem) {
    result.replaceChildren();
    error.show(problem);
  }
}

/** The button for the page Events. */
export const verifyButton = () => smallButton(t("event-verify"), verifyEvents);
