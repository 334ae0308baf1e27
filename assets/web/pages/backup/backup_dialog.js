// The choice of a destination, which several dialogs for backups have.
import { h } from "../../components/dom.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { to } from "../../router.js";
import { showFailure } from "../vm/vm_dialog.js";

/** Call `open(choices)` with the destinations as [name, text]. If one `isNeeded` and there is none, say that. */
export async function withDestinations(open, { isNeeded = true } = {}) {
  const answer = await get("/v1/backup-destinations?limit=1000").catch((problem) => problem);
  if (answer instanceof Error) return showFailure(answer);
  if (answer.items.length || !isNeeded)
    return open(answer.items.map(({ name, location }) => [name, `${name} · ${location}`]));
  const link = h("a", { class: "link", href: to("backups", "destinations") }, t("backups.tab.destinations"));
  toast([t("destination.needed"), " ", link], "attn");
}
