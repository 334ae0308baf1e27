// Dialogs to delete or remove something. If data is erased, the name has to be typed.
import { h } from "../components/dom.js";
import { confirm, impactList } from "../components/forms/dialog.js";
import { operationToast } from "../components/operation_toast.js";
import { send } from "../http.js";
import { bytes, number, t } from "../i18n.js";
import { reloadSoon, rowsOf } from "../store.js";

const shortNames = (vms) =>
  vms
    .slice(0, 3)
    .map((vm) => vm.name)
    .join(", ") + (vms.length > 3 ? ` +${number(vms.length - 3)}` : "");

/** The name of the former VM of a retained disk. An orphan of a shared pool has only its own. */
export const diskName = (disk) => disk.vm || disk.path.split("/").pop();

function confirmRemoval({
  row,
  key,
  path,
  cli,
  lines,
  note = "",
  say = `${key}.say`,
  lists,
  nameToType = "",
  doneText = "said.removed",
  onDone = () => {},
}) {
  const name = row.name ?? row.path;
  confirm({
    title: t(`${key}.title`, { name }),
    name: nameToType,
    danger: true,
    button: t(`${key}.do`, { name: row.name ?? diskName(row) }),
    equivalent: { method: "DELETE", path, line: `${cli} ${name}` },
    body: [h("p", {}, t(say)), impactList(lines), note && h("p", { class: "note" }, note)],
    async action() {
      const answer = await send("DELETE", path);
      lists.forEach((list) => reloadSoon(list, 0));
      operationToast(answer?.operation, t(doneText, { name, node: row.node || answer?.node }));
      onDone();
    },
  });
}

/** Delete an image and its file. */
export function removeImage(image, onDone) {
  const users = [...rowsOf("vms").values()].filter((vm) => vm.image === image.name);
  const isUsed = image.vms || image.retained_disks;
  confirmRemoval({
    row: image,
    key: "image.rm",
    path: `/v1/images/${encodeURIComponent(image.id)}`,
    cli: "girginosvm image delete",
    lists: ["images"],
    nameToType: image.name,
    onDone,
    lines: [
      ["images", image.name, image.version, t("fate.erased")],
      ["storage", bytes(image.size_bytes), t("image.rm.file"), t("fate.erased")],
      ...(users.length ? [["machines", shortNames(users), "", t("fate.stays"), true]] : []),
    ],
    note: isUsed
      ? t("image.rm.held", { vms: number(image.vms), disks: number(image.retained_disks) })
      : users.length
        ? t("image.rm.used")
        : "",
  });
}

/** Delete a network. */
export function removeNetwork(net, onDone) {
  confirmRemoval({
    row: net,
    key: "net.rm",
    path: `/v1/networks/${encodeURIComponent(net.id)}`,
    cli: "girginosvm net delete",
    lists: ["networks"],
    onDone,
    lines: [
      ["network", net.name, net.cidr, t("fate.removed")],
      [
        "nodes",
        net.bridge,
        t("net.rm.bridge"),
        t(net.kind !== "bridge" ? "fate.removed" : "fate.stays"),
        net.kind === "bridge",
      ],
    ],
    note: net.leased ? t("net.rm.used", { n: number(net.leased) }) : "",
  });
}

/** Delete a security group with its rules. */
export function removeSecurityGroup(group, onDone) {
  confirmRemoval({
    row: group,
    key: "sg.rm",
    path: `/v1/security-groups/${encodeURIComponent(group.id)}`,
    cli: "girginosvm fw group delete",
    lists: ["groups"],
    onDone,
    lines: [["filter", group.name, "", t("fate.removed")]],
    note: group.vms.length ? t("sg.rm.used", { names: shortNames(group.vms.map((name) => ({ name }))) }) : "",
  });
}

/** Remove a pool; its files stay, unless it is encrypted or on a LUN. */
export function removePool(pool, onDone) {
  const { shared, encrypted } = pool;
  const place = shared?.nfs || shared?.lun || shared?.ceph_pool || pool.path;
  const erasure = encrypted ? "encrypted.rm" : shared?.lun && shared.claimed ? "lun.rm" : "";
  confirmRemoval({
    row: pool,
    key: "pool.rm",
    ...(shared && { say: "shared.rm.say" }),
    ...(erasure && { say: `${erasure}.say` }),
    path: `/v1/pools/${encodeURIComponent(pool.id)}`,
    cli: "girginosvm storage pool delete",
    lists: ["pools"],
    onDone,
    lines: [
      ["storage", pool.name, "", t("fate.removed")],
      erasure ? ["storage", place, t(`${erasure}.what`), t("fate.erased")] : ["info", place, t("pool.rm.files"), t("fate.stays"), true],
    ],
    note: pool.booked_bytes ? t("pool.rm.used", { size: bytes(pool.booked_bytes) }) : "",
  });
}

/** Give up the old disk of a pool on a node, and use the one that is there now. */
export function acceptPool(pool, node) {
  const path = `/v1/pools/${encodeURIComponent(pool.id)}/accept`;
  const values = { name: pool.name, node };
  confirm({
    title: t("pool.accept.title", values),
    name: pool.name,
    danger: true,
    button: t("pool.accept.do"),
    equivalent: {
      method: "POST",
      path,
      body: { node },
      line: `girginosvm storage pool accept ${pool.name} --node ${node}`,
    },
    body: [h("p", {}, t("pool.accept.say"))],
    async action() {
      const answer = await send("POST", path, { node });
      operationToast(answer?.operation, t("said.pool.accepts", values));
    },
  });
}

/** Delete the file of a retained disk from its node. */
export function deleteDisk(disk) {
  confirmRemoval({
    row: disk,
    key: "disk.delete",
    path: `/v1/disks/${encodeURIComponent(disk.id)}/file`,
    cli: "girginosvm storage disk delete",
    lists: ["disks", "pools"],
    nameToType: diskName(disk),
    doneText: "said.disk.deletes",
    lines: [
      ["storage", disk.path, t("on-node", { node: disk.node }), t("fate.erased")],
      ["storage", `${number(disk.size_gb)} GiB`, t("disk.rm.room", { pool: disk.pool }), t("destroy.free"), true],
    ],
  });
}

/** Stop tracking a retained disk; its file stays. */
export function forgetDisk(disk) {
  confirmRemoval({
    row: disk,
    key: "disk.rm",
    doneText: "said.disk.forgotten",
    path: `/v1/disks/${encodeURIComponent(disk.id)}`,
    cli: "girginosvm storage disk delete --keep-data",
    lists: ["disks", "pools"],
    lines: [
      ["info", disk.path, t("on-node", { node: disk.node }), t("fate.stays"), true],
      ["storage", `${number(disk.size_gb)} GiB`, t("disk.rm.room", { pool: disk.pool }), t("destroy.free"), true],
      ...(disk.image ? [["images", disk.image, t("disk.rm.image"), t("fate.released")]] : []),
    ],
  });
}
