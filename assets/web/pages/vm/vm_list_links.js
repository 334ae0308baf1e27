// The links between the list of VMs and the lists across VMs.
import { loadTexts, t } from "../../i18n.js";
import { hasPage } from "../../permissions.js";
import { to } from "../../router.js";

await loadTexts("lists");

/** The option `related` of `listPage`: the other lists than the one named `current`. */
export const relatedLists = (current) =>
  Object.entries({
    vms: { text: t("place.machines"), address: to("machines") },
    snapshots: { text: t("tab.snapshots"), address: to("machines", "snapshots") },
    schedules: { text: t("tab.schedules"), address: to("machines", "schedules") },
    disks: { text: t("tab.disks"), address: to("storage", "disks") },
  }).flatMap(([name, link]) => (name === current || !hasPage(link.address) ? [] : [link]));
