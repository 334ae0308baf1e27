// What an evacuation will do, for the dialogs that begin or end it, and why VMs stay where they are.
import { h } from "../../components/dom.js";
import { translatedElement } from "../../components/server_messages.js";
import { get } from "../../http.js";
import { errorText, findText, number, t, timeOfDay, translate, translateMessage } from "../../i18n.js";

const MAX_VMS = 8;
const MAX_NODES = 3;
// Reasons that need no action of the user.
const HARMLESS = ["vm-off", "vm-stopping"];

/** The evacuation of a node; with `preview`, as if its maintenance began now. */
export const getEvacuation = (id, preview = false) =>
  get(`/v1/nodes/${encodeURIComponent(id)}/evacuation${preview ? "?preview=true" : ""}`);

/** Whether the host of a node may go down, and why not. Null if that is unknown, as without a quorum. */
export const getDowntime = (id) => get(`/v1/nodes/${encodeURIComponent(id)}/downtime`).catch(() => null);

/** What speaks against switching a host off, besides the VMs on it. */
export const otherObstacles = (downtime) => (downtime?.obstacles ?? []).filter((each) => each.code !== "vms-running");

export const obstacleList = (obstacles) =>
  h("ul", { class: "conflicts" }, obstacles.map((each) => h("li", {}, translatedElement(each.detail_said, each.detail))));

/** Whether a VM runs on the node, cannot move, and so would end with the host. */
export const isStuck = (vm) => vm.state === "stays" && !HARMLESS.includes(vm.code);

/** "a, b and 3 more". */
export function vmNames(vms) {
  const names = vms
    .slice(0, MAX_VMS)
    .map((vm) => vm.name)
    .join(", ");
  return vms.length > MAX_VMS ? t("tend.more", { names, n: number(vms.length - MAX_VMS) }) : names;
}

function nodeReasons(reasons) {
  const texts = reasons
    .slice(0, MAX_NODES)
    .map((reason) => `${reason.node} ${translate(`placed.${reason.word}`, reason.values) ?? reason.text}`.trim());
  return `${texts.join("; ")}${reasons.length > MAX_NODES ? "; …" : "."}`;
}

/** The cause for a VM that waits, is off or is paused. The short texts fit only one that no other node takes. */
function causeText({ cause, code }) {
  const isRefused = code && cause.code !== code;
  if (isRefused) return findText(`stays.${cause.code}`) ?? errorText(cause);
  return translateMessage(cause.detail_said) ?? cause.detail;
}

/** Why a VM does not move, and what to do next: [a sentence, further sentences]. */
export function whyNot(vm) {
  const reason = vm.cause ? causeText(vm) : findText(`stays.${vm.code}`) ?? errorText(vm);
  const advice = vm.cause || (vm.state === "stays" && vm.code === "vm-off") ? "" : findText(`stays.next.${vm.code}`);
  const next = vm.retry_at
    ? t("stays.retry", { time: timeOfDay(Date.parse(vm.retry_at)) })
    : advice ?? (isStuck(vm) ? t("stays.next") : "");
  return [reason, [vm.reasons.length > 0 && nodeReasons(vm.reasons), next].filter(Boolean).join(" ")];
}

/** How long it takes, as far as is known. */
export const timeLeft = ({ minutes_left: minutes }) =>
  minutes === null ? t("evacuation.time.unknown") : t("evacuation.time", { n: number(minutes) });

function stuckList(vms) {
  const line = (vm) => {
    const [reason, more] = whyNot(vm);
    return h("li", {}, h("b", { class: "strong" }, vm.name), `: ${reason} ${more}`);
  };
  return [
    h("p", { class: "note" }, t("plan.stays", { n: number(vms.length) })),
    h(
      "ul",
      { class: "conflicts" },
      vms.slice(0, MAX_VMS).map(line),
      vms.length > MAX_VMS && h("li", {}, t("squares.more", { n: number(vms.length - MAX_VMS) })),
    ),
  ];
}

function startPlan(evacuation) {
  const moving = evacuation.items.filter((vm) => ["moving", "waiting"].includes(vm.state));
  const parting = moving.filter((vm) => vm.cause?.code === "snapshot-elsewhere");
  const stuck = evacuation.items.filter(isStuck);
  const off = evacuation.items.filter((vm) => vm.state === "stays" && !isStuck(vm));
  if (!moving.length && !stuck.length && !off.length) return [h("p", {}, t("tend.none", { name: evacuation.node }))];
  return [
    moving.length > 0 &&
      h("p", {}, h("b", {}, t("plan.moves", { n: number(moving.length) })), ` ${vmNames(moving)}. ${timeLeft(evacuation)}`),
    parting.length > 0 && h("p", { class: "note" }, t("plan.snapshots", { names: vmNames(parting) })),
    stuck.length > 0 && stuckList(stuck),
    off.length > 0 && h("p", {}, t("plan.off", { n: number(off.length), names: vmNames(off) })),
  ];
}

function endPlan(evacuation) {
  const away = evacuation.items.filter((vm) => vm.state === "away");
  return [
    h(
      "p",
      {},
      away.length
        ? t("plan.returns", { n: number(away.length), names: vmNames(away) })
        : t("plan.returns.none", { name: evacuation.node }),
    ),
  ];
}

/**
 * What will happen when the maintenance of a node begins, or ends if `ends`: `element` shows it as soon as it is known,
 * `concernsVms()` says whether any VM moves or cannot move.
 */
export function evacuationPlan(node, { ends = false } = {}) {
  const element = h("div", { class: "plan", role: "status" }, t("loading"));
  let isConcerned = false;
  Promise.all([getEvacuation(node.id, !ends), ends ? null : getDowntime(node.id)]).then(
    ([evacuation, downtime]) => {
      const obstacles = otherObstacles(downtime);
      isConcerned = evacuation.items.some((vm) => ["moving", "waiting", "away"].includes(vm.state) || isStuck(vm));
      element.replaceChildren(...(ends ? endPlan : startPlan)(evacuation).flat().filter(Boolean));
      if (obstacles.length) element.append(h("p", { class: "note" }, t("plan.obstacles", { name: node.name })), obstacleList(obstacles));
    },
    (problem) => element.replaceChildren(h("p", { class: "note" }, problem.message)),
  );
  return { element, concernsVms: () => isConcerned };
}
