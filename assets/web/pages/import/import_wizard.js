// The wizard that imports VMs: first the source, then a preview with the choices. Only what was previewed can begin.
//
// A source is {element, button(), prepare(status), end(isUsed)}, and may have note(), showErrors(list) and
// isWholeHost(). `prepare` returns the fields of the request that name the source, or null if the user has to do
// something first.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { equivalents } from "../../components/forms/cli_and_rest.js";
import { form } from "../../components/forms/form.js";
import { get, newKey, send } from "../../http.js";
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { go, to } from "../../router.js";
import { fileSource } from "./file_source.js";
import { hostSource } from "./host_source.js";
import { hostStep, scanHost } from "./host_step.js";
import { importChoices } from "./import_choices.js";
import { importPage, mayUseHosts } from "./import_frame.js";
import { previewParts } from "./import_preview.js";
import { step } from "./wizard_step.js";

const HOSTS = ["proxmox", "esxi", "libvirt", "physical"];
const requestPreview = (body) => send("POST", "/v1/import-previews", body);

/** The page. */
export function importWizardPage() {
  const body = h("div", {}, h("p", { class: "secondary" }, t("loading")));
  let first = null;
  let isUsed = false;

  function show({ element }) {
    body.replaceChildren(element);
    element.querySelector("h2").focus();
  }

  function begin(schemas) {
    const ways = {
      back: () => show(first),
      // While the request is under way the import may exist, so leaving must not delete its files.
      setUsed: (value) => (isUsed = value),
    };
    first = sourceStep(schemas, async (source, isWholeHost) => {
      if (isWholeHost) return show(hostStep(schemas.StartHostImport, source, await scanHost(source), ways.back));
      // The real name is proposed from the answer.
      const preview = await requestPreview({ ...source, name: `vm-${newKey().slice(0, 8)}` });
      show(previewStep(schemas.StartImport, source, preview, ways));
    });
    show(first);
  }

  if (isAllowed("import.create"))
    get("/v1/schema").then(begin, ({ message }) => body.replaceChildren(h("p", { class: "err", role: "alert" }, message)));
  else body.replaceChildren(emptyState(t("form.not-yours"), t("form.not-yours.say")));
  return importPage({
    title: t("import.title"),
    text: t("import.say"),
    body,
    parents: [[t("imports.title"), to("machines", "imports")]],
    end: () => first?.end(isUsed),
  });
}

function sourceStep({ InstallNode }, next) {
  let source = fileSource();
  const choices = ["file", ...(mayUseHosts() ? HOSTS : [])].map((kind) => [kind, t(`import.from.${kind}`)]);
  const kinds = form(
    { properties: { "import-kind": { choices } } },
    {
      groups: [t("import.source")],
      consequences: { "import-kind": (kind) => t(mayUseHosts() ? `import.about.${kind}` : "import.only-files") },
    },
  );
  const { element, update } = step({
    title: t("import.step.source"),
    content: [kinds.element, source.element],
    leave: h("a", { class: "btn", href: to("machines", "imports") }, t("cancel")),
    texts: () => [source.button(), source.note?.()],
    showErrors: (list) => source.showErrors?.(list),
    async action(status) {
      const fields = await source.prepare(status);
      if (!fields) return;
      status.textContent = t("import.reading");
      await next(fields, source.isWholeHost?.());
    },
  });
  kinds.element.addEventListener("change", ({ target: { value } }) => {
    const former = source;
    former.end(false);
    source = value === "file" ? fileSource() : hostSource(value, InstallNode.schema, update);
    former.element.replaceWith(source.element);
    update();
  });
  return { element, end: (isUsed) => source.end(isUsed) };
}

function previewStep(definition, source, firstPreview, { back, setUsed }) {
  let key = newKey();
  let accepted = null; // the choices whose preview was not refused
  const choices = importChoices(definition.schema, firstPreview, showChoices);
  const body = () => ({ ...source, ...choices.values() });
  const chosen = () => JSON.stringify({ ...choices.values(), name: "" });
  const shown = h("div", { class: "import-preview", "aria-live": "polite" });
  const equivalent = equivalents(definition);
  const { element, update } = step({
    title: t("import.step.preview"),
    content: [shown, choices.element, equivalent.element],
    leave: h("button", { type: "button", class: "btn", onclick: back }, t("import.back")),
    texts: () => (accepted === chosen() ? [t("import.start"), t("import.start.say")] : [t("import.check")]),
    showErrors: choices.showErrors,
    async action(status) {
      status.textContent = t("import.reading");
      if (accepted === chosen()) return start();
      showPreview(await requestPreview(body()));
      element.scrollIntoView({ block: "start" });
    },
  });

  function showPreview(preview) {
    accepted = preview.refused ? null : chosen();
    shown.replaceChildren(...previewParts(preview));
  }

  function showChoices() {
    key = newKey();
    equivalent.show(body(), definition.schema.properties, key);
    update();
  }

  async function start() {
    setUsed(true);
    await send(definition.method, definition.path, body(), key).catch((problem) => {
      // A refusal is stored under its key. After a lost answer, the same key prevents a second import.
      if (problem.status >= 400 && problem.status < 500) {
        setUsed(false);
        showChoices();
      }
      throw problem;
    });
    if (element.isConnected) go(to("machines", "imports"));
  }

  showPreview(firstPreview);
  showChoices();
  return { element };
}
