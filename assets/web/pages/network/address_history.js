// Which VM had an address, and when.
import { h } from "../../components/dom.js";
import { labelled, textInput } from "../../components/forms/fields.js";
import { statusNote } from "../../components/status_note.js";
import { get } from "../../http.js";
import { dateTime, t } from "../../i18n.js";
import { currentPlace, setQuery, to } from "../../router.js";
import { networkSubpage } from "./network_tabs.js";

const MAX_PERIODS = 200;

function periodLine({ address, vm, vm_id: id, project, network, mac, external_id: externalId, since, until }) {
  const facts = [`${t("col.project")}: ${project}`, `${t("field.network")}: ${network}`, mac, externalId];
  return h(
    "li",
    {},
    h("span", { class: "num" }, address),
    until ? h("b", { class: "strong" }, vm) : h("a", { class: "strong link", href: to("machines", id) }, vm),
    h("span", { class: "muted" }, facts.filter(Boolean).join(" · ")),
    h("span", { class: "end" }, `${dateTime(since)} – ${until ? dateTime(until) : t("history.now")}`),
  );
}

const periods = ({ items, next }) => [
  items.length ? h("ul", { class: "lines" }, items.map(periodLine)) : h("p", { class: "muted" }, t("history.none")),
  next && h("p", { class: "muted pad" }, t("history.more", { n: MAX_PERIODS })),
];

/** A time as the value of a field for local times; empty if it is none. */
function localTime(text) {
  const date = new Date(text ?? "");
  return Number.isNaN(date.getTime()) ? "" : new Date(date - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** The page. Its address has the time in UTC, so that it means the same in another time zone. */
export function addressHistoryPage() {
  const { query } = currentPlace();
  let requestCount = 0;
  const address = textInput("address", { value: query.get("address") });
  const at = textInput("at", { type: "datetime-local", step: 1, max: "9999-12-31T23:59", value: localTime(query.get("at")) });
  const result = h("div", { role: "status" });

  async function lookUp(event) {
    event?.preventDefault();
    const request = (requestCount += 1);
    const values = { address: address.value.trim(), at: at.value && new Date(at.value).toISOString() };
    setQuery(values);
    const path = `/v1/leases/history?${new URLSearchParams({ ...values, limit: MAX_PERIODS })}`;
    const content = await get(path).then(periods, (problem) => [statusNote("fault", problem.message)]);
    if (request === requestCount) result.replaceChildren(...content);
  }

  const form = h(
    "form",
    { class: "rule-form address-history", onsubmit: lookUp },
    h("p", { class: "secondary" }, t("history.say")),
    h(
      "div",
      { class: "field-row" },
      labelled(t("col.address"), address),
      labelled(t("history.at", { zone: Intl.DateTimeFormat().resolvedOptions().timeZone }), at),
      h("button", { type: "submit", class: "btn primary" }, t("history.do")),
    ),
    result,
  );
  if (address.value || at.value) lookUp();
  return networkSubpage([t("place.network"), to("network")], t("history.title"), form);
}
