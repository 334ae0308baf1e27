// The present load of all VMs, for their list. It is measured, so it is in no table and has to be asked for.
import { isRunning } from "../../components/status.js";
import { get } from "../../http.js";
import { loadState, watch } from "../../store.js";

const REFRESH_MS = 10_000; // the nodes measure this often
let loads = new Map();

/** The last measurement of a VM, as in `GET /v1/load`; undefined if the VM does not run or nothing is known. */
export const loadOf = (vm) => (isRunning(vm) ? loads.get(vm.id) : undefined);

/** Call `listener()` after each measurement. A hidden tab asks for none. Returns a function that stops it. */
export function watchVmLoads(listener) {
  const control = new AbortController();
  let isLoading = false;
  async function load() {
    if (isLoading || document.hidden) return;
    isLoading = true;
    // After a failure the list shows no load, and not an old one.
    const { items = [] } = await get("/v1/load?count=100000", control.signal).catch(() => ({}));
    isLoading = false;
    if (control.signal.aborted) return;
    loads = new Map(items.map((item) => [item.id, item]));
    listener();
  }
  const clock = setInterval(load, REFRESH_MS);
  document.addEventListener("visibilitychange", load, { signal: control.signal });
  // The rows come first: with many VMs, the load would delay them.
  const stopWaiting = watch("vms", loadOnce);
  function loadOnce() {
    if (!loadState("vms").loaded) return;
    stopWaiting();
    load();
  }
  loadOnce();
  return () => {
    stopWaiting();
    clearInterval(clock);
    control.abort();
    loads = new Map();
  };
}
