// The traffic of a VM, and the dialog for the monthly volume of a plan.
import { capacity, capacityBar } from "../../components/capacity.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { liveAnswer } from "../../components/live_answer.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { get, send } from "../../http.js";
import { bytes, loadTexts, number, t } from "../../i18n.js";
import { figures, periodName } from "./figures.js";

await loadTexts("usage");

function periods(title, rows) {
  const cells = (row) => [periodName(row.period), bytes(row.received_bytes), bytes(row.sent_bytes)];
  const titles = [t("traffic.period"), t("usage.col.received"), t("usage.col.sent")];
  return h("section", {}, h("h4", {}, title), figures(title, titles, rows.toReversed().map(cells)));
}

function volumeBar({ month, counted_bytes: counted, volume_bytes: volume, volume_from: from, volume_renews: renews }) {
  const name = from.endsWith("-01") ? periodName(month) : t("traffic.since", { day: periodName(from) });
  const text = t("traffic.included", { day: periodName(renews) });
  return capacity(name, bytes(counted), bytes(volume), capacityBar(counted, volume, 1, name), text);
}

/** Show the traffic of a VM in `element`, and keep it current. Returns {end()}. */
export function showTraffic(element, id) {
  const error = errorBox();
  function show(traffic) {
    const speed = traffic.throttled_mbit_s;
    const until = traffic.volume_renews ? t("traffic.throttled.say", { day: periodName(traffic.volume_renews) }) : "";
    const parts = [
      speed > 0 && statusNote("attn", t("traffic.throttled", { n: number(speed) }), until),
      traffic.volume_bytes !== null && volumeBar(traffic),
      traffic.months.length > 0 && periods(t("traffic.months"), traffic.months),
      traffic.days.length > 0 && periods(t("traffic.days"), traffic.days),
      h("p", { class: "muted" }, !traffic.months.length && `${t("traffic.none")} `, t("traffic.say")),
    ];
    element.replaceChildren(...parts.filter(Boolean));
  }
  function fail(problem) {
    element.replaceChildren(error.box);
    error.show(problem);
  }
  return liveAnswer(`/v1/vms/${encodeURIComponent(id)}/traffic`, ["traffic", "traffic_volume", "vm_option", "vm_extra"], show, fail);
}

/** Open the dialog for the volume of a plan. */
export async function changeVolume({ name }) {
  const [volume] = (await get(`/v1/traffic-volumes?${new URLSearchParams({ filter: `plan=${name}` })}`)).items;
  const remove = (event) =>
    send("DELETE", `/v1/plans/${encodeURIComponent(name)}/traffic`).then(
      () => {
        event.target.closest("dialog").close();
        toast(t("traffic.volume.removed", { name }));
      },
      (problem) => toast(problem.message, "fault"),
    );
  const removeButton = h("button", { type: "button", class: "btn compact", onclick: remove }, t("traffic.volume.remove"));
  const choices = ["sent", "both"].map((value) => [value, t(`traffic.counts.${value}`)]);
  await keyedDialog(
    "SetTrafficVolume",
    "traffic.volume",
    { name },
    {
      fixed: { plan: name },
      text: [t("traffic.volume.say"), volume && [" ", removeButton]],
      formOptions: {
        preset: volume ? { ...volume, volume_gb: volume.volume_bytes / 2 ** 30 } : {},
        overrides: {
          volume_gb: named("traffic-volume"),
          counts: named("traffic-counts", { choices }),
          throttled_mbit_s: named("traffic-speed"),
          period: named("traffic-period", { choices: ["month", "order"].map((value) => [value, t(`traffic.period.${value}`)]) }),
        },
      },
      done: () => toast(t("traffic.volume.said", { name })),
    },
  );
}
