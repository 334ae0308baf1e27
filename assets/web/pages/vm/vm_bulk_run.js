// Sends one action for several VMs, and shows the result for each.
import { resultList } from "../../components/batch_results.js";
import { h } from "../../components/dom.js";
import { dialog } from "../../components/forms/dialog.js";
import { operationToast } from "../../components/operation_toast.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { errorText, t } from "../../i18n.js";
import { fetchRow, reloadSoon, rowsOf, watch } from "../../store.js";
import { path } from "./vm_actions.js";

const PARALLEL_REQUESTS = 4;
const MAX_BATCH_VMS = 1000;
const OLD_OPERATIONS_MS = 3000;
const UNFINISHED = "[data-state=queued], [data-state=running]";

/** The dialog with the results. Returns {box, note, show(vm, state, text), follow(batch)}. */
function resultDialog(title) {
  const { element, show, follow } = resultList(title);
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const note = h("p", { class: "muted small pad" }, t("bulk.continues"));
  const box = dialog(title, [element, note], [close]);
  element.addEventListener("click", (event) => event.target.closest("a") && box.close());
  return { box, note, show, follow };
}

/**
 * Run `work` on these VMs. `work.batch`: the end of the path for several VMs, if there is one; it takes `work.body`
 * and at most `work.batchSize` VMs. A single VM gets the body at `work.verb`, or `work.send(vm)` is called, which
 * resolves with the answer, or with null if there was nothing to do. `work.skip(vm)`: why a VM is left out, or false.
 */
export async function runForEach(work, vms, title) {
  const { batchSize = MAX_BATCH_VMS, skip = () => false } = work;
  const results = resultDialog(title);
  const concerned = vms.filter((vm) => {
    const reason = skip(rowsOf("vms").get(vm.id) ?? vm);
    results.show(vm, reason ? "skipped" : "queued", reason || undefined);
    return !reason;
  });
  const singles = [];
  for (let first = 0; first < concerned.length; first += batchSize) {
    const part = concerned.slice(first, first + batchSize);
    if (!work.batch || part.length === 1 || !(await sendBatch(work, part, title, results))) singles.push(...part);
  }
  if (singles.length > 1) results.note.append(" ", t("bulk.keep-open"));
  if (singles.length) await sendSingly(work, singles, results);
}

/** Returns false if nothing was changed and single requests may work: a VM is gone, or a node has an older release. */
async function sendBatch({ batch, body }, vms, title, { box, show, follow }) {
  try {
    const answer = await send("POST", `/v1/batches/${batch}`, { ...body, vms: vms.map((vm) => vm.id) });
    const { operation } = answer;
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

async function sendSingly(work, vms, { box, show }) {
  const sendOne = work.send ?? ((vm) => send("POST", path(vm, work.verb), work.body));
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
        const answer = await sendOne(vm);
        const { operation, waits_for: node } = answer ?? {};
        const state = operation ? "running" : answer ? "done" : "skipped";
        show(vm, state, node ? t("said.waits", { name: vm.name, node }) : undefined);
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
