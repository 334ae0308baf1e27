// All disks with the space that each occupies in its pool, the largest first.
import { bar, h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { column, fullWidthList } from "../../components/lists/resource_page.js";
import { bytes, number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { loadState, reloadSoon } from "../../store.js";
import { storageLinks } from "./storage_links.js";

const kindText = (kind) => t(`across.kind.${kind}`);
const diskText = (disk) => (disk.vm_id ? t(`across.numbered.${disk.kind}`, { n: disk.number }) : kindText(disk.kind));
const diskCell = (disk) => h("span", { title: disk.path }, diskText(disk));
const address = (disk) => (disk.vm_id ? to("machines", disk.vm_id, "hardware", "disks") : to("storage", "kept"));
const share = (disk) => disk.used_bytes / (disk.size_bytes || 1);
const usedText = (disk) => (disk.used_bytes === null ? t("state.unknown") : bytes(disk.used_bytes));

function shareCell(disk) {
  const label = t("across.share", { used: usedText(disk), all: bytes(disk.size_bytes) });
  return disk.used_bytes !== null && bar(share(disk), "used", label);
}

function totals(disks) {
  const sum = (key) => bytes(disks.reduce((total, disk) => total + disk[key], 0));
  const unknown = disks.filter((disk) => disk.used_bytes === null).length;
  return [
    t("rows", { n: number(disks.length) }),
    t("across.share", { used: sum("used_bytes"), all: sum("size_bytes") }),
    unknown > 0 && t("across.unmeasured", { n: number(unknown) }),
  ].filter(Boolean);
}

/** The page. */
export function diskUsagePage() {
  // What guests write changes no table, so each visit measures again.
  if (loadState("vmDisks").loaded) reloadSoon("vmDisks");
  return fullWidthList(
    "storage",
    {
      kind: "vmDisks",
      sort: "used_bytes.down",
      links: storageLinks("disks"),
      text: (disk) => [disk.vm, disk.project, disk.path].join(" "),
      chips: [
        { id: "pool", label: t("col.pool"), value: (disk) => disk.pool },
        { id: "node", label: t("col.node"), value: (disk) => disk.node },
        { id: "project", label: t("col.project"), value: (disk) => disk.project },
        { id: "kind", label: t("col.kind"), value: (disk) => disk.kind, valueText: kindText },
      ],
      address,
      open: (disk) => go(address(disk)),
      footer: totals,
      empty: () => emptyState(t("across.disks.none"), t("across.disks.none.say")),
      columns: [
        column("vm", "col.of", (disk) => disk.vm, { head: true, class: "name k-name" }),
        column("kind", "col.disk", diskCell, { class: "k-a", value: diskText }),
        column("used_bytes", "across.used", usedText, {
          class: "num k-state",
          value: (disk) => disk.used_bytes ?? -1,
          startsDown: true,
        }),
        column("size_bytes", "across.provisioned", (disk) => bytes(disk.size_bytes), {
          class: "num",
          startsDown: true,
        }),
        column("share", "col.use", shareCell, { class: "meter-cell p2", value: share, startsDown: true }),
        column("pool", "col.pool", (disk) => disk.pool || "–", { class: "p2" }),
        column("node", "col.node", (disk) => disk.node, { class: "k-b" }),
        column("project", "col.project", (disk) => disk.project, { class: "p3" }),
      ],
    },
    (rest) => rest[0] === "disks",
  );
}
