// The main pages as the navigation lists them.
import { t } from "./i18n.js";
import { to } from "./router.js";

// `key`: opens the page after "g"; `narrow`: also in the bar of a narrow window; `gap`: begins a group.
const ENTRIES = {
  overview: { icon: "overview", key: "v", narrow: true },
  alerts: { icon: "alerts", key: "a" },
  machines: { icon: "machines", key: "m", narrow: true },
  nodes: { icon: "nodes", key: "n", narrow: true },
  cluster: { icon: "cluster", key: "c" },
  placement: { icon: "grid", key: "l" },
  racks: { icon: "racks", key: "r" },
  network: { icon: "network", key: "w", gap: true },
  storage: { icon: "storage", key: "s" },
  images: { icon: "images", key: "i" },
  plans: { icon: "plans", key: "p" },
  replicas: { icon: "replicas", key: "h" },
  backups: { icon: "backups", key: "b" },
  customers: { icon: "customers", key: "k", gap: true },
  operations: { icon: "operations", key: "o", gap: true, narrow: true },
  events: { icon: "events", key: "e" },
  updates: { icon: "updates", key: "u", gap: true },
  settings: { icon: "settings", key: "t" },
};

/** All entries, in the current language: {id, name, address, icon, key, narrow, gap}. */
export const navigation = () =>
  Object.entries(ENTRIES).map(([id, entry]) => ({ ...entry, id, name: t(`place.${id}`), address: to(id) }));
