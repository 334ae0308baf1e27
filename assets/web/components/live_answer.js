// An answer of the API that is not in the store, and is requested again when its data may have changed.
import { get } from "../http.js";
import { stream, watchStream } from "../store.js";

/**
 * Request `path` now, when one of the database's `tables` changes, and when the connection returns after a failure.
 * `show(answer)` is called for each answer that differs from the last one, and `fail(problem)` for each failure.
 * Changes during a request cause one more. Returns {load(path), end()}.
 */
export function liveAnswer(path, tables, show, fail) {
  let [lastRequest, shown] = [0, ""];
  let [isLoading, isOutdated, hasFailed] = [false, false, false];

  async function load(from = path) {
    const request = (lastRequest += 1);
    [isLoading, isOutdated] = [true, false];
    const answer = await get(from).catch((problem) => problem);
    if (request !== lastRequest) return;
    [isLoading, hasFailed] = [false, answer instanceof Error];
    const text = hasFailed ? "" : JSON.stringify({ ...answer, applied_index: 0 });
    if (hasFailed) fail(answer);
    else if (text !== shown) show(answer);
    shown = text;
    if (isOutdated) load();
  }

  const stop = watchStream((type, data) => {
    if (!(type === "change" ? data.tables.some((name) => tables.includes(name)) : stream.live && hasFailed)) return;
    if (isLoading) isOutdated = true;
    else load();
  });
  load();
  return {
    load,
    end() {
      stop();
      lastRequest += 1;
    },
  };
}
