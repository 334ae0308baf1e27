// The checklist on the overview: what protects the cluster now, and a button for each next step. The server judges.
import { quorumProblem, watchCluster } from "../../cluster_state.js";
import { h, shape } from "../../components/dom.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get } from "../../http.js";
import { findText, loadTexts, number, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { isAllowed, mayOpenForm } from "../../permissions.js";
import { to } from "../../router.js";
import { stream, watchStream } from "../../store.js";

await loadTexts("checklist");

const dialogs = lazyModule("pages/checklist/dialogs.js");
// A request reads all VMs. So the pause after it is at least this long, and ten times as long as the request.
const MIN_PAUSE_MS = 1000;
// A change of these tables shows at once. What else the lines depend on, such as VMs, is read again each minute.
const OWN_TABLES = new Set(
  `checklist_dismissal destination scan_result backup_policy center_backup backup_key backup_key_hold backup_key_rule
  restore_test restore_test_status cluster_restore rehearsal deletion_rules alert_channel alert_rule alert_silence member
  node_away module module_key ha_policy ha_vm replica_set replica_found user second_factor selftest_run strict_contracts
  default_quota safeguard safeguard_default destination_contact host_run ha_decision vm_recovered`.split(/\s+/),
);
// These count only while there is no VM.
const FIRST_STEP_TABLES = new Set(["image", "network", "network_problem", "vm"]);
const GREEN_KEY = "girginosvm.checklist-was-green";
const REFRESH_MS = 60_000;
const SHAPES = { ok: "ok", open: "attn", running: "work", "not-applicable": "stop", dismissed: "stop" };
const OPEN_STATES = ["open", "running", "unknown"];
const FIRST_STEPS = ["image", "network", "first-vm"];
// The page that has the details of each line, with the permission that it needs.
const PAGES = {
  image: ["images"],
  network: ["network"],
  "first-vm": ["machines"],
  backups: ["backups/status"],
  "center-backup": ["backups/center"],
  "recovery-key": ["backups/settings", "recoverykey.read"],
  "restore-test": ["backups"],
  alerts: ["alerts/channels", "channel.read"],
  failover: ["replicas"],
  "second-factor": ["settings/users", "user.read"],
  "acceptance-test": ["cluster/selftest", "selftest.read"],
  "deletion-delay": ["backups/settings"],
  "key-rotation": ["backups/settings", "recoverykey.read"],
  "strict-contracts": ["customers/portal"],
  "default-quota": ["customers"],
};
// The steps that are done on a page.
const PAGE_STEPS = {
  "add-image": ["images/new"],
  "add-network": ["network/new"],
  "create-vm": ["machines/new"],
  "show-backups": ["backups/status"],
  "confirm-restore": ["backups/restored", "restore.read"],
  "enable-rule": ["alerts/rules"],
  "end-silence": ["alerts/silences"],
  "add-node": ["cluster/install"],
  "show-modules": ["settings/modules"],
  "show-quorum": ["cluster"],
  "show-incident": ["incident", "diagnostics.read"],
  "show-protection": ["replicas"],
  "show-acceptance-test": ["cluster/selftest", "selftest.read"],
};
// The steps that are done in a dialog, with their permissions.
const DIALOG_STEPS = {
  "add-destination": "destination.change",
  "scan-destination": "vmbackup.scan",
  "test-destination": "destination.test",
  "create-policy": "backuppolicy.change",
  "run-policy": "backuppolicy.run",
  "confirm-key": "recoverykey.change",
  "confirm-new-key": "recoverykey.change",
  "rotate-key": "recoverykey.change",
  "test-restore": "vmbackup.verify",
  "add-channel": "channel.change",
  "test-channel": "channel.test",
  "protect-vms": "ha.prepare",
  "arm-failover": "ha.arm",
  "add-second-factor": "user.change",
  "run-acceptance-test": "selftest.run",
  "delay-deletions": "backupdeletion.change",
  "confirm-keys-first": "recoverykey.change",
  "make-contracts-strict": "portal.change",
  "set-default-quota": "portal.change",
  "switch-on-safeguard": "safeguard.change",
};

const isOpen = (line) => OPEN_STATES.includes(line.state);
const titleOf = (line) => findText(`checklist.line.${line.name}`) ?? line.name;
const addressOf = ([page, permission] = []) => page && isAllowed(permission) && to(...page.split("/"));

function sentenceOf({ code, values, says }) {
  const texts = Object.entries(values).map(([name, value]) => [name, typeof value === "number" ? number(value) : value]);
  return findText(`checklist.says.${code}`) ? t(`checklist.says.${code}`, Object.fromEntries(texts)) : says;
}

function dialogButton(text, permission, open, props) {
  const onclick = () =>
    dialogs
      .load()
      .then(open)
      .catch((problem) => toast(problem.message, "fault"));
  return writeButton(h("button", { type: "button", onclick, ...props }, text), permission);
}

function stepButton(line, isNext) {
  const { name, step, subject } = line;
  const props = { class: `btn compact step${isNext ? " primary" : ""}`, "data-key": `step-${name}` };
  const text = findText(`checklist.step.${step}`);
  if (step in DIALOG_STEPS) return dialogButton(text, DIALOG_STEPS[step], ({ STEPS }) => STEPS[step](subject), props);
  const href = addressOf(PAGE_STEPS[step]);
  return href && mayOpenForm(href) && h("a", { ...props, href }, text);
}

function dismissButton(line) {
  if (!line.dismissal && !isOpen(line)) return null;
  const verb = line.dismissal ? "restore" : "dismiss";
  const [text, title] = [t(`checklist.${verb}`), titleOf(line)];
  const props = { class: "btn compact quiet", "aria-label": `${text} ${title}`, "data-key": `dismiss-${line.name}` };
  return dialogButton(text, "checklist.change", (module) => module[verb](line.name, title), props);
}

function row(line, isNext) {
  const { name, state, dismissal } = line;
  const href = addressOf(line.step === "switch-on-safeguard" ? ["settings/safeguards"] : PAGES[name]);
  return h(
    "li",
    { class: "checklist-line", "data-line": name, "data-state": state },
    shape(SHAPES[state] ?? "unknown"),
    h(
      "div",
      {},
      h(
        "p",
        { class: "name" },
        h(href ? "a" : "b", { class: "strong", href: href || null }, titleOf(line)),
        h("span", { class: "muted" }, t(`checklist.state.${state}`)),
      ),
      h("p", { class: "secondary says" }, sentenceOf(line)),
      dismissal && h("p", { class: "muted" }, t("checklist.dismissed-by", dismissal), " · ", time(dismissal.at)),
    ),
    h("div", { class: "btns" }, state !== "dismissed" && stepButton(line, isNext), dismissButton(line)),
  );
}

/** Without a connection or a quorum, the last answer may no longer hold. */
const asKnownNow = (line) =>
  (stream.disconnectedAt > 0 || quorumProblem()) && line.state === "ok"
    ? { ...line, state: "unknown", code: stream.disconnectedAt > 0 ? "disconnected" : "cut-off", values: {} }
    : line;

/** Whether this browser has seen the checklist of a cluster with VMs without an open line. */
function hasBeenGreen(lines) {
  const isNew = lines.some((line) => FIRST_STEPS.includes(line.name));
  const isGreen = !isNew && !lines.some(isOpen);
  try {
    if (isGreen) localStorage.setItem(GREEN_KEY, "true");
    return !isNew && localStorage.getItem(GREEN_KEY) !== null;
  } catch {
    return isGreen; /* a private window stores nothing */
  }
}

/** The one line for the `folded` lines, which names those that are open. */
function summary(folded, hasOthers) {
  const [open, running, unknown] = OPEN_STATES.map((state) => folded.filter((line) => line.state === state));
  const named = (key, lines) => t(key, { n: number(lines.length), names: lines.map(titleOf).join(", ") });
  const dismissed = folded.filter((line) => line.state === "dismissed").length;
  const says = [
    open.length > 0 && named("checklist.open", open),
    running.length > 0 && named("checklist.running", running),
    unknown.length > 0 && named("checklist.unknown", unknown),
    !folded.some(isOpen) && t(hasOthers ? "checklist.rest" : "checklist.none-open", { n: number(folded.length) }),
    dismissed > 0 && t("checklist.dismissed", { n: number(dismissed) }),
  ];
  const kind = open.length ? "attn" : unknown.length ? "unknown" : running.length ? "work" : hasOthers ? "stop" : "ok";
  return h("summary", {}, shape(kind), h("b", { class: "strong" }, t("checklist.title")), " ", says.filter(Boolean).join(" "));
}

/**
 * The checklist's part of the overview's list: {rows, fold}. The open lines and the first steps are rows until the
 * checklist has been green. With `isBusy`, as during an outage or a run on the hosts, all lines are folded. With
 * `hasNextStep`, its first button is the blue one.
 */
function content(lines, fold, { isBusy, hasNextStep }) {
  const isFolded = hasBeenGreen(lines) || isBusy;
  const isShown = (line) => !isFolded && (isOpen(line) || FIRST_STEPS.includes(line.name));
  const [shown, folded] = [lines.filter(isShown), lines.filter((line) => !isShown(line))];
  const next = hasNextStep && lines.find((line) => line.state === "open" && line.step);
  const rows = (some) => some.map((line) => row(line, line === next));
  const ontoggle = ({ target }) => (fold.isOpen = target.open);
  const list = h("ul", { class: "checklist-lines" }, rows(folded.toSorted((a, b) => isOpen(b) - isOpen(a))));
  return {
    rows: rows(shown),
    fold: folded.length > 0 && h("details", { class: "checklist", open: fold.isOpen, ontoggle }, summary(folded, shown.length > 0), list),
  };
}

/**
 * Follow the checklist: {content(situation), openCount(), end()}. `openCount()` is null while the list is not known,
 * and `changed()` is called when it has changed.
 */
export function watchChecklist(changed) {
  const fold = { isOpen: false };
  let [answer, lines, drawn] = [null, null, ""];
  let [isBusy, isOutdated, hasEnded] = [false, false, false];

  function draw() {
    if (!answer || hasEnded) return;
    lines = answer.checklist?.map(asKnownNow) ?? null;
    const fingerprint = JSON.stringify(lines ?? answer.message);
    if (fingerprint !== drawn) changed();
    drawn = fingerprint;
  }
  const failure = () => h("p", { class: "checklist all-clear" }, shape("unknown"), t("checklist.failed", { why: answer.message }));
  async function load() {
    isOutdated = isBusy;
    if (isBusy || hasEnded) return;
    isBusy = true;
    const began = performance.now();
    const result = await get("/v1/checklist").catch((problem) => problem);
    if (!(result instanceof Error && answer && stream.disconnectedAt > 0)) answer = result;
    draw();
    await new Promise((done) => setTimeout(done, Math.max(MIN_PAUSE_MS, 10 * (performance.now() - began))));
    isBusy = false;
    if (isOutdated) load();
  }
  let hadQuorum = true;
  const concerns = (table) => OWN_TABLES.has(table) || (FIRST_STEP_TABLES.has(table) && lines?.[0]?.name === "image");
  const timer = setInterval(() => document.hidden || load(), REFRESH_MS);
  const stops = [
    () => clearInterval(timer),
    watchStream((type, change) => {
      draw();
      if (stream.live && (type === "connection" || change.tables.some(concerns))) load();
    }),
    watchCluster(() => {
      if (!hadQuorum && !quorumProblem()) load();
      hadQuorum = !quorumProblem();
      draw();
    }),
  ];
  load();
  return {
    content: (situation) => (lines ? content(lines, fold, situation) : { rows: [], fold: answer && failure() }),
    openCount: () => lines?.filter(isOpen).length ?? null,
    end() {
      hasEnded = true;
      stops.forEach((stop) => stop());
    },
  };
}
