// The form with which an administrator has the node download an image from a URL.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { errorBox } from "../../components/forms/dialog.js";
import { form } from "../../components/forms/form.js";
import { named } from "../../components/forms/keyed_dialog.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { go, to } from "../../router.js";
import { reloadSoon } from "../../store.js";
import { imageName } from "./upload.js";

await loadTexts("admin");

const DOWNLOAD_MS = 86_400_000; // the note stays until the download has ended
const OVERRIDES = { url: named("image-url"), sha256: named("image-sha256"), disk: named("ova-disk") };

/** The page. */
export function imageFromUrlPage() {
  const content = h("p", { class: "secondary" }, t("loading"));
  const head = h("div", { class: "head" }, h("h1", { class: "same" }, t("image-url.title")));
  const element = h("div", { class: "page" }, head, content);
  if (isAllowed("image.download"))
    get("/v1/schema").then(
      ({ DownloadImage }) => drawForm(content, DownloadImage),
      (problem) => content.replaceWith(h("p", { class: "err", role: "alert" }, problem.message)),
    );
  else content.replaceWith(emptyState(t("form.not-yours"), t("form.not-yours.say"), t("place.images"), to("images")));
  const crumbs = () => [
    [t("place.images"), to("images")],
    [t("image.url"), ""],
  ];
  return { element, crumbs, close: () => go(to("images")) };
}

function drawForm(placeholder, { schema, method, path }) {
  const error = errorBox();
  const fields = form(schema, {
    groups: ["image"],
    only: ["url", "name", "sha256", "firmware", "disk"],
    overrides: OVERRIDES,
  });
  const submitButton = writeButton(h("button", { type: "submit", class: "btn primary" }, t("pull")));
  const buttons = h("div", { class: "btns" }, h("a", { class: "btn", href: to("images") }, t("cancel")), submitButton);
  const foot = h("div", { class: "form-foot" }, h("p"), buttons);
  const element = h("form", { novalidate: true, onsubmit: submit }, error.box, fields.element, foot);
  let proposedName = "";
  fields.element.querySelector("#f-url").addEventListener("input", ({ target }) => {
    if (fields.readValues().name !== proposedName) return;
    proposedName = imageName(target.value.split(/[?#]/)[0].split("/").at(-1));
    fields.fill("name", proposedName);
  });
  placeholder.replaceWith(element);
  fields.focus();

  async function submit(event) {
    event.preventDefault();
    const values = { ...fields.values(), url: fields.values().url.trim() };
    error.clear();
    submitButton.disabled = true;
    const change = toast(t("image-url.runs", values), "work", DOWNLOAD_MS);
    try {
      await send(method, path, values);
      reloadSoon("images", 0);
      change(t("image-url.said", values), "ok");
      if (element.isConnected) go(to("images"));
    } catch (problem) {
      // In the open form, the error replaces the note.
      if (!element.isConnected) return change(problem.message, "fault");
      change("", "ok", 0);
      if (!fields.showErrors(problem.faults)) error.show(problem);
    }
    submitButton.disabled = false;
  }
}
