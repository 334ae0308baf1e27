// The daemon's data, kept up to date by an event stream. Pages subscribe to lists and learn which rows have changed.
import { fetchAll, get, request } from "./http.js";
import { mayList } from "./permissions.js";

/** One row for each VM with replicated disks: {id, name, copies}. */
const groupCopies = (items) =>
  [...Map.groupBy(items, (copy) => copy.vm_id)].map(([id, copies]) => ({ id, name: copies[0].vm, copies }));

/** One row for each VM: {id, vm, vm_id, project, schedules}. The item of a VM without schedules has no id. */
const groupSchedules = (items) =>
  [...Map.groupBy(items, (item) => item.vm_id)].map(([id, all]) => {
    const [{ vm, project }] = all;
    return { id, vm, vm_id: id, project, schedules: all.filter((schedule) => schedule.id) };
  });

/** The VMs with a standby node: those with replicated disks, and {id, name, shared: its protection} on Ceph or NFS. */
export const preparedVms = () => [
  ...rowsOf("replicas").values(),
  ...[...rowsOf("protections").values()]
    .filter((row) => row.shared_pools?.length)
    .map((shared) => ({ id: shared.id, name: shared.vm, shared })),
];
/** These, and {id, name, plain: its protection} for each other VM. */
function failoverVms() {
  const rows = new Map([...rowsOf("unprepared").values()].map((plain) => [plain.id, { id: plain.id, name: plain.vm, plain }]));
  for (const row of preparedVms()) rows.set(row.id, row);
  return [...rows.values()];
}
const PREPARED_FROM = ["replicas", "protections", "unprepared"];

const withIds = (idOf) => (items) => items.map((item) => ({ ...item, id: idOf(item) }));

