// Storage: pools, the disks in them, and retained disks of deleted VMs.
import { isUsedInPart } from "../../attention.js";
import { capacityBar } from "../../components/capacity.js";
import { fact, section } from "../../components/detail_panel.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { column, fullWidthList, nameColumn, resourcePage } from "../../components/lists/resource_page.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { bytes, causeText, number, percent, t } from "../../i18n.js";
import { isAllowed, isAllowedEverywhere, seesCluster } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { acceptPool, deleteDisk, diskName, forgetDisk, removePool } from "../delete_dialogs.js";
import { overcommitPool, overcommitText } from "../node/overcommit.js";
import { poolCapacity, withParts } from "../overview.js";
import { diskUsagePage } from "./disk_usage.js";
import { extendButton, isOnOwnDisks } from "./empty_disks.js";
import { encryptedTag, encryptionFact, isLocked, keyText, lockNotes, needsUnlock, unlockButton } from "./encrypted_pool.js";
import { makeDefaultButton } from "../vm_defaults.js";
import { failoverText, sharedButtons, sharedFacts, sharedNotes, sharedPlace, sharedSections, sharedState } from "./shared_pool.js";
import { storageLinks } from "./storage_links.js";

const unheardNodes = (pool) => pool.nodes.filter((share) => share.heard === false).map((share) => share.node);
const isUnknown = (pool) =>
  pool.shared ? !pool.reached_by.length : pool.nodes.length > 0 && unheardNodes(pool).length === pool.nodes.length;

function poolState(pool) {
  if (pool.shared) return sharedState(pool);
  if (pool.problem) return isUsedInPart(pool) ? "attention" : "failed";
  return isUnknown(pool) ? "unknown" : unheardNodes(pool).length || pool.nodes.some(needsUnlock) ? "attention" : "ready";
}

/** The pool with the sums of the nodes whose figures are current. */
const present = (pool) => withParts(pool, pool.nodes.filter((share) => share.heard !== false));
const sizeOf = (field) => (pool) => (isUnknown(pool) ? "–" : bytes(present(pool)[field]));
const [freeOf, capacityOf] = [sizeOf("free_bytes"), sizeOf("capacity_bytes")];
const useOf = (pool) => 1 - pool.free_bytes / (pool.capacity_bytes || 1);

function useBar(pool) {
  const line = 1 - pool.reserved_bytes / (pool.capacity_bytes || 1);
  return capacityBar(pool.capacity_bytes - pool.free_bytes, pool.capacity_bytes, line, t("col.use"));
}

const disksOf = (pool) => `${to("storage", "disks")}?pool=${encodeURIComponent(pool.name)}`;
const kindOf = (pool) => t(`kind.${pool.kind}`);
const placeOf = (pool) => (pool.shared ? sharedPlace(pool) : pool.path);
const usableNodes = (pool) => pool.nodes.filter((share) => share.heard !== false && !share.problem).length;
const diskButton = (disk, key, run) =>
  writeButton(
    h(
      "button",
      {
        type: "button",
        class: "btn compact",
        "aria-label": t(`${key}.of`, { name: diskName(disk) }),
        onclick: (event) => {
          event.stopPropagation();
          run(disk);
        },
      },
      t(key),
    ),
    "disk.delete",
  );
/** Users of single projects cannot move a VM to the node of a disk, but can create one there. */
const newVmLink = ({ node, project }) =>
  node && !isAllowedEverywhere("vm.create") && isAllowed("vm.create", project) &&
  h("a", { class: "btn compact", href: `${to("machines", "new")}?${new URLSearchParams({ node, project })}` }, t("disk.new-vm"));
const diskButtons = (disk) =>
  disk.state === "deleting"
    ? stateMark("destroying", t(disk.problem ? "disk.waits" : "disk.deleting"))
    : disk.state === "snapshot" ? h("span", { class: "tag" }, t("disk.snapshot"))
    : h(
        "span",
        { class: "btns" },
        newVmLink(disk),
        isAllowed("disk.delete", disk.project || "?") && diskButton(disk, "disk.delete", deleteDisk),
        isAllowedEverywhere("disk.delete") && diskButton(disk, "forget", forgetDisk),
      );

