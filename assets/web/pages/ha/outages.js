// The failure of each node and of each failure domain, in one line.
import { number, t, translateMessage } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";

const answer = () => rowsOf("outages").get("cluster");

/** All failures, the worst first. */
export const outages = () => answer()?.items ?? [];

/** The first warning about memory that is not reserved; undefined if there is none. */
export function reserveWarning() {
  const [first] = answer()?.warnings ?? [];
  return first && (translateMessage(first) ?? answer().warning_texts[0]);
}

/** The address of the drill for a failure. */
export const outageAddress = ({ kind, name }) => to("replicas", "nodes", kind, name);

/** The name of what fails. */
export const outageName = ({ kind, name }) => (kind === "domain" ? t("outage.domain", { name }) : name);

/** The shape for a failure. */
export const outageKind = (outage) => (!outage.quorum ? "fault" : outage.vms_down ? "attn" : "ok");

/** What a failure would do. */
export function outageText(outage) {
  const counts = { down: outage.vms_down, restarting: outage.vms_restarting, exposed: outage.vms_losing_standby };
  const parts = Object.entries(counts).map(([key, n]) => n > 0 && t(`outage.${key}`, { n: number(n) }));
  return [!outage.quorum && t("outage.no-quorum"), ...parts].filter(Boolean).join(", ") || t("outage.harmless");
}