/** Of a log, the store has only this many rows. */
export const NEWEST_ROWS = 200;
// By name: path, query, and what makes the rows out of the items, if they are not the same.
const LISTS = {
  vms: ["/v1/vms", { foreign: "true", sort: "name" }],
  nodes: ["/v1/nodes"],
  images: ["/v1/images"],
  networks: ["/v1/networks"],
  pools: ["/v1/pools"],
  leases: ["/v1/leases"],
  reservations: ["/v1/reservations"],
  forwards: ["/v1/port-forwards"],
  pins: ["/v1/arpguard"],
  groups: ["/v1/security-groups"],
  disks: ["/v1/disks"],
  vmDisks: ["/v1/vm-disks"],
  snapshots: ["/v1/snapshots"],
  schedules: ["/v1/schedules", {}, groupSchedules],
  replicas: ["/v1/replicas", { sort: "vm" }, groupCopies],
  failoverVms: ["", {}, failoverVms], // made from three other lists
  unprepared: ["/v1/ha/vms", { all: "true", filter: "prepared=0", sort: "vm" }],
  failover: ["/v1/ha/summary"],
  protections: ["/v1/ha/vms", { sort: "vm" }, (items) => items.filter((item) => item.prepared !== false)],
  probes: ["/v1/ha/probes", { sort: "vm" }],
  outages: ["/v1/ha/outages"],
  reserves: ["/v1/ha/reserve"],
  decisions: ["/v1/ha/history", { sort: "-id", limit: String(NEWEST_ROWS) }],
  plans: ["/v1/plans", { sort: "vcpu" }, withIds((plan) => plan.name)],
  numa: ["/v1/numa-nodes", {}, withIds((numa) => `${numa.node} ${numa.numa_node}`)],
  sites: ["/v1/dcim/sites"],
  racks: ["/v1/dcim/racks"],
  devices: ["/v1/dcim/devices"],
  cables: ["/v1/dcim/cables"],
  modules: ["/v1/modules", {}, withIds((module) => module.name)],
  backups: ["/v1/vm-backups", { sort: "-taken_at", limit: "1000" }],
  backupStatus: ["/v1/backup-status"],
  lastBackups: ["/v1/backup-status", { with_ok: "true", fields: "id,state,last_backup_at" }],
  recoveryKeys: ["/v1/backup-keys", { sort: "-current" }],
  restored: ["/v1/cluster/restored"],
  restoreState: ["/v1/cluster/restored?limit=1"],
  // Enough to count them. Their texts would bring the translations of all errors into the first view.
  alerts: ["/v1/alerts", { fields: "id,rule,object,severity,state", sort: "severity", limit: "1000" }],
  firstCustomer: ["/v1/customers?limit=1&fields=id"],
  firstDestination: ["/v1/backup-destinations?limit=1&fields=id"],
  destinationStates: ["/v1/backup-destinations", { fields: "id,name,state,failing_since,failing_only_on" }],
  hostRun: ["/v1/host-run?brief=true"],
  update: ["/v1/update"],
  users: ["/v1/users"],
  tokens: ["/v1/tokens"],
  operations: ["/v1/operations", { sort: "-created_at", limit: String(NEWEST_ROWS) }],
  events: ["/v1/events", { sort: "-index", limit: String(NEWEST_ROWS) }],
};
// These answer with one object. It becomes the row `cluster`.
const SINGLE_ROWS = ["failover", "hostRun", "update", "outages", "restored", "restoreState", "firstCustomer", "firstDestination"];
// These answer with all their items, and take no query.
const UNPAGED = ["numa", "modules"];
const OFFERED_LISTS = ["plans", "images", "networks", "pools"];
// Database tables, and the lists that depend on them.
const LISTS_BY_TABLE = {
  vm: ["vms", "nodes", "pools", "replicas", "protections", "numa", "backups", "backupStatus", "restored", "forwards"],
  vm_found: ["vms", "protections", "pools"],
  vm_migration: ["protections", "numa"],
  vm_foreign: ["vms"],
  vm_disk: ["vms", "pools"],
  vm_excluded_disk: ["vms"],
  vm_nic: ["vms", "forwards"],
  vm_restart: ["vms"],
  start_wait: ["vms"],
  vm_suspension: ["vms"],
  customer: ["vms", "firstCustomer"],
  project: ["vms"],
  vm_pinning: ["numa"],
  plan: ["plans"],
  // What a team sees of these lists follows from its offers.
  offer: OFFERED_LISTS,
  project_offer: OFFERED_LISTS,
  safeguard: OFFERED_LISTS,
  plan_content: ["plans"],
  node_tag: ["nodes"],
  migration_network: ["nodes"],
  node: ["nodes", "restored"],
  node_processor: ["nodes", "protections"],
  vm_processor: ["protections"],
  vm_uefi: ["protections"],
  vm_tpm: ["protections"],
  drill_result: ["protections"],
  node_capability: ["numa"],
  node_away: ["nodes", "pools", "probes", "protections"],
  node_cordon: ["nodes", "protections"],
  node_domain: ["nodes", "protections", "reserves"],
  node_load: ["reserves"],
  node_overcommit: ["nodes", "protections", "reserves"],
  node_reserve: ["nodes", "reserves"],
  reserve_policy: ["nodes", "protections", "reserves"],
  member_vote: ["protections"],
  network_gap: ["failover", "protections"],
  liveness_policy: ["failover", "protections"],
  member: ["nodes", "protections", "devices", "modules"],
  member_gone: ["nodes", "vms", "restored"],
  site: ["sites", "racks", "devices"],
  rack: ["sites", "racks", "devices"],
  device: ["sites", "racks", "devices", "cables"],
  cable: ["cables"],
  module: ["modules"],
  module_key: ["modules"],
  image: ["images"],
  image_detail: ["images"],
  network: ["networks"],
  network_problem: ["networks"],
  lease: ["networks", "leases"],
  lease6: ["leases"],
  reservation: ["networks", "reservations"],
  port_forward: ["forwards"],
  port_forward_range: ["forwards"],
  pin: ["pins"],
  pin_violation: ["pins"],
  security_group: ["groups"],
  security_group_use: ["groups"],
  pool: ["pools"],
  pool_found: ["pools"],
  shared_pool: ["pools", "protections"],
  shared_pool_node: ["pools", "protections", "vms"],
  lun_node: ["pools"],
  pool_encryption: ["pools"],
  pool_orphan: ["pools"],
  pool_unknown_client: ["pools"],
  disk_client: ["pools", "protections"],
  pool_overcommit: ["pools"],
  disk_kept: ["disks", "pools"],
  replica: ["replicas", "pools", "protections", "numa"],
  disk_change: ["pools"],
  replica_set: ["replicas", "protections"],
  replica_found: ["replicas", "protections"],
  ha_policy: ["failover", "protections"],
  guest_probe: ["probes"],
  vm_option: ["probes"],
  failback_vm: ["protections"],
  former_node: ["protections"],
  protection_wish: ["protections"],
  ha_vm: ["protections"],
  ha_decision: ["decisions", "protections"],
  destination: ["firstDestination", "destinationStates", "backups"],
  destination_contact: ["destinationStates", "backups", "backupStatus", "restored"],
  vm_backup: ["backups", "backupStatus", "restored"],
  backup_run: ["backups", "backupStatus"],
  restore_test: ["backups"],
  backup_policy: ["backupStatus"],
  backup_key: ["recoveryKeys"],
  center_backup: [],
  deleted_backup: [],
  deletion_rules: [],
  second_site: [],
  placement_rule: ["protections"],
  placement_node: [],
  placement_member: [],
  scan_result: ["destinationStates", "restored", "backupStatus"],
  restore_test_status: [],
  vm_export: [],
  cluster_restore: ["restored", "restoreState"],
  expected_vm: ["restored"],
  alert: ["alerts"],
  alert_silence: ["alerts"],
  alert_rule: [],
  alert_channel: [],
  storage_health: [],
  update_run: ["update"],
  update_node: ["update"],
  host_run: ["hostRun"],
  selftest_run: ["hostRun"],
  operation: ["operations"],
  event: ["events"],
  user: ["users", "restored"],
  session: ["users"],
  second_factor: ["users"],
  passkey: ["users"],
  second_factor_role: [],
  identity_provider: [],
  token: ["tokens", "restored"],
};
// Further tables that the lists across VMs depend on.
const ACROSS_VMS = {
  vmDisks: ["vm", "vm_disk", "disk_kept", "replica", "snapshot"],
  snapshots: ["vm", "snapshot"],
  schedules: ["vm", "schedule", "operation"],
};
for (const [name, tables] of Object.entries(ACROSS_VMS))
  for (const table of tables) (LISTS_BY_TABLE[table] ??= []).push(name);
