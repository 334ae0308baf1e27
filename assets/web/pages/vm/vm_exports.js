// The exports of a VM, and the dialog that makes an image of it.
import { h } from "../../components/dom.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { get, request, send } from "../../http.js";
import { bytes, dateTime, t } from "../../i18n.js";
import { path } from "./vm_actions.js";
import { changeButton, showFailure, vmDialog } from "./vm_dialog.js";

const URL_LIFE_MS = 60_000;
const LONGEST_DOWNLOAD_MS = 24 * 3_600_000;

/** Open a dialog in which a VM with several disks has a choice of them. `first`: choices before the disks. */
async function diskDialog(vm, action, key, first, overrides) {
  const { disks } = await get(path(vm));
  const choices = [...first, ...disks.map(({ number }) => [String(number), t("export.disk", { number })])];
  const field = { choices, maximum: undefined, "x-form": { label: "export-disk", hint: "export-disk" } };
  vmDialog(vm, action, key, {
    formOptions: { without: disks.length > 1 ? [] : ["disk"], overrides: { ...overrides, disk: field } },
    adjust: ({ disk, ...values }) => (disk ? { ...values, disk: Number(disk) } : values),
  });
}

function exportVm(vm) {
  const choices = [
    ["ova", "OVA"],
    ["qcow2", "qcow2"],
  ];
  const type = { choices, "x-form": { label: "export-type", hint: "export-type" } };
  diskDialog(vm, "ExportVm", "vm-export", [["", t("export.all-disks")]], { type }).catch(showFailure);
}

/** Open the dialog that makes an image of a VM. */
export const createImage = (vm) => diskDialog(vm, "CreateImage", "vm-image", [], {}).catch(showFailure);

/** A link cannot send the session's token. Both ways give the file its content only when all of it has arrived. */
async function save(answer, name, target) {
  if (target) return answer.body.pipeTo(await target.createWritable());
  const url = URL.createObjectURL(await answer.blob());
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), URL_LIFE_MS);
}

async function download(address, name) {
  let target;
  try {
    target = await window.showSaveFilePicker?.({ suggestedName: name });
  } catch (error) {
    if (error.name === "AbortError") return; // the user has closed the dialog
  }
  const change = toast(t("files.downloading", { name }), "work", LONGEST_DOWNLOAD_MS);
  try {
    await save(await request(address), name, target);
    change(t("files.downloaded", { name }), "ok");
  } catch (problem) {
    change(t("files.failed", { name, why: problem.message }), "fault");
  }
}

function exportLine(item) {
  const { file } = item;
  const address = `/v1/exports/${item.id}`;
  const remove = () => send("DELETE", address, {}).then(() => toast(t("export.deleted", { file })), showFailure);
  const facts = [
    bytes(item.size_bytes),
    t(`consistency.${item.consistency}`),
    t("export.expires", { time: dateTime(item.expires_at) }),
  ];
  return h(
    "li",
    {},
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, file),
      h("p", { class: "muted" }, time(item.created_at), ` · ${facts.join(" · ")}`),
    ),
    h(
      "div",
      { class: "btns" },
      changeButton(t("files.download"), "vm.export", () => download(`${address}/content`, file), file),
      changeButton(t("export.delete"), "vm.export", remove, file),
    ),
  );
}

/** `currentVm()`: the VM as it is now. The newest export comes first. */
export const exportsSection = (id, currentVm) =>
  loadedList({
    path: `/v1/exports?${new URLSearchParams({ filter: `vm=${id}` })}`,
    tables: ["vm_export"],
    title: t("export.title"),
    lines: (items) => items.toReversed().map(exportLine),
    emptyText: t("export.none"),
    button: () => changeButton(t("vm-export"), "vm.export", () => exportVm(currentVm())),
    note: t("export.note"),
  });
