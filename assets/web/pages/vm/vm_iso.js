// The CD drive of a VM, above its console: inserts and ejects an ISO image, and boots from it.
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h, icon } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { operationToast } from "../../components/operation_toast.js";
import { toast } from "../../components/toast.js";
import { fetchAll, send } from "../../http.js";
import { errorText, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { reloadSoon, rowsOf, watch } from "../../store.js";
import { path, sendAction } from "./vm_actions.js";
import { changeButton, showFailure, vmDialog } from "./vm_dialog.js";

const isOn = (vm) => ["running", "paused", "stopping"].includes(vm.state);

async function insert(vm) {
  const images = (await fetchAll("/v1/images")).filter((image) => image.iso && image.state === "ready");
  if (!images.length)
    return toast(
      [`${t("drive.no-images")} `, isAllowed("image.create") && h("a", { class: "link", href: to("images", "upload") }, t("drive.upload"))],
      "attn",
    );
  const choices = images
    .map(({ name }) => name)
    .sort()
    .map((name) => [name, name]);
  await vmDialog(vm, "ChangeVm", "drive-insert", {
    formOptions: { only: ["iso"], overrides: { iso: { choices } } },
    done: (answer, { iso }) =>
      report(answer, t(answer.restart_needed ? "drive.inserted.later" : "drive.inserted", { iso })),
  });
}

const report = (answer, text) =>
  answer.operation ? operationToast(answer.operation, t("drive.changing"), text) : toast(text);

const eject = (vm, iso) =>
  send("POST", path(vm, "settings"), { iso: "" }).then(
    (answer) => report(answer, t("drive.ejected", { iso })),
    showFailure,
  );

/** Resolves when an operation is done, and rejects with its problem if it fails. */
const operationEnd = (id) =>
  new Promise((resolve, reject) => {
    const stop = watch("operations", check);
    function check() {
      const { state = "running", problem } = rowsOf("operations").get(id) ?? {};
      if (state === "running") return;
      stop();
      if (state === "done") resolve();
      else reject(new Error(errorText(problem)));
    }
    reloadSoon("operations", 0);
    check();
  });

/** A guest that needs an installer or a rescue system often cannot shut down, so it is reset. */
function bootFrom(vm, iso, boot) {
  const [verb, body, flag] = isOn(vm) ? ["reboot", { force: true }, " --force"] : ["start", {}, ""];
  const { box } = confirm({
    title: t("drive-boot.title", { name: vm.name, iso }),
    body: [h("p", {}, t(isOn(vm) ? "drive-boot.say.on" : "drive-boot.say.off", { name: vm.name }))],
    button: t(isOn(vm) ? "reset.do" : "drive-boot.start", { name: vm.name }),
    equivalent: {
      line: `girginosvm vm set ${vm.name} --boot iso\ngirginosvm vm ${verb} ${vm.name}${flag}`,
      method: "POST",
      path: `${path(vm, "settings")}\n\n{"boot":"iso"}\n\nPOST ${path(vm, verb)}`,
      body,
    },
    async action() {
      // The boot order is stored only when the node has applied it.
      const { operation } = boot === "iso" ? {} : await send("POST", path(vm, "settings"), { boot: "iso" });
      if (operation) await operationEnd(operation);
      // A user who has cancelled meanwhile expects no reset.
      if (box.open) await sendAction(vm, verb, body, isOn(vm) ? "said.reset" : "said.start");
    },
  });
}

function contents(vm, { iso, boot, restart_changes: waiting = [] }) {
  const note = iso && (waiting.includes("iso") ? t("restart.from-next") : boot === "iso" && t("iso.boots"));
  const button = (key, run) => changeButton(t(key), "vm.change", run);
  return [
    icon("images"),
    h("p", {}, `${t("drive")}: `, iso ? h("b", { class: "strong" }, iso) : t("drive.empty"), note && ` · ${note}`),
    h(
      "div",
      { class: "btns" },
      button("drive-insert", () => insert(vm).catch(showFailure)),
      iso && [button("drive-boot", () => bootFrom(vm, iso, boot)), button("drive-eject", () => eject(vm, iso))],
    ),
  ];
}

/** Returns {element, update(vm, details)}. The drives of an adopted VM are not managed. */
export function driveBar() {
  const element = h("div", { class: "vm-drive", role: "group", "aria-label": t("drive") });
  return {
    element,
    update(vm, details) {
      element.hidden = Boolean(vm.adopted);
      if (details) replaceKeepingFocus(element, contents(vm, details));
    },
  };
}
