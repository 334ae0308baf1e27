// The screen of a VM (noVNC).
import { t } from "../i18n.js";
import { loadLibrary } from "../libraries.js";

// X11 keysyms. That of a printable ASCII character is its code.
const SHIFT = 0xffe1;
const CONTROL_KEYS = { "\n": 0xff0d, "\t": 0xff09 };
const CONTROL = 0xffe3;
const NAMED_KEYS = { backspace: 0xff08, tab: 0xff09, esc: 0xff1b, left: 0xff51, up: 0xff52, right: 0xff53, down: 0xff54 };
// QEMU presses the key that has the character in the US layout, but not Shift.
const NEEDS_SHIFT = /[A-Z~!@#$%^&*()_+{}|:"<>?]/;
// A guest loses keys that come faster than its keyboard's buffer is read.
const KEY_MS = 40;

/** Returns `attach(element, socket)`, which returns {focus(), type(text), pressKey(name), ctrlAltDel(), end()}. */
export async function loadScreen() {
  const { default: RFB } = await loadLibrary("noVNC", "novnc/core/rfb.js");
  return (element, socket) => {
    const screen = new RFB(element, socket);
    let typing = Promise.resolve();
    screen.scaleViewport = true;
    screen.background = "none";

    async function press(text) {
      for (const character of text) {
        if (socket.readyState !== WebSocket.OPEN) return;
        const isShifted = NEEDS_SHIFT.test(character);
        if (isShifted) screen.sendKey(SHIFT, "ShiftLeft", true);
        screen.sendKey(CONTROL_KEYS[character] ?? character.charCodeAt(0), null);
        if (isShifted) screen.sendKey(SHIFT, "ShiftLeft", false);
        await new Promise((done) => setTimeout(done, KEY_MS));
      }
    }

    function pressKey(name) {
      if (name !== "ctrl-c") return screen.sendKey(NAMED_KEYS[name], null);
      screen.sendKey(CONTROL, "ControlLeft", true);
      screen.sendKey("c".charCodeAt(0), null);
      screen.sendKey(CONTROL, "ControlLeft", false);
    }

    return {
      focus: () => screen.focus({ preventScroll: true }),
      type(text) {
        const [character] = /[^\t\n -~]/u.exec(text) ?? [];
        if (character) throw new Error(t("console.no-key", { character }));
        typing = typing.then(() => press(text));
      },
      pressKey(name) {
        typing = typing.then(() => pressKey(name));
      },
      ctrlAltDel: () => screen.sendCtrlAltDel(),
      end() {}, // noVNC cleans up when its socket closes
    };
  };
}