const acceptButton = (pool, node) =>
  writeButton(
    h(
      "button",
      {
        type: "button",
        class: "btn compact",
        "aria-label": t("pool.accept.of", { node }),
        onclick: () => acceptPool(pool, node),
      },
      t("pool.accept"),
    ),
    "pool.create",
  );

const overcommitButton = (pool) =>
  writeButton(
    h("button", { type: "button", class: "btn compact", onclick: () => overcommitPool(pool) }, t("overcommit")),
    "overcommit.set",
  );

/** A node's share of a pool. A disk has to fit on one node. */
function nodeShare(pool, share) {
  const node = h("a", { class: "strong", href: to("nodes", share.node) }, share.node);
  if (isLocked(share)) {
    const why = share.heard === false ? t("state.was", { state: causeText(share.problem) }) : causeText(share.problem);
    return h("li", {}, node, h("span", { class: "muted grow" }, why), unlockButton(pool, share.node));
  }
  if (share.problem_code === "pool-unavailable")
    return h("li", {}, node, h("span", { class: "muted grow" }, t("pool.away")), acceptButton(pool, share.node));
  if (share.problem) return h("li", {}, node, h("span", { class: "muted grow" }, causeText(share.problem)));
  const space = t("pool.part", { free: bytes(share.free_bytes), all: bytes(share.capacity_bytes) });
  if (share.heard === false) return h("li", {}, node, h("span", { class: "muted grow" }, t("state.was", { state: space })));
  const size = bytes(pool.available_bytes[share.node] ?? 0);
  return h(
    "li",
    {},
    node,
    h("span", { class: "muted" }, space, share.encryption && [h("br"), keyText(share)]),
    h("span", { class: "end" }, needsUnlock(share) ? unlockButton(pool, share.node) : t("pool.part.fits", { size })),
  );
}

/** The fullest node first. */
const nodeShares = (pool) =>
  [...pool.nodes]
    .sort((a, b) => (pool.available_bytes[a.node] ?? 0) - (pool.available_bytes[b.node] ?? 0))
    .map((share) => nodeShare(pool, share));

function poolDetails(pool) {
  const retained = [...rowsOf("disks").values()].filter((disk) => disk.pool === pool.name);
  const unheard = pool.shared ? "" : unheardNodes(pool).join(", ");
  const hasOtherProblem = pool.problem && !(pool.nodes.some(isLocked) && pool.nodes.every((share) => isLocked(share) || !share.problem));
  return [
    lockNotes(pool),
    pool.shared
      ? sharedNotes(pool)
      : hasOtherProblem && h("div", { class: "status-note fault" }, h("p", {}, h("b", {}, causeText(pool.problem)))),
    !isUnknown(pool) && poolCapacity(present(pool), t("col.use")),
    !isUnknown(pool) && unheard !== "" && h("p", { class: "capacity-note" }, t("over.capacity.without", { names: unheard })),
    h("p", { class: "small" }, h("a", { class: "link", href: disksOf(pool) }, t("across.disks.of-pool"))),
    h(
      "dl",
      { class: "facts" },
      fact(t("col.kind"), kindOf(pool)),
      encryptionFact(pool),
      pool.shared && sharedFacts(pool),
      fact(t("col.path"), h("span", { class: "mono" }, pool.path)),
      fact(t("field.reserve_percent"), percent(pool.reserve_percent / 100), bytes(pool.reserved_bytes)),
      fact(t("fact.overcommit"), overcommitText(pool)),
      fact(t("fact.id"), h("span", { class: "mono" }, pool.id)),
    ),
    pool.shared ? sharedSections(pool) : section(t("pool.parts"), nodeShares(pool), t("pool.parts.none")),
    section(
      t("storage.kept"),
      retained.map((disk) =>
        h(
          "li",
          {},
          h("b", { class: "strong clip" }, diskName(disk)),
          h("span", { class: "muted" }, `${number(disk.size_gb)} GiB`),
          h("span", { class: "end" }, diskButtons(disk)),
        ),
      ),
      t("kept.none"),
    ),
  ];
}

