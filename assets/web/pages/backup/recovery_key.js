// The recovery keys: the list, and the dialogs that show, confirm, add, rotate and remove one.
import { h } from "../../components/dom.js";
import { keyedDialog, named, secret } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { secretDialog } from "../../components/secret_dialog.js";
import { stateMark } from "../../components/status.js";
import { send } from "../../http.js";
import { dateTime, t } from "../../i18n.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";

const PERMISSION = "recoverykey.change";

const typeKey = (action, key) =>
  keyedDialog(action, key, {}, { formOptions: { overrides: { recovery_key: secret("recovery-key", "key-file") } } });
const confirmKey = () => typeKey("ConfirmRecoveryKey", "key-confirm");
const addKey = () => typeKey("AddRecoveryKey", "key-add");
/** Ask whether to replace the current key. */
export const rotate = ({ confirm_first: waits }) =>
  keyedDialog("RotateRecoveryKey", "key-rotate", {}, { danger: true, text: t(`key-rotate.${waits ? "waits" : "say"}`) });
const setRotation = ({ confirm_first: current }) =>
  keyedDialog(
    "SetKeyRotation",
    "key-set",
    {},
    {
      formOptions: { overrides: { confirm_first: named("confirm-first", { default: current, isCurrent: true }) } },
      isReady: (values) => Object.keys(values).length > 0,
    },
  );
const remove = ({ id }) =>
  keyedDialog("RemoveRecoveryKey", "key-remove", { id }, { fixed: { id }, danger: true, name: id });

/** Without an ID it is the current key, which the cluster creates if it has none. */
async function show(id = "", next = null) {
  const answer = await send("POST", "/v1/backup-keys/show", { id }).catch((problem) => problem);
  if (answer instanceof Error) return showFailure(answer);
  if (document.querySelector("dialog[open]")) return; // a second click
  secretDialog(t("key-show.title", answer), t("key-show.say"), answer.key, next);
}

/** Show a key, and then ask for the copy of it. */
export const saveAndConfirmKey = (id) => show(id, [t("key-show.saved"), confirmKey]);

function keyLine(key) {
  const isUnconfirmed = (key.current || key.waiting) && !key.confirmed_at;
  const use = key.current ? "key.current" : key.waiting ? "key.waiting" : "key.older";
  return line(
    h("span", { class: "mono" }, key.id),
    [tag(t(use)), isUnconfirmed && stateMark("attention", t("key.unconfirmed"))],
    detail(
      t(`key.origin.${key.origin}`, { time: dateTime(key.created_at) }),
      key.confirmed_at && t("key.confirmed", { time: dateTime(key.confirmed_at) }),
      key.current && !key.confirm_first && t("key.at-once"),
    ),
    [
      changeButton(t("key-show"), "recoverykey.show", () => show(key.id), key.id),
      isUnconfirmed && changeButton(t("key-confirm"), PERMISSION, confirmKey),
      moreMenu(
        key.id,
        key.current
          ? [
              ["key-rotate", PERMISSION, () => rotate(key)],
              ["key-set", PERMISSION, () => setRotation(key)],
            ]
          : [["backups.remove", PERMISSION, () => remove(key), true]],
      ),
    ],
  );
}

const firstKeyLine = () =>
  line(
    t("key.none"),
    [],
    detail(t("key.none.say")),
    changeButton(t("key-create"), "recoverykey.show", () => show()),
  );

/** The section with the keys. */
export const recoveryKeys = () =>
  loadedList({
    path: "/v1/backup-keys",
    tables: ["backup_key", "backup_key_rule"],
    title: t("key.title"),
    lines: (keys) => [
      ...(keys.some((key) => key.current) ? [] : [firstKeyLine()]),
      ...keys.toSorted((a, b) => b.waiting - a.waiting || b.current - a.current).map(keyLine),
    ],
    button: () => changeButton(t("key-add"), PERMISSION, addKey),
    note: t("key.note"),
  });
