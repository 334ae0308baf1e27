// Loads parts of the panel when they are first needed, so that the first view is small. The others follow while the
// browser is idle, so that they still open when the node has gone away.
import { stream, watchStream } from "./store.js";

// How long the first view has the connection to itself.
const PRELOAD_DELAY_MS = 2000;

const modules = new Map();
let firstVersion = "";
let preloadTimer = 0;

/** Whether the node has got another release since the panel was loaded. Its modules may not fit the loaded ones. */
export const isUpgraded = () => stream.version !== "" && stream.version !== firstVersion;

/**
 * The module at `path`, from the root of the panel: {exports, load()}. `exports` is null until `load()` has resolved
 * with them.
 */
export function lazyModule(path) {
  if (!modules.has(path)) {
    const module = {
      exports: null,
      async load() {
        if (!module.exports && isUpgraded()) throw new Error(`${path} belongs to release ${stream.version}`);
        return (module.exports ??= await import(`./${path}`));
      },
    };
    modules.set(path, module);
  }
  return modules.get(path);
}

// Safari has no requestIdleCallback.
const idle = () => new Promise((done) => (window.requestIdleCallback ?? setTimeout)(done));

async function preload() {
  // The loop also reaches the modules that are declared by those that it loads.
  for (const module of modules.values()) {
    await idle();
    // A browser may remember a failed import until the page is reloaded, so nothing is tried without a connection.
    if (!stream.live) return;
    try {
      await module.load();
    } catch {
      return; /* the user is told when the module is needed */
    }
  }
}

watchStream((type) => {
  if (type !== "connection") return;
  firstVersion ||= stream.version;
  clearTimeout(preloadTimer);
  if (stream.live) preloadTimer = setTimeout(preload, PRELOAD_DELAY_MS);
});
