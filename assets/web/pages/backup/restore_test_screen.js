// Shows the screen that the guest had at the last restore test of a backup, or at another trial.
import { h } from "../../components/dom.js";
import { dialog } from "../../components/forms/modal.js";
import { get } from "../../http.js";
import { dateTime, loadTexts, t } from "../../i18n.js";

export async function showTestScreen(backup) {
  await loadTexts("admin");
  const path = `/v1/vm-backups/${encodeURIComponent(backup.id)}/screenshot`;
  await showScreen(t("test-screen.title", { name: backup.vm_name }), path);
}

/** Open a dialog with the screenshot at this path of the API. */
export async function showScreen(title, path) {
  const content = await get(path).then(
    ({ png, at }) => [
      h("img", { class: "screenshot", src: `data:image/png;base64,${png}`, alt: title }),
      h("p", { class: "muted" }, dateTime(at)),
    ],
    (problem) => h("p", { role: "alert" }, problem.message),
  );
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const box = dialog(title, content, [close], { wide: "with-form" });
}