function poolsPage(rest) {
  return resourcePage({
    name: "storage",
    kind: "pools",
    rest,
    list: {
      empty: () =>
        emptyState(
          t("empty.pools"),
          withDocumentation(t("empty.pools.say"), "storage/storage"),
          t("pool.create"),
          to("storage", "new"),
        ),
      links: storageLinks(""),
      create: { text: t("pool.create"), short: t("create"), address: to("storage", "new") },
      columns: [
        {
          key: "state",
          label: t("col.state"),
          class: "k-state",
          value: poolState,
          cell: (pool) => stateMark(poolState(pool)),
        },
        nameColumn(),
        column("kind", "col.kind", kindOf, { class: "p2" }),
        column("path", "col.path", (pool) => [h("span", { class: "mono" }, placeOf(pool)), encryptedTag(pool)], { class: "k-a", value: placeOf }),
        column("nodes", "place.nodes", (pool) => `${number(usableNodes(pool))} / ${number(pool.nodes.length)}`, {
          class: "p3 num",
          value: usableNodes,
        }),
        column("failover_ms", "shared.failover", (pool) => (pool.shared ? failoverText(pool) : "–"), {
          class: "p3",
          value: (pool) => pool.failover_ms ?? 0,
        }),
        column("free_bytes", "col.free", freeOf, { class: "num k-b labelled" }),
        column("capacity_bytes", "col.capacity", capacityOf, { class: "num" }),
        {
          key: "use",
          label: t("col.use"),
          class: "p2 meter-cell",
          value: (pool) => useOf(present(pool)),
          cell: (pool) => (isUnknown(pool) ? "–" : useBar(present(pool))),
        },
      ],
    },
    detail: {
      alsoWatch: ["disks"],
      state: poolState,
      subtitle: (pool) => (isUnknown(pool) ? "" : t("pool.say", { free: freeOf(pool), all: capacityOf(pool) })),
      actions: (pool, visit) => [
        makeDefaultButton(pool),
        ...(pool.shared ? sharedButtons(pool) : []),
        ...(isOnOwnDisks(pool) ? [extendButton(pool)] : []),
        ...(["lvm", "lun"].includes(pool.kind) ? [] : [overcommitButton(pool)]),
        writeButton(
          h(
            "button",
            { type: "button", class: "btn compact danger", onclick: () => removePool(pool, visit) },
            t("remove"),
          ),
          "pool.delete",
        ),
      ],
      body: poolDetails,
    },
  });
}

const retainedDisksPage = () =>
  fullWidthList(
    "storage",
    {
      kind: "disks",
      sort: "since.down",
      links: storageLinks("kept").filter((link) => seesCluster() || link.isCurrent),
      text: (disk) => [disk.vm, disk.path, disk.pool, disk.image].join(" "),
      footer: (rows) => [
        t("rows", { n: number(rows.length) }),
        `${number(rows.reduce((sum, disk) => sum + disk.size_gb, 0))} GiB`,
      ],
      empty: () => emptyState(t("empty.disks"), t("empty.disks.say")),
      columns: [
        column("vm", "col.of", diskName, { head: true, class: "name k-name" }),
        column("size_gb", "col.size", (disk) => `${number(disk.size_gb)} GiB`, { class: "num k-b" }),
        column("node", "col.node", (disk) => (disk.shared ? t("shared.any-node") : disk.node), { class: "k-a" }),
        column("path", "col.path", (disk) => h("span", { class: "mono", title: disk.path }, disk.path), {
          class: "p2 wide",
        }),
        column("pool", "col.pool", (disk) => disk.pool, { class: "p2" }),
        column("image", "col.image", (disk) => disk.image || "–", { class: "p3" }),
        column("since", "col.since", (disk) => time(disk.since), { class: "p2" }),
        { key: "deed", label: t("more"), class: "k-state action-cell", cell: diskButtons },
      ],
    },
    (rest) => rest[0] === "kept" || !seesCluster(),
  );

/** The page. */
export function storagePage(rest) {
  if (rest[0] === "disks") return diskUsagePage();
  return rest[0] === "kept" || !seesCluster() ? retainedDisksPage() : poolsPage(rest);
}