const LARGE_LIST = 1000;
const MAX_SILENCE_MS = 45_000;

const kinds = new Map(
  Object.keys(LISTS).map((name) => [
    name,
    {
      rows: new Map(),
      loaded: false,
      hasOlder: false,
      problem: null,
      listeners: new Set(),
      timer: 0,
      isLoading: false,
      changedWhileLoading: new Set(),
      stale: false,
      at: 0,
    },
  ]),
);
const streamListeners = new Set();
/** The state of the event stream, and facts about the connected node. */
export const stream = { live: false, disconnectedAt: 0, index: 0, id: "", node: "", version: "", halted: "" };
let abortStream = null;

/** The rows of a list, by id. */
export const rowsOf = (name) => kinds.get(name).rows;
/** A row that is not in a list, as it is older than the list's rows; null if there is none. */
export async function fetchRow(name, id) {
  const [path, , combine] = LISTS[name];
  if (combine) return null; // such a list is complete
  const [row = null] = await fetchAll(path, { filter: `id=${id}`, limit: "1" });
  return row;
}
/** The path and the query with which a list is loaded. */
export const listRequest = (name) => LISTS[name];
/** Let the server apply `filter` to a list that has only its newest rows; an empty one ends that. */
export function filterList(name, filter) {
  const { filter: oldFilter = "", ...query } = LISTS[name][1];
  if (filter === oldFilter) return;
  LISTS[name][1] = filter ? { ...query, filter } : query;
  reloadSoon(name);
}
/** Whether a list is loaded, its last problem, and whether the server may have older rows. */
export const loadState = (name) => kinds.get(name);

/**
 * Call `listener(changed ids)` after changes of a list. Returns a function that stops it. The first listener loads the
 * list.
 */
export function watch(name, listener) {
  const kind = kinds.get(name);
  kind.listeners.add(listener);
  if (!kind.loaded || kind.stale) reloadSoon(name, 0);
  return () => kind.listeners.delete(listener);
}

/** Call `listener(type, data)` with `connection` or `change`. Returns a function that stops it. */
export function watchStream(listener) {
  streamListeners.add(listener);
  return () => streamListeners.delete(listener);
}

function notify(type, data) {
  for (const listener of streamListeners) listener(type, data);
}

/** Load a list again soon; several requests become one. */
export function reloadSoon(name, wait = 120) {
  const kind = kinds.get(name);
  if (!kind.listeners.size) kind.stale = true;
  if (kind.timer || !kind.listeners.size) return;
  const delay = kind.rows.size > LARGE_LIST ? Math.max(wait, kind.at + 3000 - Date.now()) : wait;
  kind.timer = setTimeout(() => {
    kind.timer = 0;
    load(name);
  }, delay);
}

