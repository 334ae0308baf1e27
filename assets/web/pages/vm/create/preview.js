// Requests where a new VM would be placed, and what it would get.
import { memoryLimit } from "../../../components/capacity.js";
import { h } from "../../../components/dom.js";
import { get } from "../../../http.js";
import { number, t, translate } from "../../../i18n.js";
import { rowsOf } from "../../../store.js";

const PLACEMENT_FIELDS = [
  "image",
  "plan",
  "memory_mb",
  "disk_gb",
  "pool",
  "firmware",
  "secure_boot",
  "tpm",
  "cpu_model",
  "network",
  "firewall",
  "protect",
  "project",
  "node",
  "tags",
  "anti_affinity",
  "anti_affinity_soft",
];
const TYPING_PAUSE_MS = 250;

let last = null;

/** The last answer for the open form, or null. */
export const lastPreview = () => last;

/**
 * Request where a VM with the form's values would be placed, after a pause in typing. `onAnswer(answer)` gets null if
 * the values are invalid. Returns {ask(values), again(), end()}.
 */
export function previewPlacement(onAnswer) {
  let timer = 0;
  let control = null;
  let lastQuery = "";
  const show = (answer) => onAnswer((last = answer));
  return {
    ask(values) {
      const query = new URLSearchParams(
        Object.entries(values).filter(
          ([name, value]) => PLACEMENT_FIELDS.includes(name) && ![null, ""].includes(value),
        ),
      ).toString();
      if (query === lastQuery) return;
      lastQuery = query;
      clearTimeout(timer);
      control?.abort();
      control = new AbortController();
      const { signal } = control;
      timer = setTimeout(
        () =>
          get(`/v1/placement?${query}`, signal).then(
            (answer) => signal.aborted || show(answer), // `get` may have waited for translations
            (problem) => problem.name !== "AbortError" && show(null),
          ),
        TYPING_PAUSE_MS,
      );
    },
    again() {
      lastQuery = "";
    },
    end() {
      clearTimeout(timer);
      control?.abort();
      last = null;
    },
  };
}

/** The answer as a text: the node, and how many are possible; or why there is none. */
export function placementText({ node, fit: count, reasons }, memoryMb) {
  const why = reasons
    .slice(0, 3)
    .map((reason) =>
      [reason.node, translate(`placed.${reason.word}`, reason.values) ?? reason.text].filter(Boolean).join(" "),
    )
    .join("; ");
  if (!node) return [h("b", { class: "bad" }, t("create.nowhere")), h("span", {}, ` ${why}.`)];
  const row = [...rowsOf("nodes").values()].find(({ name }) => name === node);
  const capacity = row && memoryLimit(row) - (row.memory_reserve_mb ?? 0);
  // Rounded down, as in the reasons of the placement that the VM's page shows afterwards.
  const percent = capacity > 0 && Math.floor((100 * (row.memory_used_mb + (Number(memoryMb) || 0))) / capacity);
  return [
    t(count === 1 ? "create.lands.only" : "create.lands", { node, n: number(count) }),
    capacity > 0 && ` ${t("create.booked", { n: number(percent) })}`,
  ];
}
