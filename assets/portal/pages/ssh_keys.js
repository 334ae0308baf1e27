// The saved SSH keys of the customer: their list, and the fields with which forms offer them.
import { h, icon } from "../components/dom.js";
import { codeField, formDialog, textField } from "../components/form.js";
import { button, card, emptyState, moreMenu, row, rows } from "../components/parts.js";
import { get } from "../http.js";
import { t } from "../i18n.js";
import { live } from "../live.js";
import { change } from "../operations.js";
import { mayChange } from "../permissions.js";
import { to } from "../router.js";

const PATH = "/v1/ssh-keys";
const PLACEHOLDER = "ssh-ed25519 AAAA…";
// The checkbox of a saved key has this name, followed by the key's ID.
const CHECKBOX = "saved-key-";

/** Load the saved keys. */
export const loadKeys = () => get(PATH);

/** A checkbox for each saved key, and a field for further ones. `help` stands below that field. */
export function keyFields({ items }, help) {
  const tile = (key) =>
    h(
      "label",
      { class: "checkbox choice" },
      h("input", { type: "checkbox", name: `${CHECKBOX}${key.id}` }),
      h("span", {}, h("b", {}, key.name), h("span", {}, key.created_by)),
    );
  const saveLink = [help, " ", h("a", { class: "link", href: to("account", "keys") }, t("keys.save-link"))];
  const tiles = h("div", { class: "choices" }, items.map(tile));
  return [
    items.length > 0 && h("fieldset", { class: "field" }, h("legend", {}, t("keys.saved")), tiles),
    codeField(t(items.length ? "keys.further" : "ssh-keys"), "ssh_keys", { placeholder: PLACEHOLDER }, items.length ? help : saveLink),
  ];
}

/** The values of a form with `keyFields`, as the API expects them. */
export function withSavedKeys(values) {
  const isKey = (name) => name.startsWith(CHECKBOX);
  const others = Object.entries(values).filter(([name]) => !isKey(name));
  return { ...Object.fromEntries(others), saved_keys: Object.keys(values).filter(isKey).map((name) => name.slice(CHECKBOX.length)) };
}

/** The field for the password of a new system. */
export const firstPasswordField = (help) =>
  textField(t("first-password"), "password", { type: "password", autocomplete: "new-password", required: false, minlength: 8 }, help);

const addDialog = () =>
  formDialog({
    title: t("key.add.title"),
    fields: [
      codeField(t("key.public"), "public_key", { required: true, rows: 4, placeholder: PLACEHOLDER }, t("key.public.say")),
      textField(t("name"), "name", { required: false, maxlength: 63 }, t("key.name.say")),
    ],
    submit: t("save"),
    action: (values) => change("POST", PATH, values, t("key.add.done")),
  });

const renameDialog = (key) =>
  formDialog({
    title: t("rename.title", key),
    fields: textField(t("name"), "name", { value: key.name, maxlength: 63 }),
    submit: t("save"),
    action: (values) => change("PATCH", `${PATH}/${key.id}`, values, t("saved")),
  });

const deleteDialog = (key) =>
  formDialog({
    title: t("delete.title", key),
    loses: t("key.delete.loses"),
    submit: t("delete.do"),
    action: () => change("DELETE", `${PATH}/${key.id}`, {}, t("delete.done", key)),
  });

function keyRow(key) {
  const actions = [
    { text: t("manage.rename.open"), action: () => renameDialog(key) },
    { text: t("delete"), danger: true, action: () => deleteDialog(key) },
  ];
  return row(key.id, key.name, [key.fingerprint, key.created_by], mayChange() && moreMenu(key.name, actions));
}

/** The section of the account. */
export function keysSection() {
  function draw({ items, limit }) {
    const add = mayChange() && items.length < limit && button([icon("plus"), t("key.add")], addDialog, "primary");
    if (!items.length) return emptyState("key", t("keys.none"), t("keys.say"), add);
    const text = `${t("keys.say")} ${t("keys.count", { used: items.length, limit })}`;
    return card({ title: t("account.keys"), text, buttons: add }, rows(items.map(keyRow)));
  }
  return live(loadKeys, draw);
}
