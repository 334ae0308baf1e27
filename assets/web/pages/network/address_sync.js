// Compares the addresses of a network with those in use, and corrects the list.
import { h } from "../../components/dom.js";
import { dialog } from "../../components/forms/dialog.js";
import { statusNote } from "../../components/status_note.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { number, t } from "../../i18n.js";

const differenceLine = ({ kind, address, mac, vm, result }) =>
  h(
    "li",
    {},
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, [address, mac, vm].filter(Boolean).join(" · ")),
      h("p", {}, t(`ipam.kind.${kind}`)),
    ),
    h("span", { class: "end" }, t(`ipam.result.${result}`)),
  );

const comparison = ({ complete, found, corrected, incomplete, differences }) => [
  statusNote(
    complete && found === corrected ? "ok" : "attn",
    t(found ? "ipam.found" : "ipam.same", { found: number(found), corrected: number(corrected) }),
    !complete && t("ipam.incomplete", { why: incomplete.join("; ") }),
  ),
  h("ul", { class: "lines" }, differences.map(differenceLine)),
];

/** Open the dialog. It begins with a comparison that changes nothing. */
export function compareAddresses(net) {
  const result = h("div", { class: "pad", role: "status" });
  const button = (text, onclick) => h("button", { type: "button", class: "btn", onclick }, text);
  const actions = ["sync", "repair"].map((verb) => writeButton(button(t(`ipam.do.${verb}`), () => run(verb, false))));
  const closeButton = button(t("close"), () => box.close());
  const box = dialog(t("ipam.title", { name: net.name }), [h("p", {}, t("ipam.say")), result], [closeButton, ...actions]);

  async function run(verb, isDryRun) {
    closeButton.focus();
    for (const action of actions) action.disabled = true;
    result.replaceChildren(statusNote("work", t("ipam.running")));
    const answer = send("POST", `/v1/leases/${verb}`, { network: net.id, dry_run: isDryRun });
    result.replaceChildren(...(await answer.then(comparison, (problem) => [statusNote("fault", problem.message)])));
    for (const action of actions) action.disabled = false;
  }
  run("repair", true);
}
