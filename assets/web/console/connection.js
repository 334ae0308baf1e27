// The WebSocket of a console. Binary messages are its bytes; a text message is the problem that ends it.
import { send, translatedProblem } from "../http.js";

/** Get a ticket and use it. `onEnd(problem)` is called when the socket has closed, with null if no reason was given. */
export async function openSocket(vm, kind, onEnd) {
  const { path } = await send("POST", `/v1/vms/${encodeURIComponent(vm)}/console`, { kind });
  const socket = new WebSocket(`${location.origin.replace(/^http/, "ws")}${path}`);
  let problem = null;
  socket.binaryType = "arraybuffer";
  socket.addEventListener("message", (event) => {
    if (typeof event.data !== "string") return;
    event.stopImmediatePropagation();
    const body = JSON.parse(event.data);
    problem = translatedProblem(body.status, body);
  });
  socket.addEventListener("close", async () => onEnd(await problem));
  return socket;
}
