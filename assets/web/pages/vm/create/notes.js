// The notes beside the fields of the form for a new VM: what each value means.
import { memoryLimit } from "../../../components/capacity.js";
import { h } from "../../../components/dom.js";
import { failoverPolicy, missingNodes } from "../../../failover_state.js";
import { bytes, findText, mebibytes, number, t } from "../../../i18n.js";
import { seesCluster } from "../../../permissions.js";
import { to } from "../../../router.js";
import { rowsOf } from "../../../store.js";
import { planNote } from "../plan_texts.js";
import { lastPreview } from "./preview.js";

export const findByName = (kind, name) => [...rowsOf(kind).values()].find((row) => row.name === name);
export const planDisk = (values) => findByName("plans", values.plan)?.disk_gb ?? 0;
const boldText = (text) => h("b", {}, text);

/** Until the preview has arrived, the node with the most free memory is assumed. */
function bestNode() {
  const free = (node) =>
    memoryLimit(node) - (node.memory_reserve_mb ?? 0) - (node.memory_failover_mb ?? 0) - node.memory_used_mb;
  const node =
    (lastPreview()?.node && findByName("nodes", lastPreview().node)) ||
    [...rowsOf("nodes").values()].sort((a, b) => free(b) - free(a))[0];
  return node && { node, free: Math.max(0, free(node)) };
}

export const FIELD_NOTES = {
  image(name) {
    const image = findByName("images", name);
    const pulling = [...rowsOf("images").values()].find(({ state }) => state === "pulling");
    if (image?.iso) return t("fate.iso");
    if (!image && pulling) return t("fate.image.pulling", pulling);
    return image
      ? [
          t(image.version ? "fate.image" : "fate.image.plain", {
            version: image.version,
            gib: number(image.min_disk_gb || image.virtual_gb),
          }),
          image.signed || image.distribution ? "" : ` ${t("fate.unsigned")}`,
        ]
      : t("fate.no-image");
  },
  plan(name) {
    const plan = findByName("plans", name);
    return plan ? planNote(plan) : !rowsOf("plans").size && t("vm-plan.none");
  },
  vcpu(value, values) {
    if (values.plan) return t("vm-plan.sets");
    const best = bestNode();
    return (
      best && [
        boldText(t("fate.cpus", { n: value ?? "–", all: number(best.node.cpus) })),
        ` ${t("fate.cpus.say", { node: best.node.name, used: number(best.node.vcpus ?? 0) })}`,
      ]
    );
  },
  memory_mb(value, values) {
    if (values.plan) return t("vm-plan.sets");
    const best = bestNode();
    return (
      best &&
      Number.isInteger(value) && [
        boldText(t("fate.memory.takes", { used: mebibytes(value) })),
        ` ${t("fate.memory.free", { free: mebibytes(best.free), node: best.node.name })}`,
      ]
    );
  },
  disk_gb(value, values) {
    const image = findByName("images", values.image);
    if (planDisk(values)) return t("fate.disk.plan", { gib: number(planDisk(values)) });
    if (image?.iso) return t("fate.disk.iso");
    return value === 0 && image ? t("fate.disk.image", { gib: number(image.virtual_gb) }) : null;
  },
  pool(name) {
    const pool = findByName("pools", name);
    if (!pool || !seesCluster()) return null;
    if (pool.shared) return [boldText(bytes(pool.largest_disk_bytes)), ` ${t("fate.pool.shared")}`];
    const node = lastPreview()?.node;
    const available = node && pool.available_bytes[node];
    return available === undefined || !node
      ? [boldText(bytes(pool.largest_disk_bytes)), ` ${t("fate.pool")}`]
      : [boldText(bytes(available)), ` ${t("fate.pool.node", { node })}`];
  },
  ssh_keys(keys, values) {
    const image = findByName("images", values.image);
    if (image?.iso) return t("fate.keys.iso");
    if (!keys?.length && !values.password && !values.user_data)
      return [boldText(t("fate.keys.none")), ` ${t("fate.keys.none.say")}`];
    return image?.login && !values.user_data && t("fate.keys.user", { user: image.login });
  },
  firewall: (preset) => [findText(`incoming.${preset}.say`) ?? `${t(`incoming.${preset}.ports`)}.`, ` ${t("hint.firewall")}`],
  protect(isOn, values) {
    if (!isOn) return t("vm-failover.off");
    if (missingNodes() > 0) return t("new-vm.protect.nodes");
    if (failoverPolicy()?.armed === false)
      return [boldText(t("failover.off")), " ", h("a", { class: "link", href: to("replicas") }, t("place.replicas"))];
    return t(findByName("pools", values.pool)?.shared ? "new-vm.protect.shared" : "new-vm.protect.copy");
  },
  network(name) {
    const net = findByName("networks", name);
    if (net && !net.cidr) return net.cidr6 ? t("fate.network.ipv6", net) : t("fate.network.none");
    if (net?.addresses?.length) return [boldText(number(net.free)), ` ${t("fate.network.single")}`];
    if (!net) return null;
    const way = { nat: t("fate.network.nat"), vpc: t("fate.network.vpc") }[net.kind] ?? "";
    const text = t("fate.network", { cidr: net.cidr, gateway: net.gateway || "–" });
    return [boldText(number(net.free)), ` ${text} ${way}`.trimEnd()];
  },
};

export const PLACEHOLDERS = {
  disk_gb(values) {
    const image = findByName("images", values.image);
    return planDisk(values) || (image && !image.iso ? image.virtual_gb : "");
  },
};
