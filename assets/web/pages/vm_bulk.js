// One action on several VMs, with a result for each.
import { confirm, dialog } from "../components/dialog.js";
import { h, shape } from "../components/dom.js";
import { toast } from "../components/toast.js";
import { send } from "../http.js";
import { errorText, number, t } from "../i18n.js";
import { isAllowed } from "../permissions.js";
import { fetchRow, reloadSoon, rowsOf, watch } from "../store.js";
import { canStart, path } from "./vm_actions.js";

const PARALLEL_REQUESTS = 4;
const MAX_NAMES = 30;
const OLD_OPERATIONS_MS = 3000;
const isOn = (vm) => ["running", "paused", "stopping"].includes(vm.state);
// `concerns(vm)`: whether there is something to do.
const ACTIONS = [
  { verb: "start", permission: "vm.power", body: {}, concerns: canStart },
  { verb: "stop", permission: "vm.power", body: { graceful: true }, concerns: (vm) => isOn(vm) || vm.desired === "on" },
  { verb: "reboot", permission: "vm.power", body: {}, concerns: isOn },
  { verb: "snapshots", permission: "vm.snapshot", body: {}, concerns: () => true },
];
const SHAPES = { queued: "unknown", running: "work", done: "ok", skipped: "stop", failed: "fault" };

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

/** The dialog with the results. Returns {box, show(vm, state, text)}. */
function resultDialog(title, vms) {
  const lines = new Map(vms.map((vm) => [vm.id, h("li")]));
  const counts = Object.fromEntries(Object.keys(SHAPES).map((state) => [state, 0]));
  const summary = h("p", { role: "status" });
  const list = h("ul", { class: "lines bulk-results", tabindex: "0", "aria-label": title }, [...lines.values()]);
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const box = dialog(title, [summary, list, h("p", { class: "muted small pad" }, t("bulk.continues"))], [close]);
  function show(vm, state, text = t(`outcome.${state}`)) {
    const line = lines.get(vm.id);
    if (line.dataset.state) counts[line.dataset.state] -= 1;
    counts[state] += 1;
    line.dataset.state = state;
    line.replaceChildren(shape(SHAPES[state]), h("b", { class: "strong" }, vm.name), h("span", { class: "grow" }, text));
    const present = Object.entries(counts).filter(([, n]) => n);
    summary.textContent = present.map(([name, n]) => `${t(`outcome.${name}`)}: ${n}`).join(" · ");
  }
  for (const vm of vms) show(vm, "queued");
  return { box, show };
}

async function run({ verb, body, concerns }, vms, title) {
  const { box, show } = resultDialog(title, vms);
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
      if (!concerns(rowsOf("vms").get(vm.id) ?? vm)) {
        show(vm, "skipped");
        continue;
      }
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

  box.addEventListener("close", watch("operations", () => rowsOf("operations").forEach(showOperation)));
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, sendNext));
  // The store has only the latest operations.
  while (box.open && running.size) {
    await new Promise((done) => setTimeout(done, OLD_OPERATIONS_MS));
    for (const id of running.keys())
      if (box.open && !rowsOf("operations").has(id)) showOperation(await fetchRow("operations", id).catch(() => null));
  }
}
