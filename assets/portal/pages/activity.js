// What has happened to the customer's VMs and users: running and failed operations, and events.
import { pagedList } from "../components/paged_list.js";
import { badge, card, linkButton, pageHead, row, rows, tabs } from "../components/parts.js";
import { time } from "../components/time.js";
import { get, serverText } from "../http.js";
import { t } from "../i18n.js";
import { live } from "../live.js";
import { operationError, operationTitle } from "../operations.js";
import { to } from "../router.js";

const RECENT_OPERATIONS = 20;

const actorText = ({ actor, actor_kind: kind }) => (kind === "tenant" ? actor : t(`actor.${kind}`));

function operationRow(operation) {
  const percent = operation.state === "running" && operation.progress !== null && t("percent", { n: operation.progress });
  const details = [operationError(operation), percent, time(operation.created_at), actorText(operation)];
  return row(operation.id, operationTitle(operation), details, badge(operation.state === "failed" ? "failed" : "working"));
}

const eventRow = (event) =>
  row(event.id, serverText(event.text_said, event.text), [time(event.at), actorText(event), event.kind !== "tenant.signed-in" && event.address]);

/** The activity of all VMs, or of the one with the ID `vm`. Returns {load(), draw(data), isBusy(data)}. */
export function activity(vm = "") {
  const list = pagedList("/v1/events");
  return {
    async load() {
      const [events, recent] = await Promise.all([list.load({ vm }), get("/v1/operations", { vm, limit: RECENT_OPERATIONS })]);
      return { events, operations: recent.items.filter((operation) => operation.state !== "done") };
    },
    draw: ({ events, operations }) => [
      operations.length > 0 && card({ title: t("activity.operations") }, rows(operations.map(operationRow))),
      card({ title: t("activity.events") }, rows(events.items.map(eventRow), t("activity.none")), list.moreButton(events)),
    ],
    isBusy: ({ operations }) => operations.some((operation) => operation.state === "running"),
  };
}

function accountActivity() {
  const list = pagedList("/v1/account-events");
  const draw = (events) =>
    card({ title: t("activity.account") }, rows(events.items.map(eventRow), t("activity.account.none")), list.moreButton(events));
  return live(list.load, draw);
}

export function activityPage(wanted) {
  const current = wanted === "account" ? wanted : "vms";
  const links = ["vms", "account"].map((name) => [to("activity", name), t(`activity.tab.${name}`)]);
  const { load, draw, isBusy } = activity();
  return [
    pageHead(t("place.activity"), linkButton(t("availability"), to("availability"))),
    tabs(t("place.activity"), links, to("activity", current)),
    current === "vms" ? live(load, draw, isBusy) : accountActivity(),
  ];
}
