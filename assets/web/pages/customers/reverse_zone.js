// Downloads the PTR records of a network for a zone file.
import { h } from "../../components/dom.js";
import { labelled, smallButton, textInput } from "../../components/forms/fields.js";
import { dialog, errorBox } from "../../components/forms/modal.js";
import { saveFile } from "../../components/save_file.js";
import { get } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("admin");

// It only reads, so unlike a confirmation it also works without a quorum.
function askForZone() {
  const error = errorBox();
  const input = textInput("cidr", { placeholder: "203.0.113.0/24", required: true });
  const zone = textInput("zone", { placeholder: "64/26.113.0.203.in-addr.arpa", "aria-describedby": "zone-hint" });
  async function download(event) {
    event.preventDefault();
    const cidr = input.value.trim();
    try {
      const { records } = await get(`/v1/reverse-names/zone?${new URLSearchParams({ cidr, zone: zone.value.trim() })}`);
      if (!records.length) return error.show({ message: t("rdns-zone.none", { cidr }) });
      saveFile(`${cidr.replace(/[:/]/g, "_")}.zone`, records.map((record) => `${record}\n`).join(""));
      box.close();
    } catch (problem) {
      error.show(problem);
    }
  }
  const fields = [
    error.box,
    h("p", {}, t("rdns-zone.say")),
    labelled(t("rdns-zone.cidr"), input),
    labelled(t("rdns-zone.zone"), zone),
    h("p", { class: "secondary", id: "zone-hint" }, t("rdns-zone.zone.say")),
  ];
  const box = dialog(t("rdns-zone.title"), h("form", { id: "zone-form", onsubmit: download }, fields), [
    h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("cancel")),
    h("button", { type: "submit", class: "btn primary", form: "zone-form" }, t("pull")),
  ]);
}

export const zoneButton = () => smallButton(t("rdns-zone"), askForZone);
