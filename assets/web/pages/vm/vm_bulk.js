// One action on several VMs, with a result for each.
import { resultList } from "../../components/batch_results.js";
import { h } from "../../components/dom.js";
import { confirm, dialog } from "../../components/forms/dialog.js";
import { operationToast } from "../../components/operation_toast.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { errorText, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { fetchRow, reloadSoon, rowsOf, watch } from "../../store.js";
import { canStart, path } from "./vm_actions.js";

const PARALLEL_REQUESTS = 4;
const MAX_BATCH_VMS = 1000;
const MAX_NAMES = 30;
const OLD_OPERATIONS_MS = 3000;
const UNFINISHED = "[data-state=queued], [data-state=running]";
const isOn = (vm) => ["running", "paused", "stopping"].includes(vm.state);
// `concerns(vm)`: whether there is something to do. `batch`: the end of the path for several VMs, if it is not `verb`.
const ACTIONS = [
  { verb: "start", permission: "vm.power", body: {}, concerns: canStart },
  { verb: "stop", permission: "vm.power", body: { graceful: true }, concerns: (vm) => isOn(vm) || vm.desired === "on" },
  { verb: "reboot", permission: "vm.power", body: {}, concerns: isOn },
  { verb: "snapshots", batch: "snapshot", permission: "vm.snapshot", body: {}, concerns: () => true },
];

/** The `selection` of the list of VMs; null if the user may do none of this. */
export function vmSelection() {
  const actions = ACTIONS.filter(({ permission }) => isAllowed(permission)).map((action) => ({
    text: t(`bulk.${action.verb}`),
    run: (vms) => ask(action, vms),
  }));
  return actions.length ? { actions, isSelectable: (vm) => vm.ours !== false } : null;
}

function ask(action, vms) {
  const text = (part) => t(`bulk.${action.verb}.${part}`, { n: number(vms.length) });
  const names = vms.slice(0, MAX_NAMES).map((vm) => vm.name);
  if (vms.length > MAX_NAMES) names.push(t("squares.more", { n: number(vms.length - MAX_NAMES) }));
  confirm({
    title: text("title"),
    body: [h("p", {}, text("say")), h("p", { class: "strong pad" }, names.join(", "))],
    button: text("do"),
    afterwards: () => run(action, vms, text("title")),
    action() {},
  });
}

/** The dialog with the results. Returns {box, show(vm, state, text), follow(batch)}. */
function resultDialog(title) {
  const { element, show, follow } = resultList(title);
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const box = dialog(title, [element, h("p", { class: "muted small pad" }, t("bulk.continues"))], [close]);
  element.addEventListener("click", (event) => event.target.closest("a") && box.close());
  return { box, show, follow };
}

async function run(action, vms, title) {
  const results = resultDialog(title);
  const concerned = vms.filter((vm) => action.concerns(rowsOf("vms").get(vm.id) ?? vm));
  const queued = new Set(concerned);
  for (const vm of vms) results.show(vm, queued.has(vm) ? "queued" : "skipped");
  const singles = [];
  for (let first = 0; first < concerned.length; first += MAX_BATCH_VMS) {
    const part = concerned.slice(first, first + MAX_BATCH_VMS);
    if (part.length === 1 || !(await sendBatch(action, part, title, results))) singles.push(...part);
  }
  if (singles.length) await sendSingly(action, singles, results);
}

/** Returns false if nothing was changed and single requests may work: a VM is gone, or a node has an older release. */
async function sendBatch({ verb, batch = verb, body }, vms, title, { box, show, follow }) {
  try {
    const { operation } = await send("POST", `/v1/batches/${batch}`, { ...body, vms: vms.map((vm) => vm.id) });
    reloadSoon("operations");
    // A toast takes over if the dialog is closed before the end.
    const showToast = () => box.querySelector(UNFINISHED) && operationToast(operation, title);
    if (!box.open) operationToast(operation, title);
    else {
      follow(operation);
      box.addEventListener("close", showToast);
    }
  } catch (problem) {
    if (problem.status === 404 || problem.code === "level-low") return false;
    for (const vm of vms) show(vm, "failed", problem.message);
    if (!box.open) toast(t("said.failed", { what: title, why: problem.message }), "fault");
  }
  return true;
}

async function sendSingly({ verb, body }, vms, { box, show }) {
  const running = new Map(); // VMs by the id of their operation
  const queue = vms.values();

  function showOperation(operation) {
    const vm = running.get(operation?.id);
    if (!vm || operation.state === "running") return;
    running.delete(operation.id);
    if (operation.state === "failed") show(vm, "failed", errorText(operation.problem));
    else show(vm, "done");
  }

  async function sendNext() {
    for (const vm of queue) {
      try {
        const { operation, waits_for: node } = await send("POST", path(vm, verb), body);
        show(vm, operation ? "running" : "done", node ? t("said.waits", { name: vm.name, node }) : undefined);
        if (operation) running.set(operation, vm);
        showOperation(rowsOf("operations").get(operation));
        reloadSoon("operations");
      } catch (problem) {
        show(vm, "failed", problem.message);
        if (!box.open) toast(t("said.failed", { what: vm.name, why: problem.message }), "fault");
      }
    }
  }

  if (box.open) box.addEventListener("close", watch("operations", () => rowsOf("operations").forEach(showOperation)));
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, sendNext));
  // The store has only the latest operations.
  while (box.open && running.size) {
    await new Promise((done) => setTimeout(done, OLD_OPERATIONS_MS));
    for (const id of running.keys())
      if (box.open && !rowsOf("operations").has(id)) showOperation(await fetchRow("operations", id).catch(() => null));
  }
}