function updatePrepared() {
  const [kind, sources] = [kinds.get("failoverVms"), PREPARED_FROM.map(loadState)];
  const before = kind.problem;
  kind.problem = sources.find((source) => source.problem)?.problem ?? null;
  if (sources.every((source) => source.loaded)) replaceRows(kind, failoverVms());
  if (kind.problem !== before) for (const listener of [...kind.listeners]) listener(new Set());
}

async function load(name) {
  if (name === "failoverVms") return updatePrepared();
  const kind = kinds.get(name);
  if (!mayList(LISTS[name][0])) return replaceRows(kind, []);
  if (kind.isLoading) return reloadSoon(name);
  kind.isLoading = true;
  kind.stale = false;
  const [path, query, combine = null] = LISTS[name];
  const isFirst = !kind.loaded;
  try {
    // A long list is shown while it loads, from its first page on.
    const items = SINGLE_ROWS.includes(name)
      ? [{ ...(await get(path)), id: "cluster" }]
      : UNPAGED.includes(name)
        ? (await get(path)).items
        : await fetchAll(path, query, (rows) => isFirst && !combine && replaceRows(kind, rows, true));
    kind.hasOlder = Boolean(query?.limit) && items.length >= Number(query.limit);
    if (name === "operations" && kind.hasOlder) items.push(...(await operationsBeyond(items)));
    const hadProblem = Boolean(kind.problem);
    kind.problem = null;
    replaceRows(kind, combine ? combine(items) : items);
    if (hadProblem) for (const listener of [...kind.listeners]) listener(new Set());
  } catch (problem) {
    kind.problem = problem;
    for (const listener of kind.listeners) listener(new Set());
  }
  kind.isLoading = false;
  kind.at = Date.now();
  if (PREPARED_FROM.includes(name)) updatePrepared();
  // The list may have brought an older state of these rows.
  for (const id of kind.changedWhileLoading) reloadRow(name, id);
  kind.changedWhileLoading.clear();
}

/**
 * What has to stay in a full list of operations: all that are running, and a batch whose VMs' operations, which have
 * its time, fill the list.
 */
async function operationsBeyond(operations) {
  const filters = [`noun=batch,created_at=${operations.at(-1).created_at}`, "state=running"];
  const lists = await Promise.all(filters.map((filter) => fetchAll(LISTS.operations[0], { filter })));
  return lists.flat();
}

function replaceRows(kind, items, partial = false) {
  const isFirst = !kind.loaded || kind.partial;
  kind.partial = partial;
  const rows = new Map();
  const changed = new Set();
  for (const item of items) {
    const old = kind.rows.get(item.id);
    const isUnchanged = old && JSON.stringify(old) === JSON.stringify(item);
    rows.set(item.id, isUnchanged ? old : item);
    if (!isUnchanged && !isFirst) changed.add(item.id);
  }
  const hasRemovals = [...kind.rows.keys()].some((id) => !rows.has(id));
  kind.rows = rows;
  kind.loaded = true;
  if (isFirst || changed.size || hasRemovals) for (const listener of [...kind.listeners]) listener(changed);
}

/** Load one row again, without its list. */
async function reloadRow(name, id) {
  const kind = kinds.get(name);
  if (kind.isLoading) kind.changedWhileLoading.add(id);
  try {
    const item = await get(`${LISTS[name][0]}/${encodeURIComponent(id)}`);
    const fields = Object.keys(kind.rows.values().next().value ?? item);
    const row = Object.fromEntries(fields.map((field) => [field, item[field]]));
    if (JSON.stringify(kind.rows.get(id)) === JSON.stringify(row)) return;
    kind.rows.set(id, row);
  } catch (problem) {
    if (problem.status !== 404) return;
    kind.rows.delete(id);
  }
  for (const listener of [...kind.listeners]) listener(new Set([id]));
}

