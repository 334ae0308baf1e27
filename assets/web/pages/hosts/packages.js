// The tab Hosts of the updates: the last run, what each host needs, and the packages that wait.
import { section } from "../../components/detail_panel.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { causeText, number, t } from "../../i18n.js";
import { updatesTab } from "../update/update_frame.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { hostsAnswer } from "./hosts_answer.js";
import { drawingPlace, nodeLink, someNames } from "./parts.js";
import { hostActions, upgradeHosts } from "./run_dialogs.js";
import { runProgress } from "./run_progress.js";

const STATES = { damaged: "failed", failed: "failed", checking: "working", current: "healthy" };

function hostMarks({ state, waiting, security, reboot_for: rebootFor, old_qemu: oldQemu }) {
  const hasOwnMark = !["waiting", "needs-reboot"].includes(state) && !(state === "current" && oldQemu.length);
  return [
    hasOwnMark && stateMark(STATES[state], t(`packages.is.${state}`)),
    security > 0 && stateMark("attention", t("packages.security.n", { n: number(security) })),
    waiting > security && tag(t("packages.other.n", { n: number(waiting - security) })),
    rebootFor.length > 0 && stateMark("attention", t("packages.reboot")),
    oldQemu.length > 0 && stateMark("attention", t("packages.old-qemu")),
  ];
}

function hostLine(host) {
  const otherKernel = (key, kernel) => kernel && kernel !== host.kernel && t(key, { kernel });
  const details = [
    host.problem && h("p", { class: host.state === "unknown" ? "muted" : "bad" }, causeText(host.problem)),
    host.state === "damaged" && h("p", {}, withDocumentation(t("packages.repair"), "operate/host-upgrades")),
    host.reboot_for.length > 0 && detail(t("packages.reboot.for", { names: someNames(host.reboot_for) })),
    host.old_qemu.length > 0 && detail(t("packages.old-qemu.vms", { names: someNames(host.old_qemu) })),
    detail(
      host.kernel && t("packages.kernel", host),
      otherKernel("packages.kernel.newest", host.newest_kernel),
      otherKernel("packages.kernel.default", host.default_kernel),
      host.checked_at && [t("packages.checked"), " ", time(host.checked_at)],
    ),
  ];
  return line(nodeLink(host.node), hostMarks(host), details, moreMenu(host.node, hostActions(host.node)));
}

function hostsSection({ hosts, daily }) {
  const check = () => send("POST", "/v1/packages/check").catch(showFailure);
  const key = daily ? "daily-off" : "daily-on";
  const switchDaily = () => keyedDialog("SetPackageCheck", key, {}, { fixed: { daily: !daily } });
  const buttons = h(
    "div",
    { class: "btns" },
    changeButton(t("packages.check"), "packages.check", check),
    writeButton(smallButton(t("host-upgrade"), () => upgradeHosts(), { class: "btn compact primary" }), "host.manage"),
  );
  const dailyLine = h(
    "li",
    {},
    h("p", { class: "grow muted" }, t(daily ? "packages.daily" : "packages.not-daily")),
    changeButton(t(key), "packages.check", switchDaily),
  );
  return section(t("packages.hosts"), [...hosts.map(hostLine), dailyLine], "", buttons);
}

function packagesSection({ hosts, packages }) {
  const packageLine = ({ name, arch, installed, version, security, held, nodes }) =>
    h(
      "li",
      { class: "package" },
      h("span", {}, h("b", { class: "strong" }, name), h("span", { class: "muted" }, `.${arch}`, held && ` · ${t("packages.held")}`)),
      h("span", {}, security && stateMark("attention", t("packages.security"))),
      h("span", { class: "mono secondary" }, installed ? `${installed} → ${version}` : t("packages.new", { version })),
      h("span", { class: "muted" }, nodes.length === hosts.length ? t("net.all-nodes") : someNames(nodes)),
    );
  const unknown = hosts.filter((host) => host.waiting === null).map((host) => host.node);
  const gap = unknown.length > 0 && h("li", { class: "muted" }, t("packages.unknown", { names: someNames(unknown) }));
  return section(t("packages.waiting"), [gap, ...packages.map(packageLine)].filter(Boolean), t("packages.none"));
}

/** The page. */
export const hostPackagesPage = () =>
  updatesTab("hosts", () => {
    const { element, draw, fail } = drawingPlace("sections loaded-list host-lists");
    const { load, end } = hostsAnswer({
      path: "/v1/packages",
      tables: ["package_check", "host_packages"],
      show: (answer) => draw([hostsSection(answer), packagesSection(answer)]),
      fail,
      isChanging: ({ hosts }) => hosts.some((host) => host.state === "checking"),
    });
    return [runProgress(["upgrade", "reboot", "poweroff"], load), { element, end }];
  });
