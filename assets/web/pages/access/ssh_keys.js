// The tab SSH keys of the settings: the user's own saved keys.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { confirm } from "../../components/forms/dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { time } from "../../components/time.js";
import { send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { rowButton, settingsTab } from "../settings_frame.js";
import { showFailure } from "../vm/vm_dialog.js";

await loadTexts("login");

const PATH = "/v1/ssh-keys";
const NAME = { "x-form": { hint: "key-name" } };

const addKey = () =>
  actionDialog({
    action: "AddSavedKey",
    fixed: {},
    title: t("saved-keys.add.title"),
    button: t("saved-keys.add.do"),
    formOptions: { overrides: { name: NAME } },
    done() {},
  }).catch(showFailure);

const renameKey = (key) =>
  actionDialog({
    action: "RenameSavedKey",
    fixed: { key: key.id },
    title: t("saved-keys.rename.title", key),
    button: t("saved-keys.rename.do"),
    formOptions: { overrides: { name: NAME }, preset: { name: key.name } },
    done() {},
  }).catch(showFailure);

function deleteKey(key) {
  const path = `${PATH}/${key.id}`;
  confirm({
    title: t("saved-keys.delete.title", key),
    danger: true,
    button: t("saved-keys.delete.do", key),
    equivalent: { line: `girginosvm user ssh-key delete ${key.id}`, method: "DELETE", path },
    body: [h("p", {}, t("saved-keys.delete.say"))],
    action: () => send("DELETE", path),
  });
}

const keyLine = (key) =>
  line(key.name, [], detail(h("span", { class: "mono" }, key.fingerprint), time(key.created_at)), [
    isAllowed("sshkey.change") && rowButton(t("saved-keys.rename"), () => renameKey(key)),
    isAllowed("sshkey.change") && rowButton(t("delete"), () => deleteKey(key)),
  ]);

const keyList = () =>
  loadedList({
    path: PATH,
    tables: ["ssh_key"],
    title: t("saved-keys.title"),
    lines: (keys) => keys.map(keyLine),
    emptyText: t("saved-keys.none"),
    button: () => isAllowed("sshkey.change") && rowButton(t("saved-keys.add"), addKey),
    note: t("saved-keys.say"),
  });

/** The page. */
export const sshKeysPage = () => settingsTab("ssh-keys", () => [keyList()]);
