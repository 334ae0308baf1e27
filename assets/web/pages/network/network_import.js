// Creates the networks that a file in YAML or JSON lists.
import { h } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm } from "../../components/forms/dialog.js";
import { labelled } from "../../components/forms/fields.js";
import { fileText } from "../../components/forms/file_text.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { reloadSoon } from "../../store.js";

await loadTexts("admin");

const PATH = "/v1/networks/import";
const EXAMPLE = "- name: public\n  bridge: br0\n  cidr: 203.0.113.0/24\n  gateway: 203.0.113.1";

export function importNetworks() {
  const text = h("textarea", {
    class: "input mono",
    name: "document",
    rows: 8,
    spellcheck: "false",
    placeholder: EXAMPLE,
  });
  const file = h("input", { class: "input file", type: "file", accept: ".yaml,.yml,.json", onchange: showFile });
  async function showFile() {
    if (file.files.length) text.value = await fileText(file.files[0]);
    text.dispatchEvent(new Event("input", { bubbles: true }));
  }
  confirm({
    title: t("net-import.title"),
    button: t("net-import.do"),
    body: [h("p", {}, t("net-import.say")), labelled(t("field.file"), file), labelled(t("net-import.list"), text)],
    equivalent: () => ({
      line: `girginosvm net create --file ${quote(file.files[0]?.name ?? "FILE")}`,
      method: "POST",
      path: PATH,
      body: { document: text.value },
    }),
    isReady: () => text.value.trim() !== "",
    async action() {
      await send("POST", PATH, { document: text.value });
      reloadSoon("networks", 0);
      toast(t("net-import.said"));
    },
  });
}
