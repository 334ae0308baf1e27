// The choice of a destination, which several dialogs for backups have.
import { h } from "../../components/dom.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { isAllowed, ownAccess, seesCluster } from "../../permissions.js";
import { to } from "../../router.js";
import { showFailure } from "../vm/vm_dialog.js";

/**
 * Call `open(choices)` with the destinations as [name, text]. If one `isNeeded` and there is none, an administrator adds
 * it first; others are told so.
 */
export async function withDestinations(open, { isNeeded = true } = {}) {
  if (!seesCluster()) {
    const { destinations } = await get("/v1/access/own").catch(ownAccess);
    return destinations.length ? open(destinations.map((name) => [name, name])) : toast(t("destination.needed"), "attn");
  }
  const answer = await get("/v1/backup-destinations?limit=1000").catch((problem) => problem);
  if (answer instanceof Error) return showFailure(answer);
  if (answer.items.length || !isNeeded)
    return open(answer.items.map(({ name, location }) => [name, `${name} · ${location}`]));
  if (isAllowed("destination.change"))
    return lazyModule("pages/backup/destinations.js")
      .load()
      .then(({ addDestination }) => addDestination(() => withDestinations(open)), showFailure);
  const link = h("a", { class: "link", href: to("backups", "destinations") }, t("backups.tab.destinations"));
  toast([t("destination.needed"), " ", link], "attn");
}
