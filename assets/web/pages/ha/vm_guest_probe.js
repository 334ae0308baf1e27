// Whether a VM is reset when its guest hangs: its probe, its watchdog device, and the screen before the last reset.
import { fact } from "../../components/detail_panel.js";
import { h, shape } from "../../components/dom.js";
import { confirm, dialog } from "../../components/forms/dialog.js";
import { checkbox, labelled, selectInput, smallButton, textInput } from "../../components/forms/fields.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { number, t, timeOfDay } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { reloadSoon, rowsOf } from "../../store.js";
import { path } from "../vm/vm_actions.js";
import { changeFailover } from "./failover_actions.js";

const SHAPES = { answering: "ok", waiting: "work", unanswered: "attn", "storage-wait": "attn", hung: "fault", resting: "stop" };
const NO_PROBE = { probe: "off", state: "off", watchdog: false };

/** The probe of a VM, and its watchdog. */
export const probeOf = (vm) => rowsOf("probes").get(vm.id) ?? NO_PROBE;

function changeProbe(vm) {
  const before = probeOf(vm);
  const [kind, port = "22"] = before.probe.split(":");
  const kindInput = selectInput("kind", ["off", "tcp", "agent"], (name) => t(`hung.kind.${name}`), { value: kind });
  const portInput = textInput("port", { type: "number", value: port, min: 1, max: 65535, required: true });
  const portField = labelled(t("hung.port"), portInput);
  const showPort = (chosen) => (portField.hidden = chosen !== "tcp");
  showPort(kind);
  kindInput.addEventListener("input", (event) => showPort(event.target.value));
  const bodyOf = (form) => ({
    probe: form.get("kind") === "tcp" ? `tcp:${Number(form.get("port"))}` : form.get("kind"),
    watchdog: form.has("watchdog"),
  });
  confirm({
    title: t("hung.change.title", { name: vm.name }),
    body: [
      h("p", {}, t("hung.change.say")),
      labelled(t("hung.probe"), kindInput),
      portField,
      checkbox(t("hung.watchdog.add"), { name: "watchdog", checked: before.watchdog }),
    ],
    button: t("hung.change.do"),
    equivalent(form) {
      const body = bodyOf(form);
      const line = `girginosvm ha set ${vm.name} --probe ${body.probe} --${body.watchdog ? "" : "no-"}watchdog`;
      return { line, method: "POST", path: path(vm, "ha/priority"), body };
    },
    async action(form) {
      if (!portField.hidden && !portInput.validity.valid) throw new Error(t("hung.port.range"));
      await send("POST", path(vm, "ha/priority"), bodyOf(form));
      reloadSoon("probes", 0);
      toast(t("hung.change.done", { name: vm.name }), "ok");
    },
  });
}

async function showScreenshot(vm) {
  const title = t("hung.screen.title", { name: vm.name });
  const content = await get(path(vm, "ha/screenshot")).then(
    ({ png }) => h("img", { class: "screenshot", src: `data:image/png;base64,${png}`, alt: title }),
    (problem) => h("p", { role: "alert" }, problem.message),
  );
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const box = dialog(title, content, [close], { wide: "large" });
}

/** The section about a VM; null for an unmanaged one. */
export function guestProbeSection(vm) {
  if (vm.ours === false) return null;
  const { probe, state, watchdog, resets, reset_at: resetAt, held_until: heldUntil } = probeOf(vm);
  const kind = SHAPES[state] ?? "unknown";
  const text = t(`hung.state.${state}`);
  const buttons = [
    heldUntil && writeButton(smallButton(t("ha.unflap"), () => changeFailover(vm, "unflap")), "ha.change"),
    writeButton(smallButton(t("hung.change"), () => changeProbe(vm)), "ha.change"),
    resetAt && isAllowed("vm.console") && smallButton(t("hung.screen"), () => showScreenshot(vm)),
  ].filter(Boolean);
  return h(
    "section",
    { class: "section guest-probe" },
    h("div", { class: "section-head" }, h("h3", {}, t("hung.title"))),
    state === "off"
      ? h("p", { class: "secondary" }, text)
      : h("div", { class: `status-note ${["attn", "fault"].includes(kind) ? kind : ""}` }, shape(kind), h("p", {}, text)),
    (probe !== "off" || watchdog) &&
      h(
        "dl",
        { class: "facts" },
        fact(t("hung.probe"), probe !== "off" && h("span", { class: "mono" }, probe)),
        fact(t("hung.watchdog"), watchdog && "i6300esb"),
        fact(t("hung.resets"), resets > 0 && t("failover.last-hour", { n: number(resets) })),
        fact(t("hung.reset-at"), resetAt && time(resetAt)),
        fact(t("failover.held-until"), heldUntil && timeOfDay(Date.parse(heldUntil))),
      ),
    buttons.length > 0 && h("div", { class: "btns" }, buttons),
  );
}
