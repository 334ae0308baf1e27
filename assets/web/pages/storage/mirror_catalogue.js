// The images that the node's mirror offers, to choose from in the form Download image.
import { h } from "../../components/dom.js";
import { tag } from "../../components/lists/entry_lines.js";
import { get } from "../../http.js";
import { bytes, loadTexts, t } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";

function imageLine({ name, version, size_bytes: size }, choose) {
  const isPresent = [...rowsOf("images").values()].some((image) => image.name === name && !image.problem);
  const radio = h("input", { type: "radio", name: "offered", value: name, onchange: () => choose(name) });
  return h(
    "li",
    {},
    h(
      "label",
      {},
      radio,
      h("b", { class: "strong" }, name),
      h("span", { class: "muted" }, version),
      isPresent && tag(t("catalogue.present")),
      h("span", { class: "end muted" }, bytes(size)),
    ),
  );
}

/** Put the catalogue before the fields of the form. It is hidden while the user names another mirror. */
export async function offerMirrorImages(fields) {
  await loadTexts("admin");
  const note = (...content) => h("p", { class: "description" }, content);
  const content = note(t("loading"));
  const catalogue = h("fieldset", { class: "catalogue" }, h("legend", {}, t("catalogue.title")), content);
  fields.element.querySelector("fieldset").before(catalogue);
  fields.element.addEventListener("input", (event) => {
    if (event.target.type === "radio") return;
    const { name, source } = fields.readValues();
    catalogue.hidden = source !== "";
    for (const radio of catalogue.querySelectorAll("input")) radio.checked = radio.value === name;
  });
  const upload = h("a", { class: "link", href: to("images", "upload") }, t("image.upload"));
  try {
    const { items } = await get("/v1/mirror");
    const lines = items.map((image) => imageLine(image, (name) => fields.fill("name", name)));
    content.replaceWith(items.length ? h("ul", {}, lines) : note(t("catalogue.none"), " ", upload));
  } catch (problem) {
    content.replaceWith(note(t("catalogue.failed", { why: problem.message })));
  }
}
