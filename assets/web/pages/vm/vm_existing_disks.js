// Buttons that attach a retained disk to a VM, and that convert an adopted VM.
import { h } from "../../components/dom.js";
import { impactList } from "../../components/forms/dialog.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { dateTime, loadErrorTexts, number, t, translateMessage } from "../../i18n.js";
import { changeButton, described, showFailure, vmDialog } from "./vm_dialog.js";

async function attachDisk(vm) {
  const { items } = await get(`/v1/disks?limit=1000&filter=${encodeURIComponent(`node=${vm.node}`)}`);
  const disks = items.filter((disk) => disk.pool && disk.state === "retained");
  if (!disks.length) return toast(t("disk-attach.none", { node: vm.node }), "attn");
  const choices = disks.map((disk) => [disk.id, `${disk.vm} · ${number(disk.size_gb)} GiB · ${dateTime(disk.since)}`]);
  const overrides = {
    disk: { choices, ...described("retained-disk", "retained-disk") },
    pool: { "x-form": { empty: "disk-attach.in-place", hint: "attach-pool" } },
  };
  const consequences = { disk: (id) => disks.find((disk) => disk.id === id)?.path };
  const formOptions = { overrides, consequences, preset: { disk: disks[0].id } };
  return vmDialog(vm, "AttachDisk", "disk-attach", { formOptions });
}

export const attachDiskButton = (vm) =>
  changeButton(t("disk-attach"), "disk.attach", () => attachDisk(vm).catch(showFailure));

/** The dialog lists what the guest loses, also while the conversion would be refused. */
async function convertVm(vm) {
  const [preview] = await Promise.all([get(`/v1/vms/${vm.id}/conversion`), loadErrorTexts()]);
  const changes = preview.changes.map((text, n) => ["right", "", translateMessage(preview.changes_said[n]) ?? text, ""]);
  const refusal = preview.refused && (translateMessage(preview.refused_said) ?? preview.refused);
  const overrides = {
    pool: described("convert-pool"),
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
