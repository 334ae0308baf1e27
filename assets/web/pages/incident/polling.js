// How often the banner and the page ask about an incident. Without a quorum, each answer counts all VMs.
const [POLL_MS, LONGEST_MS] = [2000, 60_000];

/** Whether a pause is longer than the usual one, because the node has answered slowly. */
export const isLengthened = (pauseMs) => pauseMs > POLL_MS;

/** The pause after a request that began at `startedAt`, a value of `performance.now()`. It grows with a slow node. */
export const pauseAfter = (startedAt) => Math.min(LONGEST_MS, Math.max(POLL_MS, 10 * (performance.now() - startedAt)));
