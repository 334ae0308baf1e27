// Downloads the support bundle of the connected node.
import { smallButton } from "../../components/forms/fields.js";
import { saveFile } from "../../components/save_file.js";
import { toast } from "../../components/toast.js";
import { request } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { stream } from "../../store.js";

await loadTexts("admin");

const COLLECTING_MS = 600_000;

export async function downloadBundle() {
  const change = toast(t("bundle.collecting", { node: stream.node }), "work", COLLECTING_MS);
  try {
    const answer = await request("/v1/doctor/bundle");
    const name = decodeURIComponent(answer.headers.get("Content-Disposition").split("''")[1]);
    saveFile(name, await answer.blob());
    change(t("bundle.saved", { name }), "ok");
  } catch (problem) {
    change(problem.message, "fault");
  }
}

/** The button, for administrators only. */
export const bundleButton = () =>
  isAllowed("diagnostics.collect") && smallButton(t("bundle.download"), downloadBundle, { title: t("bundle.say") });
