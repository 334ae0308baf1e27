// The buttons that start, shut down, reboot, pause and hibernate a VM.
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
  pause: ["pause", {}],
  resume: ["start", {}], // a start also wakes a guest that has suspended itself
  hibernate: ["hibernate", {}],
  discard: ["hibernate", { discard_memory: true }],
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
    [REQUESTS[name][1].force || name === "discard" ? "loses" : "text"]: t(`power.${name}.say`),
    submit: t(`power.${name}`),
    action: () => setPower(vm, name),
  });

/** The buttons that suit the state of the VM. */
export function powerButtons(vm) {
  if (!mayChange(vm)) return [];
  const asking = (name, iconName) => button([icon(iconName), `${t(`power.${name}`)}…`], () => ask(vm, name));
  const forced = (name) => ({ text: `${t(`power.${name}`)}…`, danger: true, action: () => ask(vm, name) });
  const gentle = (name) => ({ text: `${t(`power.${name}`)}…`, action: () => ask(vm, name) });
  const begin = vm.state === "paused" ? "resume" : "start";
  const start = () => setPower(vm, begin).catch(showProblem);
  const canStart = ["stopped", "paused", "hibernated", "failed"].includes(vm.state) && !vm.operation;
  const isRunning = vm.state === "running";
  const isOn = ["running", "starting", "stopping", "paused", "failed"].includes(vm.state);
  return [
    canStart && button([icon("start"), t(`power.${begin}`)], start, "primary"),
    isRunning && asking("reboot", "reboot"),
    isRunning && asking("shut-down", "power"),
    moreMenu(
      vm.name,
      [
        isRunning && gentle("pause"),
        (isRunning || vm.state === "paused") && gentle("hibernate"),
        vm.state === "hibernated" && forced("discard"),
        isRunning && forced("reset"),
        isOn && forced("power-off"),
      ],
      "",
    ),
  ];
}
