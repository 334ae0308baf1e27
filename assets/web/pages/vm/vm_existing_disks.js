// Buttons that attach a retained disk to a VM, and that convert an adopted VM.
import { h } from "../../components/dom.js";
import { impactList } from "../../components/forms/dialog.js";
import { get } from "../../http.js";
import { loadErrorTexts, t, translateMessage } from "../../i18n.js";
import { changeButton, described, showFailure, vmDialog } from "./vm_dialog.js";

const attachDisk = async (vm) => (await import("./vm_attach_disk.js")).attachDisk(vm);

export const attachDiskButton = (vm) =>
  changeButton(t("disk-attach"), "disk.attach", () => attachDisk(vm).catch(showFailure));

/** The dialog lists what the guest loses, also while the conversion would be refused. */
async function convertVm(vm) {
  const [preview] = await Promise.all([get(`/v1/vms/${vm.id}/conversion`), loadErrorTexts()]);
  const changes = preview.changes.map((text, n) => ["right", "", translateMessage(preview.changes_said[n]) ?? text, ""]);
  const refusal = preview.refused && (translateMessage(preview.refused_said) ?? preview.refused);
  const overrides = {
    pool: { "x-form": { hint: "convert-pool", empty: "option.auto" } },
    networks: { "x-ref": undefined, ...described("convert-networks", "convert-networks") },
    addresses: described("convert-addresses", "convert-addresses"),
  };
  return vmDialog(vm, "ConvertVm", "convert", {
    details: [impactList(changes), refusal && h("p", { role: "alert" }, h("strong", {}, refusal))],
    fixed: { confirm: true },
    formOptions: { overrides },
    isReady: () => !refusal,
  });
}

export const convertButton = (vm) => changeButton(t("convert"), "vm.convert", () => convertVm(vm).catch(showFailure));
