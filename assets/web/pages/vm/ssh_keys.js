// The public SSH keys that the user has given to VMs before. This browser keeps them, separately for each user.
import { h, icon } from "../../components/dom.js";
import { currentUser } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { preference } from "../../router.js";

await loadTexts("vm");

const MAX_KEYS = 8;

const storageName = () => `ssh-keys.${currentUser().name}`;
const linesOf = (text) =>
  text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);
const usedKeys = () => linesOf(preference(storageName()) ?? "");
const store = (keys) => preference(storageName(), keys.slice(0, MAX_KEYS).join("\n"));

/** Keep keys that a node has accepted, the last used first. */
export function rememberKeys(keys = []) {
  store([...new Set([...keys, ...usedKeys()])]);
}

/** The comment of a key, and its last characters, since two keys can have the same comment. */
function nameOf(key) {
  const [type, data = "", ...comment] = key.split(/\s+/);
  return `${comment.join(" ") || type} …${data.replace(/=+$/, "").slice(-6)}`;
}

/** Put a button for each key below a text area. It adds the key to the field, or takes it out. */
export function offerUsedKeys(field) {
  if (!usedKeys().length) return;
  const chip = (key) => {
    const toggle = h(
      "button",
      { type: "button", class: "chip", onclick: () => toggleKey(key) },
      h("span", { class: "clip" }, nameOf(key)),
    );
    const label = t("used-keys.forget", { name: nameOf(key) });
    const attributes = { type: "button", class: "btn square quiet compact", "aria-label": label, title: label };
    const item = h("li", {}, toggle, h("button", { ...attributes, onclick: () => forget(key, item) }, icon("x")));
    return { key, toggle, item };
  };
  const chips = usedKeys().map(chip);
  const list = h("ul", {}, ...chips.map(({ item }) => item));
  const element = h("div", { class: "used-keys" }, h("p", { class: "muted small" }, t("used-keys")), list);

  function toggleKey(key) {
    const keys = linesOf(field.value);
    field.value = (keys.includes(key) ? keys.filter((other) => other !== key) : [...keys, key]).join("\n");
    field.dispatchEvent(new Event("input", { bubbles: true }));
  }

  function forget(key, item) {
    store(usedKeys().filter((other) => other !== key));
    item.remove();
    element.hidden = !list.children.length;
    field.focus();
  }

  function markChosen() {
    for (const { key, toggle } of chips) {
      const isChosen = linesOf(field.value).includes(key);
      toggle.classList.toggle("on", isChosen);
      toggle.ariaPressed = String(isChosen);
    }
  }

  field.addEventListener("input", markChosen);
  markChosen();
  field.after(element);
}
