// The question before a change that lets a backup policy delete more backups.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { send } from "../../http.js";
import { dateTime, number, t } from "../../i18n.js";

function countLine(key, preview, count, words = {}) {
  const places = preview.destinations.filter((place) => place[count]);
  const each = places.map((place) => `${place.destination}: ${number(place[count])}`).join(", ");
  return h("p", {}, t(key, words), " ", h("b", { class: "strong" }, number(preview[count])), each && ` (${each})`);
}

/** Resolve if the change with this `body` deletes no further backup, or if the user agrees. Throws otherwise. */
export async function confirmDeletions(body) {
  const preview = await send("POST", "/v1/backup-policy-previews", body);
  if (!preview.caused_by_change) return;
  let isConfirmed = false;
  const { box } = confirm({
    title: t("policy-deletions.title"),
    body: [
      preview.next_at
        ? countLine("policy-deletions.next", preview, "next_run", { time: dateTime(preview.next_at) })
        : countLine("policy-deletions.disabled", preview, "next_run"),
      preview.later_runs > 0 && countLine("policy-deletions.later", preview, "later_runs"),
      countLine("policy-deletions.caused", preview, "caused_by_change"),
    ],
    button: t("policy-deletions.do"),
    danger: true,
    action: () => (isConfirmed = true),
  });
  box.querySelector(".dialog-foot .btn").focus(); // a second Enter cancels
  await new Promise((resolve) => box.addEventListener("close", resolve));
  if (!isConfirmed) throw new Error(t("policy-deletions.cancelled"));
}
