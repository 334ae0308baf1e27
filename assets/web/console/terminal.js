// The serial port of a VM in a terminal (xterm.js).
import { loadLibrary } from "../libraries.js";

const NAMED_KEYS = { esc: "\x1b", tab: "\t", "ctrl-c": "\x03" };
const ARROWS = { up: "A", down: "B", right: "C", left: "D" };

/** Returns `attach(element, socket)`, which returns {focus(), type(text), pressKey(name), end()}. */
export async function loadTerminal() {
  const files = ["xterm/xterm.mjs", "xterm/addon-fit.mjs", "xterm/xterm.css"];
  const { Terminal, FitAddon } = await loadLibrary("xterm.js", ...files);
  return (element, socket) => {
    const style = getComputedStyle(element.parentElement);
    const terminal = new Terminal({
      fontFamily: style.getPropertyValue("--mono"),
      fontSize: 14,
      scrollback: 5000,
      theme: { background: style.backgroundColor, foreground: style.color },
    });
    const fit = new FitAddon();
    const resizes = new ResizeObserver(() => fit.fit());
    const write = (bytes) => socket.readyState === WebSocket.OPEN && socket.send(bytes);
    terminal.loadAddon(fit);
    terminal.open(element);
    fit.fit();
    resizes.observe(element);
    terminal.onData((text) => write(new TextEncoder().encode(text)));
    terminal.onBinary((text) => write(Uint8Array.from(text, (character) => character.charCodeAt(0))));
    socket.addEventListener("message", (event) => terminal.write(new Uint8Array(event.data)));
    return {
      focus: () => terminal.focus(),
      type: (text) => terminal.paste(text),
      pressKey(name) {
        const arrow = terminal.modes.applicationCursorKeysMode ? "\x1bO" : "\x1b[";
        terminal.input(NAMED_KEYS[name] ?? arrow + ARROWS[name]);
      },
      end() {
        resizes.disconnect();
        terminal.dispose();
      },
    };
  };
}
