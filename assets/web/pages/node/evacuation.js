// The evacuation of a node: whether its host can be switched off, and a line for each VM that moves, stays or returns.
import { cluster, memberOf, readOnlyReason, watchCluster } from "../../cluster_state.js";
import { h, shape } from "../../components/dom.js";
import { operationProgress } from "../../components/progress.js";
import { translatedElement } from "../../components/server_messages.js";
import { badge, nodeState, stateMark } from "../../components/status.js";
import { writeButton } from "../../components/write_buttons.js";
import { number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { go, to } from "../../router.js";
import { loadState, rowsOf, watch, watchStream } from "../../store.js";
import { cancelMigration, migrationOf, shutDown } from "../vm/vm_actions.js";
import { getDowntime, getEvacuation, isStuck, obstacleList, otherObstacles, timeLeft, vmNames, whyNot } from "./evacuation_plan.js";
import { endMaintenance, hasCordon, isEvacuated, startMaintenance, undrain } from "./node_actions.js";

const TABLES = [
  ...["vm", "vm_found", "vm_foreign", "vm_migration", "vm_home", "node_cordon", "operation", "member"],
  ...["member_vote", "node_away", "replica_found", "ceph_redundancy", "ceph_host", "shared_pool_node"],
];
const QUORUM_CODES = ["voters-absent", "only-voter", "two-voters"];
const LOAD_DELAY_MS = 250;
// The time left changes without any change in the database.
const RELOAD_INTERVAL_MS = 15_000;
// What needs a person comes first, then the VMs in the order in which they move.
const ORDER = ["stays", "moving", "arriving", "waiting", "away"];
const PLACE_TEXTS = { moving: "evacuation.to", arriving: "evacuation.from", away: "on-node" };
const COLUMNS = [
  ["state", "k-state"],
  ["name", "name k-name"],
  ["node", "other-node k-b"],
  ["say", "k-a wide"],
  ["more", "action-cell k-action"],
];

const findNode = (name) => [...rowsOf("nodes").values()].find((node) => node.name === name || node.id === name);

/** The state of a VM's line, as in `status.js`. */
const lineState = (vm, isOver) =>
  vm.state === "stays"
    ? isStuck(vm)
      ? "staying"
      : "stopped"
    : vm.state === "away"
      ? isOver
        ? "waiting"
        : "moved"
      : vm.state;

/** Whether the host can be switched off, or what has to happen first: {kind, title, text, offersDrain}. */
function verdict(node, evacuation, downtime) {
  const name = node.name;
  const { running, items } = evacuation;
  const moving = items.filter((vm) => ["moving", "waiting"].includes(vm.state));
  const away = items.filter((vm) => ["away", "arriving"].includes(vm.state));
  const values = { name, n: number(running) };
  const state = nodeState(node);
  if (["away", "unknown"].includes(state) || readOnlyReason())
    return {
      kind: "unknown",
      title: readOnlyReason() || t(state === "away" ? "evacuated.unreachable" : "live.lost", values),
      text: t(running ? "evacuated.was-running" : "evacuated.was-empty", values),
    };
  if (!isEvacuated(node))
    return away.length
      ? {
          kind: "work",
          title: t("evacuated.returns", { name, n: number(away.length) }),
          text: node.cordons?.length
            ? t("evacuated.returns.later")
            : away.every((vm) => vm.code)
              ? t("evacuated.returns.none")
              : timeLeft(evacuation),
        }
      : { kind: "ok", title: t("evacuated.over", values), text: "" };
  if (!running && moving.length) return { kind: "work", title: t("evacuated.copying", values), text: timeLeft(evacuation) };
  if (!running) return emptyVerdict(node, downtime);
  if (moving.length) return { kind: "work", title: t("evacuated.not-yet", values), text: timeLeft(evacuation) };
  return { kind: "attn", title: t("evacuated.not-yet", values), text: "" };
}

/** The verdict on a node without running VMs. */
function emptyVerdict(node, downtime) {
  const values = { name: node.name };
  if (downtime?.may_go_down) return { kind: "ok", title: t("evacuated.off", values), text: "" };
  const obstacles = otherObstacles(downtime);
  if (!obstacles.length) return { kind: "unknown", title: t("evacuated.empty", values), text: "" };
  if (!obstacles.some((each) => QUORUM_CODES.includes(each.code)))
    return { kind: "attn", title: t("evacuated.stay-on", values), text: t("evacuated.empty", values) };
  const [title, text] = [t("evacuated.needed", values), t("evacuated.quorum", values)];
  return { kind: "attn", title, text, offersDrain: !memberOf(node.id)?.drained };
}

const actionButton = (text, onclick) =>
  writeButton(h("button", { type: "button", class: "btn compact", onclick }, text));

/** Begin or end the maintenance, or what was begun with a drain. */
function headButtons(node) {
  const mayMaintain = isAllowed("node.maintain");
  const [isMaintained, isDrained] = [hasCordon(node, "maintenance"), hasCordon(node, "drain")];
  return [
    isMaintained && mayMaintain && actionButton(t("maintained"), () => endMaintenance(node)),
    isDrained && isAllowed("membership.drain") && actionButton(t("undrain"), () => undrain(node)),
    !isMaintained && !isDrained && mayMaintain && actionButton(t("maintenance"), () => startMaintenance(node)),
  ];
}

const heading = (node) => [
  h("h1", {}, t("evacuation.title", { name: node.name }), " ", badge(nodeState(node))),
  h("div", { class: "btns end" }, headButtons(node)),
];

const verdictContent = (node, { kind, title, text, offersDrain }, stuck, obstacles) => [
  shape(kind),
  h(
    "div",
    {},
    h("p", {}, h("b", {}, title), text && ` ${text}`),
    stuck.length > 0 && h("p", {}, t("evacuated.stays", { n: number(stuck.length), names: vmNames(stuck) })),
    obstacles.length > 0 && obstacleList(obstacles),
    offersDrain && isAllowed("membership.drain") && actionButton(t("drain"), () => startMaintenance(node, "drain")),
  ),
];

/** What is being done with a VM, or why nothing is. */
function detail(vm, migration, isOver) {
  if (migration)
    return [
      operationProgress(migration),
      h("span", { class: "muted" }, translatedElement(migration.step_said, migration.step)),
    ];
  // The state of a VM that is off says it already, unless something keeps it from moving.
  const isOnlyOff = vm.state === "stays" && vm.code === "vm-off" && !vm.reasons.length && !vm.retry_at;
  if (vm.cause || (vm.code && !isOnlyOff)) {
    const [reason, more] = whyNot(vm);
    return [reason, more && [" ", h("span", { class: "muted" }, more)]];
  }
  return vm.state === "away" && !isOver ? h("span", { class: "muted" }, t("evacuation.away")) : "";
}

function lineAction(vm, migration) {
  const button = (text, permission, onclick) =>
    writeButton(
      h("button", { type: "button", class: "btn compact", "aria-label": `${text} ${vm.name}`, onclick }, text),
      permission,
    );
  const row = rowsOf("vms").get(vm.id);
  if (migration) return button(t("evacuation.cancel"), "vm.migrate", () => cancelMigration(vm));
  return isStuck(vm) && row?.ours ? button(t("stop"), "vm.power", () => shutDown(row)) : "";
}

/** The lines of the VMs. One is built again only when it changes, and keeps its place: a button never moves away. */
function vmTable() {
  const drawn = new Map(); // by id: {fingerprint, line}
  const order = new Map();
  const body = h("tbody");
  const heads = COLUMNS.map(([key, style]) =>
    h(
      "th",
      { scope: "col", class: style },
      key === "more" ? h("span", { class: "screen-reader-only" }, t("more")) : t(`col.${key}`),
    ),
  );
  const element = h(
    "table",
    { class: "table cards static evacuation" },
    h("caption", { class: "screen-reader-only" }, t("place.machines")),
    h("thead", {}, h("tr", {}, heads)),
    body,
  );

  function line(vm, isOver) {
    // The list of operations may be a moment older.
    const migration = ["moving", "arriving"].includes(vm.state) ? migrationOf(vm) : null;
    const fingerprint = JSON.stringify([vm, isOver, migration?.id, migration?.step, rowsOf("vms").has(vm.id)]);
    const before = drawn.get(vm.id);
    if (before?.fingerprint === fingerprint) return before.line;
    const cells = {
      state: stateMark(lineState(vm, isOver)),
      name: rowsOf("vms").has(vm.id) ? h("a", { href: to("machines", vm.id) }, vm.name) : vm.name,
      node: PLACE_TEXTS[vm.state] && t(PLACE_TEXTS[vm.state], { node: vm.other_node }),
      say: detail(vm, migration, isOver),
      more: lineAction(vm, migration),
    };
    const tr = before?.line ?? h("tr", { "data-id": vm.id });
    const focusedTag = tr.contains(document.activeElement) && document.activeElement.tagName;
    tr.replaceChildren(
      ...COLUMNS.map(([key, style]) =>
        key === "name" ? h("th", { scope: "row", class: style }, cells.name) : h("td", { class: style }, cells[key]),
      ),
    );
    if (focusedTag) (tr.querySelector(focusedTag) ?? tr.querySelector("a"))?.focus();
    drawn.set(vm.id, { fingerprint, line: tr });
    return tr;
  }

  return {
    element,
    show(vms, isOver) {
      const memory = (vm) => rowsOf("vms").get(vm.id)?.memory_mb ?? 0;
      const rank = (vm) => ORDER.indexOf(vm.state) + (vm.state === "stays" && !isStuck(vm) ? ORDER.length : 0);
      for (const vm of [...vms].sort((a, b) => rank(a) - rank(b) || memory(a) - memory(b)))
        if (!order.has(vm.id)) order.set(vm.id, order.size);
      const lines = vms
        .filter((vm) => !isOver || vm.state !== "stays") // on a node in service, that is no news
        .sort((a, b) => order.get(a.id) - order.get(b.id))
        .map((vm) => line(vm, isOver));
      if (lines.length !== body.children.length || lines.some((tr, n) => body.children[n] !== tr))
        body.replaceChildren(...lines);
      element.hidden = !lines.length;
    },
    /** Move the focus to another VM. */
    step(count) {
      const links = [...body.querySelectorAll("th a")];
      const current = links.findIndex((link) => link.closest("tr").contains(document.activeElement));
      links[Math.min(links.length - 1, Math.max(0, current + count))]?.focus();
    },
    open() {},
  };
}

/** The page of the node called `name`. */
export function evacuationPage(name) {
  const head = h("div", { class: "head" });
  // It stays the same element, so that screen readers read its changes.
  const status = h("div", { class: "status-note verdict", role: "status" });
  const table = vmTable();
  const element = h("div", { class: "page" });
  let evacuation = null;
  let downtime = null;
  let votes = "";
  let loadProblem = null;
  let timer = 0;
  let requestCount = 0;
  const fingerprints = new Map();

  async function load() {
    const node = findNode(name);
    const request = (requestCount += 1);
    if (!node) return draw();
    try {
      const answers = await Promise.all([getEvacuation(node.id), getDowntime(node.id)]);
      if (request !== requestCount) return;
      [evacuation, downtime, loadProblem] = [...answers, null];
    } catch (problem) {
      if (request !== requestCount) return;
      loadProblem = problem;
    }
    draw();
  }

  function loadSoon() {
    timer ||= setTimeout(() => {
      timer = 0;
      load();
    }, LOAD_DELAY_MS);
  }

  /** Replace the content only if it differs, so that buttons keep the focus. */
  function replaceContent(container, fingerprint, content) {
    const text = JSON.stringify(fingerprint);
    if (fingerprints.get(container) !== text) container.replaceChildren(...content());
    fingerprints.set(container, text);
  }

  function draw() {
    const node = findNode(name);
    if (!node || !evacuation) {
      const text = loadProblem?.message ?? t(node || !loadState("nodes").loaded ? "loading" : "node.gone", { name });
      return element.replaceChildren(h("p", { class: "secondary" }, text));
    }
    if (head.parentNode !== element) element.replaceChildren(head, status, table.element);
    const isOver = !isEvacuated(node);
    // Old data must not say that the host can be switched off.
    const decision = loadProblem
      ? { kind: "unknown", title: loadProblem.message, text: "" }
      : verdict(node, evacuation, downtime);
    const obstacles = isOver || decision.kind === "unknown" ? [] : otherObstacles(downtime);
    const stuck = isOver ? [] : evacuation.items.filter(isStuck);
    replaceContent(head, [nodeState(node), node.cordons], () => heading(node));
    status.classList.toggle("attn", decision.kind === "attn");
    replaceContent(status, [decision, vmNames(stuck), obstacles], () => verdictContent(node, decision, stuck, obstacles));
    table.show(evacuation.items, isOver);
  }

  const stops = [
    watch("nodes", () => (evacuation ? draw() : loadSoon())),
    watch("vms", draw),
    watch("operations", draw),
    // No table changes when a witness becomes unreachable.
    watchCluster(() => {
      const before = votes;
      votes = `${cluster.membership?.voters_reached}/${cluster.membership?.voters}`;
      if (votes !== before) loadSoon();
      draw();
    }),
    watchStream((type, data) => {
      if (type === "connection" || data.tables.some((changed) => TABLES.includes(changed))) loadSoon();
    }),
  ];
  const clock = setInterval(load, RELOAD_INTERVAL_MS);
  load();
  return {
    element,
    table,
    crumbs: () => [
      [t("place.nodes"), to("nodes")],
      [name, to("nodes", name)],
      [t("evacuation"), ""],
    ],
    close: () => go(to("nodes", name)),
    end() {
      stops.forEach((stop) => stop());
      clearInterval(clock);
      clearTimeout(timer);
      requestCount += 1;
    },
  };
}
