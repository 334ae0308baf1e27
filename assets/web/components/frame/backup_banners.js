// Banners above every page of an administrator: a rehearsal, or a restore or a recovery key that is not confirmed.
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf, watch } from "../../store.js";
import { h, shape } from "../dom.js";

// By the page that ends each, unless it has a `page`.
const BANNERS = {
  rehearsal: { list: "restoreState", permission: "restore.read", isOpen: (row) => row.rehearsal, page: "restored" },
  restored: {
    list: "restoreState",
    permission: "restore.read",
    isOpen: (row) => row.state === "unconfirmed" && !row.rehearsal,
  },
  key: {
    list: "recoveryKeys",
    permission: "recoverykey.read",
    isOpen: (key) => key.waiting || (key.current && !key.confirmed_at),
  },
};

function banner(page) {
  const link = h("a", { class: "link", href: to("backups", BANNERS[page].page ?? page) }, t(`backups.banner.${page}.open`));
  const text = h("p", {}, h("b", {}, t(`backups.banner.${page}`)), ` ${t(`backups.banner.${page}.say`)} `, link);
  return h("div", { class: "status-note attn" }, shape("attn"), text);
}

/** Returns {element, end()}. The banners cannot be dismissed. */
export function backupBanners() {
  const element = h("div", { class: "backup-banners" });
  const allowed = Object.entries(BANNERS).filter(([, { permission }]) => isAllowed(permission));
  function draw() {
    const pages = allowed
      .filter(([, { list, isOpen }]) => [...rowsOf(list).values()].some(isOpen))
      .map(([page]) => page);
    if (element.dataset.pages !== String(pages)) element.replaceChildren(...pages.map(banner));
    element.dataset.pages = String(pages);
  }
  const stops = allowed.map(([, { list }]) => watch(list, draw));
  draw();
  return { element, end: () => stops.forEach((stop) => stop()) };
}
