// The field for the time zone of a schedule, a backup policy or a report.
import { cluster } from "../../cluster_state.js";

const LEVEL_WITH_ZONES = 5;

/** The zone that a form proposes: that of the browser, unless the cluster still runs all schedules in UTC. */
export const proposedZone = () =>
  cluster.membership?.level < LEVEL_WITH_ZONES ? "UTC" : (Intl.DateTimeFormat().resolvedOptions().timeZone ?? "UTC");

/** The part of a request for a new schedule in this zone. UTC is left out, since every feature level takes that. */
export const zoneRequest = (zone) => (zone && zone !== "UTC" ? { schedule_zone: zone } : {});
