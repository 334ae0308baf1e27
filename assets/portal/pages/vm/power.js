// The buttons that start, shut down and reboot a VM.
import { icon } from "../../components/dom.js";
import { formDialog } from "../../components/form.js";
import { button, moreMenu } from "../../components/parts.js";
import { vmPath } from "../../http.js";
import { t } from "../../i18n.js";
import { change, showProblem } from "../../operations.js";
import { mayChange } from "../../permissions.js";

const REQUESTS = {
  start: ["start", {}],
  "shut-down": ["stop", {}],
  reboot: ["reboot", {}],
  "power-off": ["stop", { force: true }],
  reset: ["reboot", { force: true }],
};

/** Send the power action `name` of REQUESTS. Throws Problem. */
export function setPower(vm, name) {
  const [route, body] = REQUESTS[name];
  return change("POST", `${vmPath(vm.id)}/${route}`, body, t(`power.${name}.done`, vm));
}

/** A thumb hits a button by mistake, so whatever interrupts the VM asks first. */
const ask = (vm, name) =>
  formDialog({
    title: t(`power.${name}.title`, vm),
    [REQUESTS[name][1].force ? "loses" : "text"]: t(`power.${name}.say`),
    submit: t(`power.${name}`),
    action: () => setPower(vm, name),
  });

/** The buttons that suit the state of the VM. */
export function powerButtons(vm) {
  if (!mayChange(vm)) return [];
  const asking = (name, iconName) => button([icon(iconName), `${t(`power.${name}`)}…`], () => ask(vm, name));
  const forced = (name) => ({ text: `${t(`power.${name}`)}…`, danger: true, action: () => ask(vm, name) });
  const start = () => setPower(vm, "start").catch(showProblem);
  const isRunning = vm.state === "running";
  const isOn = ["running", "starting", "stopping", "paused", "failed"].includes(vm.state);
  return [
    ["stopped", "paused", "failed"].includes(vm.state) && !vm.operation && button([icon("start"), t("power.start")], start, "primary"),
    isRunning && asking("reboot", "reboot"),
    isRunning && asking("shut-down", "power"),
    moreMenu(vm.name, [isRunning && forced("reset"), isOn && forced("power-off")], ""),
  ];
}
