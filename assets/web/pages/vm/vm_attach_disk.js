// The dialog that gives a retained disk to a VM, as a further one or in place of one of its own.
import { toast } from "../../components/toast.js";
import { fetchAll, get } from "../../http.js";
import { dateTime, loadTexts, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { rowsOf } from "../../store.js";
import { described, vmDialog } from "./vm_dialog.js";

await loadTexts("attach");

/** What happens to the disk that is replaced. Encryption of the first one may be bound to the firmware's state. */
function replacementNote(vm, place) {
  const warns = place === "0" && (vm.firmware === "uefi" || vm.tpm);
  return place && [t("disk-attach.replaces"), warns && t("disk-attach.encryption")].filter(Boolean).join(" ");
}

export async function attachDisk(vm) {
  const sharedPools = [...rowsOf("pools").values()].filter((pool) => ["ceph", "nfs", "lun"].includes(pool.kind));
  const [{ items }, details, ...shared] = await Promise.all([
    get(`/v1/disks?limit=1000&filter=${encodeURIComponent(`node=${vm.node}`)}`),
    get(`/v1/vms/${vm.id}`),
    ...sharedPools.map(({ name }) => fetchAll("/v1/disks", { filter: `pool=${name}` })),
  ]);
  const reachable = [...items.filter((disk) => !disk.shared), ...shared.flat()];
  const disks = reachable.filter((disk) => disk.pool && disk.state === "retained" && isAllowed("disk.attach", disk.project || "?"));
  if (!disks.length) return toast(t("disk-attach.none", { node: vm.node }), "attn");
  const choices = disks.map((disk) => [disk.id, `${disk.vm || disk.path} · ${number(disk.size_gb)} GiB · ${dateTime(disk.since)}`]);
  const places = details.disks.map((disk) => [
    String(disk.number),
    t("disk-attach.instead", { n: disk.number, size: number(disk.size_gb) }),
  ]);
  const overrides = {
    disk: { choices, ...described("retained-disk", "retained-disk") },
    pool: { "x-form": { empty: "disk-attach.in-place", hint: "attach-pool" } },
    replace: {
      type: "string",
      choices: [["", t("disk-attach.further")], ...places],
      ...described("attach-place", "attach-place"),
    },
  };
  const consequences = {
    disk: (id) => disks.find((disk) => disk.id === id)?.path,
    replace: (place) => replacementNote(details, place),
  };
  const only = ["disk", "replace", "pool", "other_customer"];
  return vmDialog(vm, "AttachDisk", "disk-attach", {
    formOptions: { only, overrides, consequences, preset: { disk: disks[0].id } },
    adjust: (values) => (values.replace ? { ...values, replace: Number(values.replace) } : values),
  });
}
