// The dialog with what dnf or apt has written on a host.
import { h } from "../../components/dom.js";
import { dialog, errorBox } from "../../components/forms/dialog.js";
import { t } from "../../i18n.js";
import { hostsAnswer } from "./hosts_answer.js";

const END_MARGIN_PX = 24;

/** It follows new lines, unless the user has scrolled back. */
export function showOutput({ id, name }) {
  const [title, error] = [t("hostrun.output.title", { name }), errorBox()];
  const text = h("pre", { class: "serial", tabindex: "0", role: "region", "aria-label": title }, t("loading"));
  function show({ lines }) {
    const isAtEnd = text.scrollHeight - text.scrollTop - text.clientHeight < END_MARGIN_PX;
    error.clear();
    text.textContent = lines.join("\n") || t("hostrun.output.none");
    if (isAtEnd) text.scrollTop = text.scrollHeight;
  }
  const path = `/v1/nodes/${encodeURIComponent(id)}/upgrade-output`;
  const answer = hostsAnswer({ path, show, fail: error.show, isChanging: () => true });
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const box = dialog(title, [error.box, text], [close], { wide: "package-log" });
  box.addEventListener("close", answer.end);
}
