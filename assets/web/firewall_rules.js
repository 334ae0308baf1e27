// The values of firewall rules, their names, and the presets. A test compares the presets with those of the server.
import { t } from "./i18n.js";

export const DIRECTIONS = ["in", "out"];
export const ACTIONS = ["accept", "drop"];
export const PROTOCOLS = ["tcp", "udp", "icmp", "sctp", "gre", "esp", "ah"];

export const hasPorts = (protocol) => ["tcp", "udp", "sctp"].includes(protocol);
export const directionText = (direction) => t(`rule.direction.${direction}`);
export const actionText = (action) => t(`rule.action.${action}`);
export const protocolText = (protocol) => (protocol === "any" ? t("rule.any") : protocol.toUpperCase());

/** Where a rule that applies to a VM comes from. */
export function originText(origin) {
  const [kind, name] = origin.split(":");
  return t(`rule.origin.${kind}`, { name });
}

/** A rule that accepts incoming TCP connections. */
export const tcpRule = (ports = "", source = "") => ({
  direction: "in",
  action: "accept",
  protocol: "tcp",
  ports,
  source,
  destination: "",
  comment: "",
});

const acceptOnly = (...rules) => ({ rules, groups: [], default_in: "drop", default_out: "accept" });

export const PRESETS = {
  open: { ...acceptOnly(), default_in: "accept" },
  web: acceptOnly(tcpRule("80,443")),
  db: acceptOnly(tcpRule("3306,5432", "network")),
  "ssh-only": acceptOnly(tcpRule("22")),
  locked: acceptOnly(),
};
