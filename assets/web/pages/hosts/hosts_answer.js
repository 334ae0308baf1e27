// An answer for which the hosts themselves are asked. It can change without any event, so it is also polled.
import { liveAnswer } from "../../components/live_answer.js";
import { stream, watchStream } from "../../store.js";

const TICK_MS = 2000;
const MAX_AGE_MS = 60_000;

/** As `liveAnswer`. A visible page asks again each minute, and every two seconds while `isChanging(answer)`. */
export function hostsAnswer({ path, tables = [], show, fail, isChanging = () => false }) {
  let [last, loadedAt, openRequests, wasConnected] = [null, Date.now(), 0, !stream.disconnectedAt];
  const live = liveAnswer(path, [...tables, "member", "node_away"], (answer) => show((last = answer)), fail);

  async function load() {
    openRequests += 1;
    await live.load();
    openRequests -= 1;
    loadedAt = Date.now();
  }

  const clock = setInterval(() => {
    const isDue = (last && isChanging(last)) || Date.now() - loadedAt > MAX_AGE_MS;
    if (isDue && !openRequests && !document.hidden) load();
  }, TICK_MS);
  // After a lost connection, the failure of this request takes the place of a state that cannot be confirmed.
  const stopWatching = watchStream(() => {
    if (wasConnected && stream.disconnectedAt) load();
    wasConnected = !stream.disconnectedAt;
  });
  return {
    load,
    end() {
      live.end();
      clearInterval(clock);
      stopWatching();
    },
  };
}
