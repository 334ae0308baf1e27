// The memory that the hosts really use. It is measured, so it is in no table and has to be asked for.
import { get } from "./http.js";

const REFRESH_MS = 15_000;
let inUse = new Map();

/** The memory in use on these nodes together, in bytes; null unless it is known of each. */
export const memoryInUse = (nodes) =>
  nodes.length && nodes.every((node) => inUse.has(node.id))
    ? nodes.reduce((sum, node) => sum + inUse.get(node.id), 0)
    : null;

/** Call `listener()` after each measurement. Returns a function that stops it. */
export function watchHostLoad(listener) {
  let isWatching = true;
  async function load() {
    const { items = [] } = await get("/v1/load/nodes").catch(() => ({}));
    if (!isWatching) return;
    inUse = new Map(items.map((host) => [host.id, host.memory_bytes]));
    listener();
  }
  const clock = setInterval(() => document.hidden || load(), REFRESH_MS);
  load();
  return () => {
    isWatching = false;
    clearInterval(clock);
  };
}
