// How far operations are. The figures change without any row in the database, so they are requested while there are
// running operations and the page is visible, and written into all bars that are shown.
import { get } from "../http.js";
import { bytes, duration, number, t, translateMessage } from "../i18n.js";
import { rowsOf } from "../store.js";
import { h, svg } from "./dom.js";

const POLL_INTERVAL_MS = 2000;
const MAX_OPERATIONS = 1000;

/** A bar with the percentage beside it. */
export const progressBar = (percent) => [
  svg(
    "svg",
    { class: "meter", "aria-hidden": "true" },
    svg("rect", { class: "track", width: "100%", height: 4 }),
    svg("rect", { class: "done", width: `${percent}%`, height: 4 }),
  ),
  h("span", { class: "percent" }, t("percent", { n: number(percent) })),
];

/** The bar of a running operation, which stays current by itself. It is empty while the progress is unknown. */
export const operationProgress = ({ id, progress }) =>
  h(
    "span",
    { class: "progress", "data-operation": id, "data-progress": String(progress) },
    progress === null ? null : progressBar(progress),
  );

function transferText(transfer) {
  if (!transfer) return "";
  if (transfer.retrying) {
    const { detail, detail_said: message } = transfer.retrying;
    return t("transfer.retrying", { error: translateMessage(message) ?? detail });
  }
  const { done_bytes: done, total_bytes: total, rate_bytes_s: rate, remaining_s: remaining } = transfer;
  const parts = [t("transfer.done", { done: done ? bytes(done) : "0", total: bytes(total) })];
  if (rate !== null) parts.push(`${number(rate / 2 ** 20, 1)} MiB/s`);
  if (remaining !== null) parts.push(t("transfer.left", { time: duration(remaining) }));
  return parts.join(" · ");
}

/** The amount, the rate and the time left of a running operation that transfers data. They stay current, too. */
export const operationTransfer = ({ id, transfer }) =>
  h("span", { class: "transfer", "data-transfer": id }, transferText(transfer));

const running = () => [...rowsOf("operations").values()].filter((operation) => operation.state === "running");

async function refresh() {
  const fields = "id,progress,transfer";
  const query = new URLSearchParams({ filter: "state=running", fields, limit: String(MAX_OPERATIONS) });
  const { items } = await get(`/v1/operations?${query}`);
  const rows = rowsOf("operations");
  for (const { id, progress, transfer } of items) {
    const row = rows.get(id);
    if (row?.state !== "running") continue;
    if (row.progress !== progress || row.transfer || transfer) rows.set(id, { ...row, progress, transfer });
    for (const element of document.querySelectorAll(`[data-transfer="${CSS.escape(id)}"]`))
      element.textContent = transferText(transfer);
    // A bar may be older than its row, which also changes when the list is loaded again.
    for (const element of document.querySelectorAll(`[data-operation="${CSS.escape(id)}"]`)) {
      if (element.dataset.progress === String(progress)) continue;
      element.dataset.progress = String(progress);
      element.replaceChildren(...(progress === null ? [] : progressBar(progress)));
    }
  }
}

/** Keep the progress of all operations current. Returns a function that stops it. */
export function updateProgress() {
  let isLoading = false;
  const clock = setInterval(async () => {
    if (isLoading || document.hidden || !running().length) return;
    isLoading = true;
    await refresh().catch(() => {}); // the status banner shows a lost connection
    isLoading = false;
  }, POLL_INTERVAL_MS);
  return () => clearInterval(clock);
}
