// Modules: their states, and the dialogs that switch them and install licences.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { fileText } from "../../components/forms/file_text.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { dateTime, loadErrorTexts, loadTexts, number, t, translateMessage } from "../../i18n.js";
import { settingsTab } from "../settings_frame.js";
import { moduleChanges } from "./module_changes.js";

await Promise.all([loadTexts("offers"), loadErrorTexts()]);

const MARKS = { free: "active", licensed: "active", grace: "attention", unlicensed: "failed", disabled: "disabled" };

/** Open a dialog that sends the text of a file to `path`. `command`: the same on the command line. */
function fileDialog(key, words, path, command) {
  const input = h("input", { class: "input file", type: "file", name: "file", required: true });
  confirm({
    title: t(`${key}.title`, words),
    button: t(`${key}.do`),
    equivalent: (form) => ({
      line: `girginosvm ${command} --file ${form.get("file")?.name || "FILE"}`,
      method: "POST",
      path,
      body: { document: "…" },
    }),
    body: [h("p", {}, t(`${key}.say`)), h("label", { class: "field" }, h("span", {}, t("module.file")), input)],
    async action(form) {
      await send("POST", path, { document: await fileText(form.get("file")) });
      toast(t(`${key}.said`, words));
    },
  });
}

function moduleLine(module) {
  const { name, expires, enabled } = module;
  const dialog = (action, key, fixed = {}) =>
    keyedDialog(action, key, module, { fixed: { module: name, ...fixed }, formOptions: { only: [] } });
  const install = () => fileDialog("licence-set", module, `/v1/modules/${name}/license`, `cluster module set --license ${name}`);
  const lapse = enabled && module.problem && (translateMessage(module.problem_said) ?? module.problem);
  return line(
    name,
    [stateMark(MARKS[module.state], t(`module.state.${module.state}`))],
    [
      detail(t(`module.about.${name}`)),
      expires &&
        detail(
          module.licensee,
          t("module.until", { day: expires }),
          module.nodes > 0 && t("module.nodes", { n: number(module.nodes) }),
        ),
      lapse && detail(lapse, module.state === "grace" && t("module.grace", { time: dateTime(module.grace_ends_at) })),
    ],
    moreMenu(name, [
      enabled
        ? ["module-disable", "module.change", () => dialog("DisableModule", "module-disable")]
        : ["module-enable", "module.change", () => dialog("EnableModule", "module-enable")],
      ["licence-set", "module.change", install],
      expires && ["licence-rm", "module.change", () => dialog("SetLicence", "licence-rm", { remove: true }), true],
    ]),
  );
}

/** The page. */
export function modulesPage() {
  const list = loadedList({
    path: "/v1/modules",
    tables: ["module", "module_key", "member"],
    title: t("module.all"),
    lines: (modules) => modules.map(moduleLine),
    button: () =>
      moreMenu(t("module.key"), [
        ["vendor-key-set", "module.change", () => fileDialog("vendor-key-set", {}, "/v1/modules/key", "cluster module key set")],
        ["key-rm", "module.change", () => keyedDialog("RemoveVendorKey", "key-rm", {}), true],
      ]),
    note: t("module.note"),
  });
  return settingsTab("modules", () => [list, moduleChanges()]);
}
