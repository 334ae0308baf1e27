// A control of a form whose choices the nodes find on their hosts, with a button that lets them look again.
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";

/**
 * `rows(answer, chosen, load)` draws the answer of `path`, and `value(checked)` makes the value of the field from those
 * of the checked inputs. What was chosen stays so after a new scan.
 */
export function scannedChoice({ id, oninput }, { role, label, path, rows, value }) {
  const input = h("div", { id, role, tabindex: "-1", "aria-label": label, oninput });
  const scanButton = smallButton(t("emptydisks.again"), load);
  const read = () => value([...input.querySelectorAll("input:checked")].map((box) => box.value));

  async function load() {
    scanButton.disabled = true;
    try {
      const answer = await get(path);
      input.replaceChildren(...rows(answer, read(), load));
    } catch (problem) {
      input.replaceChildren(h("p", { class: "err", role: "alert" }, problem.message));
    }
    scanButton.disabled = false;
    input.dispatchEvent(new Event("input", { bubbles: true }));
  }

  input.append(h("p", { class: "secondary" }, t("loading")));
  load();
  return { element: [input, h("p", { class: "pad" }, scanButton)], input, read };
}
