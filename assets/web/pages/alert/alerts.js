// The alerts that last and those that have ended, and what users do with one.
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { liveAnswer } from "../../components/live_answer.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { dateTime, duration, number, t } from "../../i18n.js";
import { isAllowed, seesCluster } from "../../permissions.js";
import { currentPlace, to } from "../../router.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { alertPage, severityMark, severityText } from "./alert_frame.js";
import { silenceAlert } from "./silences.js";

const MAX_ACTIVE = 200;
const MAX_ENDED = 20;
const TABLES = ["alert", "alert_silence"];
const PACKAGE_RULES = /^(packages?-.*|security-updates|reboot-needed|qemu-outdated)$/;
const CLUSTER_PAGES = { center: ["backups", "center"], restore: ["backups", "restored"], failover: ["replicas"] };

/** The address of the page that shows what an alert is about. */
function addressOf({ resource, object, node, rule }) {
  if (resource === "vm") return to("machines", object, ...(/backup|verify|restore/.test(rule) ? ["backups"] : []));
  if (resource === "pool") return to("storage", object.split("/").pop());
  if (resource === "disk") return to("storage", "health", node || object.split("/")[0]);
  if (resource === "customer") return to("customers", object);
  if (resource === "project") return to("projects", object);
  if (resource === "placement-rule") return to("placement");
  if (resource === "rack") return to("racks", object);
  if (resource === "backup-policy") return to("backups", "policies");
  if (resource === "destination" && object.includes("/")) return to("backups", "settings");
  if (resource === "update") return to("updates");
  if (resource === "host_run" || PACKAGE_RULES.test(rule)) return to("updates", "hosts");
  if (resource === "channel") return to("alerts", "channels");
  if (resource === "destination") return to("backups", "destinations");
  if (object === "recovery-key") return to("backups", "settings");
  // A witness has no page of its own.
  if (resource === "node" && node) return to("nodes", node);
  return to(...(CLUSTER_PAGES[object] ?? ["cluster"]));
}

const objectLink = (alert) => h("a", { class: "link", href: addressOf(alert) }, alert.object_name);
const onNode = ({ node, object_name: name }) => node && node !== name && t("alert.on", { node });

function acknowledgeButton(alert, label) {
  const undo = Boolean(alert.acknowledged_by);
  const text = t(undo ? "alert.unacknowledge" : "alert.acknowledge");
  const acknowledge = () => send("POST", `/v1/alerts/${alert.id}/ack`, { undo }).catch(showFailure);
  const button = smallButton(text, acknowledge, { "aria-label": `${text} ${label}`, "data-key": alert.id });
  return writeButton(button, "alert.acknowledge");
}

function activeLine(alert) {
  const label = `${alert.rule}, ${alert.object_name}`;
  return line(
    objectLink(alert),
    [
      severityMark(alert.severity),
      tag(alert.rule),
      alert.state === "recovering" && stateMark("working", t("alert.recovering")),
    ],
    [
      serverText(alert.said, alert.text),
      serverText(alert.advice_said, alert.advice, "advice"),
      detail(
        [t("alert.began"), " ", time(alert.since)],
        onNode(alert),
        alert.customer && t("vm.of-customer", { name: alert.customer }),
        alert.repeats > 0 && t("alert.repeats", { n: number(alert.repeats) }),
        alert.acknowledged_by && [
          t("alert.acknowledged", { name: alert.acknowledged_by }),
          " ",
          time(alert.acknowledged_at),
        ],
        alert.silenced_until && t("alert.silenced", { time: dateTime(alert.silenced_until) }),
      ),
    ],
    [
      acknowledgeButton(alert, label),
      !alert.silenced_until && changeButton(t("silence"), "alert.silence", () => silenceAlert(alert), label),
    ],
  );
}

const lastedS = (alert) => (Date.parse(alert.cleared_at ?? alert.ended_at) - Date.parse(alert.since)) / 1000;

const endedLine = (alert) =>
  line(objectLink(alert), tag(alert.rule), [
    serverText(alert.said, alert.text, "secondary"),
    detail(
      [t("alert.ended"), " ", time(alert.ended_at)],
      t("alert.lasted", { time: duration(lastedS(alert)) }),
      severityText(alert.severity),
      onNode(alert),
    ),
  ]);

const withRest = (lines, hasMore, command) =>
  hasMore ? [...lines, h("li", { class: "muted" }, t("alerts.more"), h("code", {}, command))] : lines;

/** Tells administrators if alerts reach nobody. */
function channelWarning() {
  const element = h("div", { class: "page-notes" });
  if (!isAllowed("channel.read")) return { element };
  function show({ items }) {
    const failing = items.filter((channel) => channel.state === "failing").map((channel) => channel.name);
    const link = h("a", { class: "link", href: to("alerts", "channels") }, t("alerts.tab.channels"));
    const text = items.every((channel) => channel.kind === "heartbeat")
      ? t("alerts.no-channel")
      : failing.length > 0 && t("alerts.failing-channels", { names: failing.join(", ") });
    element.replaceChildren(...(text ? [statusNote("attn", text, link)] : []));
  }
  return { element, end: liveAnswer("/v1/alert-channels?limit=1000", ["alert_channel"], show, () => {}).end };
}

/** The page. `?rule=` in its address leaves out the alerts of other rules. */
export function alertsPage() {
  const rule = currentPlace().query.get("rule");
  const ofRule = rule ? [`rule=${rule}`] : [];
  const path = (query, ...filters) =>
    `/v1/alerts?${new URLSearchParams({ ...query, ...(filters.length ? { filter: filters.join() } : {}) })}`;
  const byUrgency = (a, b) => a.severity.localeCompare(b.severity) || b.started_at.localeCompare(a.started_at);
  return alertPage("", () => [
    channelWarning(),
    loadedList({
      path: path({ sort: "severity", limit: MAX_ACTIVE }, ...ofRule),
      tables: TABLES,
      title: rule ? t("alerts.of-rule", { rule }) : t("alerts.active"),
      lines: (alerts, hasMore) =>
        withRest(alerts.toSorted(byUrgency).map(activeLine), hasMore, "girginosvm alert list"),
      emptyText: t(seesCluster() ? "alerts.none" : "alerts.none.own"),
      button: () => rule && h("a", { class: "btn compact", href: to("alerts") }, t("filter.clear")),
    }),
    loadedList({
      path: path({ all: true, sort: "-ended_at", limit: MAX_ENDED }, "state=ended", ...ofRule),
      tables: TABLES,
      title: t("alerts.ended"),
      lines: (alerts, hasMore) => withRest(alerts.map(endedLine), hasMore, "girginosvm alert list --all"),
      emptyText: t("alerts.none-ended"),
    }),
  ]);
}