function handleChange({ index = 0, tables = [], events = [] }) {
  stream.index = Math.max(stream.index, index);
  // A higher feature level brings tables that could not be read before.
  if (events.some((event) => event.kind === "cluster.level-raised")) return reloadAll();
  const names = new Set(tables.flatMap((table) => LISTS_BY_TABLE[table] ?? []));
  if (events.length) names.add("events");
  if (names.has("protections")) names.add("outages").add("unprepared");
  if (names.has("backupStatus")) names.add("lastBackups");
  const vmIds = new Set(
    events.filter((event) => event.noun === "vm" && event.subject_id).map((event) => event.subject_id),
  );
  // A long list is not loaded again for a few changed VMs: the events name them.
  const reloadsRows = rowsOf("vms").size > LARGE_LIST && vmIds.size > 0 && vmIds.size <= 20;
  if (reloadsRows && names.delete("vms")) for (const id of vmIds) reloadRow("vms", id);
  for (const name of names) reloadSoon(name);
  notify("change", { tables, events });
}

/** Connect to the event stream; ends the previous one. */
export function connect() {
  disconnect();
  // The frame subscribes before this, and `disconnect` has dropped its timers.
  for (const [name, kind] of kinds) if (kind.listeners.size) reloadSoon(name, 0);
  const control = new AbortController();
  abortStream = () => control.abort();
  keepConnected(control.signal);
}

/** End the stream and forget all data: another user may sign in. */
export function disconnect() {
  abortStream?.();
  abortStream = null;
  Object.assign(stream, { live: false, disconnectedAt: 0, index: 0, id: "", node: "", version: "", halted: "" });
  for (const kind of kinds.values()) {
    clearTimeout(kind.timer);
    kind.changedWhileLoading.clear();
    Object.assign(kind, { rows: new Map(), loaded: false, partial: false, problem: null, timer: 0 });
  }
}

async function keepConnected(signal) {
  let wait = 500;
  while (!signal.aborted) {
    const wasHidden = document.hidden;
    // Browsers open only six connections to a node, for all tabs together. So a hidden tab has no stream.
    while (document.hidden)
      await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
    if (signal.aborted) return;
    const startedAt = Date.now();
    try {
      await readStream(signal, wasHidden);
    } catch {
      /* the status banner shows it, and the next attempt follows below */
    }
    if (signal.aborted) return;
    if (document.hidden) continue;
    if (stream.live || !stream.disconnectedAt) stream.disconnectedAt = Date.now();
    stream.live = false;
    notify("connection");
    wait = Date.now() - startedAt > 10_000 ? 500 : Math.min(wait * 2, 15_000);
    await new Promise((done) => setTimeout(done, wait));
  }
}

async function readStream(signal, wasHidden) {
  const control = new AbortController();
  const abort = () => control.abort();
  signal.addEventListener("abort", abort);
  const abortIfHidden = () => document.hidden && abort();
  document.addEventListener("visibilitychange", abortIfHidden);
  let silence = setTimeout(abort, MAX_SILENCE_MS);
  try {
    const extraHeaders = { Accept: "text/event-stream", ...(stream.id ? { "Last-Event-ID": stream.id } : {}) };
    const answer = await request("/v1/events/stream", { extraHeaders, signal: control.signal });
    const isReconnect = stream.disconnectedAt > 0 || wasHidden;
    Object.assign(stream, { live: true, disconnectedAt: 0 });
    notify("connection");
    loadNodeInfo();
    if (isReconnect && !stream.id) reloadAll();
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let buffer = "";
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return;
      clearTimeout(silence);
      silence = setTimeout(abort, MAX_SILENCE_MS);
      const blocks = (buffer + value).replaceAll("\r\n", "\n").split("\n\n");
      buffer = blocks.pop();
      blocks.forEach(handleBlock);
    }
  } finally {
    clearTimeout(silence);
    signal.removeEventListener("abort", abort);
    document.removeEventListener("visibilitychange", abortIfHidden);
  }
}

async function loadNodeInfo() {
  try {
    const { node = "", version = "", halted = "" } = await get("/v1/health");
    Object.assign(stream, { node, version, halted });
    notify("connection");
  } catch {
    /* the status banner shows that the connection is lost */
  }
}

function handleBlock(block) {
  let type = "message";
  const data = [];
  for (const line of block.split("\n")) {
    const separator = line.indexOf(":");
    const value = line.slice(separator + 1).replace(/^ /, "");
    if (line.startsWith("id:")) stream.id = value;
    else if (line.startsWith("event:")) type = value;
    else if (line.startsWith("data:")) data.push(value);
  }
  if (type === "reset") reloadAll();
  else if (type === "change" && data.length) handleChange(JSON.parse(data.join("\n")));
}

function reloadAll() {
  for (const name of kinds.keys()) reloadSoon(name);
  notify("change", { tables: Object.keys(LISTS_BY_TABLE), events: [] });
}
