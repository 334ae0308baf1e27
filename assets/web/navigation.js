// The entries of the navigation, and the pages that belong to each.
import { t } from "./i18n.js";
import { hasPage, isAllowed } from "./permissions.js";
import { to } from "./router.js";

// By the first part of the address. `key`: opens the page after "g"; `permission`: what reading the page needs.
const PLACES = {
  overview: { icon: "overview", key: "v" },
  alerts: { icon: "alerts", key: "a" },
  machines: { icon: "machines", key: "m" },
  nodes: { icon: "nodes", key: "n" },
  cluster: { icon: "cluster", key: "c" },
  placement: { icon: "grid", key: "l" },
  updates: { icon: "updates", key: "u" },
  racks: { icon: "racks", key: "r" },
  network: { icon: "network", key: "w" },
  storage: { icon: "storage", key: "s" },
  images: { icon: "images", key: "i" },
  plans: { icon: "plans", key: "p" },
  replicas: { icon: "replicas", key: "h" },
  backups: { icon: "backups", key: "b" },
  projects: { icon: "tree", key: "j" },
  access: { icon: "key", permission: "access.read" },
  offers: { icon: "plans" },
  customers: { icon: "customers", key: "k" },
  operations: { icon: "operations", key: "o" },
  events: { icon: "events", key: "e" },
  settings: { icon: "settings", key: "t" },
};

// `tabs`: the places of an entry that has several; `narrow`: also in the bar of a narrow window; `gap`: begins a group.
const ENTRIES = {
  overview: { narrow: true },
  alerts: {},
  machines: { narrow: true },
  nodes: { narrow: true, tabs: ["nodes", "cluster", "placement", "updates", "racks"] },
  network: { gap: true },
  storage: {},
  images: { tabs: ["images", "plans"] },
  replicas: {},
  backups: {},
  projects: { gap: true, tabs: ["projects", "access", "offers"] },
  customers: {},
  activity: { gap: true, narrow: true, tabs: ["operations", "events"] },
  settings: {},
};

const nameOf = (id) => t(`place.${id}`);
const placesOf = (entry) => ENTRIES[entry]?.tabs ?? [entry];
const isOpen = (place) => hasPage(to(place)) && isAllowed(PLACES[place].permission, "");
const describe = (id) => ({ ...PLACES[id], id, name: nameOf(id), address: to(id) });

/** The ID of the entry that a place belongs to. A place is the first part of an address. */
export const entryOf = (place) => Object.keys(ENTRIES).find((entry) => placesOf(entry).includes(place)) ?? place;

/** The tabs that the user has in the entry of a place: {id, name, address}. Empty if the entry is a single place. */
export const tabsBeside = (place) => (ENTRIES[entryOf(place)]?.tabs ?? []).filter(isOpen).map(describe);

/** The user's entries, in the current language: {id, name, address, icon, narrow, gap}. */
export const navigation = () =>
  Object.entries(ENTRIES)
    .filter(([id]) => isOpen(placesOf(id)[0]))
    .map(([id, entry]) => ({ ...describe(placesOf(id)[0]), ...entry, id, name: nameOf(id) }));

/** The user's places, for the keys and the search: {id, name, address, icon, key, parent}. `parent` names the entry of a tab. */
export const places = () =>
  Object.keys(PLACES)
    .filter(isOpen)
    .map((id) => ({ ...describe(id), ...(entryOf(id) !== id && { parent: nameOf(entryOf(id)), words: `${entryOf(id)} ${nameOf(entryOf(id))}` }) }));

/** The crumb of the entry, to go before the crumbs of one of its further tabs; otherwise an empty list. */
export const entryCrumbs = (place) => (entryOf(place) === place ? [] : [[nameOf(entryOf(place)), to(placesOf(entryOf(place))[0])]]);
