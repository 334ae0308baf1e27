// The present load of the hosts. It is measured, so it is in no table and has to be asked for.
import { get } from "./http.js";

const REFRESH_MS = 10_000;
let loads = new Map();

/** The load of a node's host as in /v1/load/nodes; undefined if it is not known. */
export const hostLoad = (node) => loads.get(node.id);

/** The memory in use on these nodes together, in bytes; null unless it is known of each. */
export const memoryInUse = (nodes) =>
  nodes.length && nodes.every(hostLoad) ? nodes.reduce((sum, node) => sum + hostLoad(node).memory_bytes, 0) : null;

/** Call `show(answer)` with each measurement at `path`, or with null after a failure. Returns a function that stops it. */
export function watchLoad(path, show) {
  let isWatching = true;
  async function load() {
    const answer = await get(path).catch(() => null);
    if (isWatching) show(answer);
  }
  const clock = setInterval(() => document.hidden || load(), REFRESH_MS);
  load();
  return () => {
    isWatching = false;
    clearInterval(clock);
  };
}

/** Call `listener()` after each measurement of the hosts. Returns a function that stops it. */
export const watchHostLoad = (listener) =>
  watchLoad("/v1/load/nodes", (answer) => {
    loads = new Map(answer?.items.map((host) => [host.id, host]));
    listener();
  });
