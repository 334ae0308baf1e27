// The WebSocket of a console. It replaces the panel's module, since a tenant needs no ticket besides the cookie.
import { loadUser, translatedProblem, vmPath } from "../http.js";

/** `onEnd(problem)` is called when the socket has closed, with null if no reason was given. */
export async function openSocket(vm, kind, onEnd) {
  const socket = new WebSocket(`${location.origin.replace(/^http/, "ws")}${vmPath(vm)}/console?kind=${kind}`);
  let problem = null;
  socket.binaryType = "arraybuffer";
  socket.addEventListener("message", (event) => {
    if (typeof event.data !== "string") return;
    event.stopImmediatePropagation();
    const body = JSON.parse(event.data);
    problem = translatedProblem(body.status, body);
  });
  socket.addEventListener("close", async () => {
    // A browser does not say why a WebSocket was refused. The session may have ended.
    if (!problem) await loadUser().catch(() => null);
    onEnd(await problem);
  });
  return socket;
}
