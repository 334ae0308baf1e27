// For a phone: a button that opens its keyboard, and the keys that this keyboard lacks.
import { h } from "../components/dom.js";
import { smallButton } from "../components/forms/fields.js";
import { toast } from "../components/toast.js";
import { t } from "../i18n.js";

const KEYS = { esc: "Esc", tab: "Tab", "ctrl-c": "Ctrl-C" };
const ARROWS = { left: "←", up: "↑", down: "↓", right: "→" };
// A phone reports changes of a text and no keys, so Backspace needs something to delete.
const FILLER = " ".repeat(100);

/** `view()`: the open console; `isScreen()`: whether it is the screen. Returns {element, enable(isOpen)}. */
export function touchKeys(view, isScreen) {
  // The screen is a canvas, for which no phone opens its keyboard. This field takes the keys in its place.
  const field = h("textarea", {
    class: "screen-reader-only",
    tabindex: -1,
    "aria-label": t("console.keyboard"),
    autocapitalize: "off",
    autocomplete: "off",
    autocorrect: "off",
    spellcheck: "false",
    oninput: sendChange,
  });
  let sent = FILLER;

  function reset() {
    field.value = sent = FILLER;
    field.setSelectionRange(FILLER.length, FILLER.length);
  }

  function sendChange() {
    let same = 0;
    while (same < sent.length && sent[same] === field.value[same]) same += 1;
    for (let n = same; n < sent.length; n += 1) view().pressKey("backspace");
    try {
      view().type(field.value.slice(same));
      sent = field.value;
    } catch (problem) {
      toast(problem.message, "attn");
      field.value = sent = sent.slice(0, same);
    }
    if (!sent) reset();
  }

  function openKeyboard() {
    if (!isScreen()) return view().focus();
    field.focus({ preventScroll: true });
    reset();
  }

  // A button that took the focus would close the keyboard.
  const button = (text, action, label = null) =>
    smallButton(text, action, { "aria-label": label, onmousedown: (event) => event.preventDefault() });
  const buttons = [
    button(t("console.keyboard"), openKeyboard),
    ...Object.entries(KEYS).map(([name, text]) => button(text, () => view().pressKey(name))),
    ...Object.entries(ARROWS).map(([name, text]) => button(text, () => view().pressKey(name), t(`console.key.${name}`))),
  ];
  return {
    element: h("div", { class: "touch-keys" }, buttons, field),
    enable(isOpen) {
      for (const control of [...buttons, field]) control.disabled = !isOpen;
    },
  };
}
