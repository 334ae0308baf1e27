// The form to upload an image, with progress.
import { h } from "../../components/dom.js";
import { equivalents } from "../../components/forms/cli_and_rest.js";
import { errorBox } from "../../components/forms/dialog.js";
import { form } from "../../components/forms/form.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, newKey } from "../../http.js";
import { bytes, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { reloadSoon } from "../../store.js";
import { upload } from "../../uploads.js";

/** A name for the image in a file: "Rocky 10.qcow2" becomes "Rocky-10". */
export const imageName = (fileName) =>
  fileName
    .replace(/(\.(qcow2|img|raw|vmdk|vhdx?|vdi|ova|iso))?(\.(gz|xz|bz2))?$/i, "")
    .replace(/[^A-Za-z0-9._-]+/g, "-")
    .replace(/^[._-]+|[._-]+$/g, "")
    .slice(0, 63);

/** The page. */
export function uploadPage() {
  const element = h(
    "div",
    { class: "page" },
    h("div", { class: "head" }, h("h1", { class: "same" }, t("image.upload.title"))),
    h("p", { class: "secondary" }, t("loading")),
  );
  get("/v1/schema")
    .then(({ UploadImage }) => drawForm(element, UploadImage))
    .catch((problem) => element.lastChild.replaceWith(h("p", { class: "err", role: "alert" }, problem.message)));
  return {
    element,
    crumbs: () => [
      [t("place.images"), to("images")],
      [t("upload"), ""],
    ],
    close: () => go(to("images")),
    end() {},
  };
}

function drawForm(element, { schema, method, path, cli, positionals }) {
  const key = newKey();
  const error = errorBox();
  const file = h("input", {
    class: "input file",
    type: "file",
    id: "f-file",
    accept: ".qcow2,.img,.raw,.vmdk,.vhdx,.vhd,.vdi,.ova,.iso,.gz,.xz,.bz2",
    "aria-describedby": "s-file",
    onchange: showChosenFile,
  });
  const size = h("p", { class: "description", id: "s-file" }, t("hint.file"));
  const fileField = h(
    "fieldset",
    {},
    h("legend", {}, t("group.file")),
    h("div", { class: "row" }, h("label", { for: "f-file" }, t("field.file")), h("div", {}, file), size),
  );
  const equivalent = equivalents({ method, path, cli, positionals, file: () => file.files[0]?.name ?? "" });
  const submitButton = writeButton(h("button", { type: "submit", class: "btn primary" }, t("upload")));
  const status = h("p", { class: "description", role: "status" });
  let fields = null;
  const overrides = { disk: { "x-form": { label: "ova-disk", hint: "ova-disk" } } };
  fields = form(schema, { groups: ["image"], overrides, onChange: () => fields && updateEquivalent() });
  element.lastChild.replaceWith(
    h(
      "form",
      { novalidate: true, onsubmit: submit },
      error.box,
      fields.element,
      h("div", { class: "form" }, fileField),
      equivalent.element,
      h(
        "div",
        { class: "form-foot" },
        status,
        h("div", { class: "btns" }, h("a", { class: "btn", href: to("images") }, t("cancel")), submitButton),
      ),
    ),
  );
  updateEquivalent();
  fields.focus();

  function updateEquivalent() {
    equivalent.show(fields.values(), fields.schemas, key);
  }

  function showChosenFile() {
    const [chosenFile] = file.files;
    size.textContent = chosenFile ? bytes(chosenFile.size) : t("hint.file");
    if (chosenFile && !fields.values().name) fields.fill("name", imageName(chosenFile.name));
    updateEquivalent();
  }

  async function submit(event) {
    event.preventDefault();
    error.box.hidden = true;
    const { name, ...options } = fields.values();
    const [chosenFile] = file.files;
    if (!name) return fields.showErrors([{ pointer: "/name", detail: t("upload.no-name") }]);
    if (!chosenFile) return error.show({ message: t("upload.no-file") });
    submitButton.disabled = true;
    status.textContent = t("upload.runs");
    try {
      const given = Object.entries(options).filter(([, value]) => value || value === 0);
      const query = given.length ? `?${new URLSearchParams(given)}` : "";
      await upload(name, path.replace("{name}", encodeURIComponent(name)) + query, chosenFile);
      reloadSoon("images", 0);
      toast(t("said.uploaded", { name }));
      if (element.isConnected) go(to("images"));
    } catch (problem) {
      if (!element.isConnected)
        return toast(t("said.failed", { what: t("ops.upload", { name }), why: problem.message }), "fault");
      status.textContent = "";
      if (!fields.showErrors(problem.faults)) error.show(problem);
      element.parentElement?.scrollTo(0, 0);
    }
    submitButton.disabled = false;
  }
}
