// The tab Protection of a VM: what happens when its host fails or its guest hangs, and when it starts and stops.
import { h } from "../../../components/dom.js";
import { statusNote } from "../../../components/status_note.js";
import { t } from "../../../i18n.js";
import { seesCluster } from "../../../permissions.js";
import { failoverSection } from "../../ha/vm_failover.js";
import { guestProbeSection } from "../../ha/vm_guest_probe.js";
import { replicaSection } from "../../ha/vm_replicas.js";
import { standbySection } from "../../ha/vm_standby.js";
import { adoptedNote } from "../vm_dialog.js";
import { protectButton, protectionTexts, unprotectButton } from "../vm_protect.js";
import { schedulesSection } from "../vm_schedules.js";
import { startOrderSection } from "../vm_start_order.js";
import { drawnSection, sectionedTab } from "./sections.js";

/** For a VM without a standby node, and for a team, which does not see the failover of the cluster. */
function requestSection(vm, details) {
  const [kind, state, note] = protectionTexts(vm, details);
  const buttons = [protectButton(vm, details), unprotectButton(vm, details)].filter(Boolean);
  return h(
    "section",
    { class: "section failover" },
    h("div", { class: "section-head" }, h("h3", {}, t("failover.title"))),
    statusNote(kind, `${state}.`, note),
    vm.adopted && adoptedNote(),
    buttons.length > 0 && h("div", { class: "btns" }, buttons),
  );
}

const copies = (vm, details) => (details && !vm.adopted && seesCluster() ? [standbySection(vm, details.disks) ?? replicaSection(vm)] : []);

/** `currentVm()`: the VM as it is now. */
export const protectionTab = (id, currentVm) =>
  sectionedTab({
    left: {
      failover: drawnSection((vm, details) => [failoverSection(vm) ?? requestSection(vm, details)]),
      copies: drawnSection(copies),
      watchdog: drawnSection((vm) => [seesCluster() && guestProbeSection(vm)]),
    },
    right: { "start-order": startOrderSection(id, currentVm), schedules: schedulesSection(id, currentVm) },
  });
