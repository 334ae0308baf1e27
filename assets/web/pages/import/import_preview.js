// What an import would create, and what the VM would lose.
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { dotted } from "../../components/lists/entry_lines.js";
import { statusNote } from "../../components/status_note.js";
import { bytes, errorText, number, t } from "../../i18n.js";
import { summaryLine } from "../../vm_summary.js";
import { remarkLines } from "./import_frame.js";

function diskFact(disk) {
  const way = disk.source_storage && `${disk.source_storage} → ${disk.pool}`;
  return fact(t("import.disk", { n: disk.number }), dotted(bytes(disk.size_bytes), way), disk.name);
}

function interfaceFact(nic, isRefused) {
  const network = nic.network || t(isRefused ? "import.undecided" : "import.left-out");
  const way = nic.source_network ? `${nic.source_network} → ${network}` : network;
  return fact(t("import.interface", { n: nic.number }), dotted(way, nic.mac, ...nic.addresses));
}

function keptFact({ tags, notes, delete_protection: isLocked, limits, ...boot }) {
  const parts = [
    tags.length > 0 && `${t("field.tags")}: ${tags.join(", ")}`,
    notes && t("field.notes"),
    isLocked && t("field.delete_protection"),
    boot.boot_disks.length > 0 && `${t("field.boot_disks")}: ${boot.boot_disks.join(", ")}`,
    boot.disk_serials.length > 0 && t("field.disk_serials"),
    boot.smbios_uuid && t("field.smbios_uuid"),
    boot.nested && t("field.nested"),
    boot.start_order && t("import.start-order"),
    ...Object.entries(limits).map(([name, value]) => value > 0 && `${t(`field.${name}`)}: ${number(value)}`),
  ];
  return parts.some(Boolean) ? fact(t("import.kept"), dotted(...parts)) : null;
}

/** The elements for an answer of /v1/import-previews. */
export function previewParts(preview) {
  const { refused, remarks } = preview;
  const devices = `${preview.disk_bus.replace("sata", "SATA")}, ${preview.nic_model}`;
  const protections = [preview.secure_boot && t("field.secure_boot"), preview.tpm && t("field.tpm")];
  const system = preview.os === "windows" ? "Windows" : "Linux";
  return [
    h(
      "dl",
      { class: "facts" },
      fact(t("import.source"), dotted(preview.source_name, t(`import.from.${preview.platform}`))),
      fact(t("group.size"), dotted(`${preview.vcpu} vCPU`, bytes(preview.memory_bytes))),
      fact(t("group.boot"), dotted(system, t(`option.${preview.firmware}`), ...protections)),
      fact(t("import.devices"), preview.installs_drivers ? t("import.drivers", { devices }) : devices),
      preview.disks.map(diskFact),
      preview.interfaces.map((nic) => interfaceFact(nic, refused)),
      keptFact(preview.kept),
      fact(t("field.node"), preview.node),
    ),
    summaryLine(preview.summary, { hasPresetField: true }),
    refused && statusNote("fault", t("import.refused"), errorText(refused)),
    remarks.length > 0 && statusNote("attn", t("import.remarks"), "", remarkLines(remarks)),
    preview.is_running && statusNote("work", t("import.runs"), t("import.runs.say")),
  ].filter(Boolean);
}
