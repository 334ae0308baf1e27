// Addresses of earlier releases whose pages have moved. Bookmarks and links in old messages keep working.

// Old path and new path. "*" stands for one part, such as the ID of a VM, which the new path takes over.
const MOVED = [
  // Tabs of a VM
  ["machines/*/serial", "machines/*/console/serial"],
  ["machines/*/traffic", "machines/*/graphs/traffic"],
  ["machines/*/availability", "machines/*/graphs/availability"],
  ["machines/*/disks", "machines/*/hardware/disks"],
  ["machines/*/network", "machines/*/hardware/network"],
  ["machines/*/devices", "machines/*/hardware/devices"],
  ["machines/*/snapshots", "machines/*/backups/snapshots"],
  ["machines/*/exports", "machines/*/backups/exports"],
  ["machines/*/start-order", "machines/*/protection/start-order"],
  ["machines/*/schedules", "machines/*/protection/schedules"],
  ["machines/*/history", "machines/*/events"],

  // Other pages
  ["backups/key", "backups/settings"],
  ["backups/site", "backups/settings"],
  ["customers/offers", "offers"],
  ["customers/projects", "projects"],
  ["customers/rdns", "network/rdns"],
  ["settings/access", "access"],
  ["settings/plans", "plans"],
].map(([from, into]) => [new RegExp(`^${from.replace("*", "([^/]+)")}(?=/|$)`), into.replace("*", "$1")]);

/** The address of today for an address that has moved, or null. Further parts and the query are kept. */
export function movedAddress(address) {
  const [, path, query] = address.match(/^#?\/?([^?]*)(.*)$/);
  const found = MOVED.find(([from]) => from.test(path));
  return found ? `#/${path.replace(...found)}${query}` : null;
}
