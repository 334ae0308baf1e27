// Identity providers: the list, and the dialogs that add, change, test and remove one.
import { fact } from "../../components/detail_panel.js";
import { h, icon } from "../../components/dom.js";
import { dialog } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { menu } from "../../components/menu.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { number, t } from "../../i18n.js";
import { FIELDS_BY_KIND, providerForm } from "./provider_form.js";

const KINDS = { oidc: "OpenID Connect", ldap: "LDAP" };
const mono = (text) => h("span", { class: "mono" }, text);

const add = (kind) =>
  keyedDialog(
    "AddIdentityProvider",
    "provider-add",
    { kind: KINDS[kind] },
    { fixed: { kind }, text: t(`provider.about.${kind}`), ...providerForm(kind) },
  );

const dialogFor = (provider, action, key, options = {}) =>
  keyedDialog(action, key, provider, {
    fixed: { provider: provider.id },
    shown: { provider: provider.name },
    ...options,
  });

const change = (provider) =>
  dialogFor(provider, "SetIdentityProvider", "provider-change", {
    ...providerForm(provider.kind, provider),
    isReady: (values) => Object.keys(values).length > 0,
  });

function showTest(result) {
  const works = t("provider.works", result);
  if (!result.dn) return toast(works);
  const facts = h(
    "dl",
    { class: "facts pad" },
    fact("DN", mono(result.dn)),
    fact(t("provider.groups"), result.groups?.length ? result.groups.map((group) => h("p", {}, mono(group))) : "–"),
    fact(t("field.role"), result.role === "none" ? t("provider.no-role") : t(`role.${result.role}`)),
    result.uncounted_group && fact(t("provider.uncounted"), mono(result.uncounted_group)),
  );
  const close = h("button", { type: "button", class: "btn primary", onclick: () => box.close() }, t("close"));
  const box = dialog(t("provider-test.title", result), [h("p", {}, works), facts], [close]);
}

function test(provider) {
  let result = null;
  dialogFor(provider, "CheckIdentityProvider", "provider-test", {
    formOptions: { only: provider.kind === "ldap" ? ["user"] : [], overrides: { user: named("provider-user") } },
    done: (answer) => (result = answer),
    afterwards: () => showTest(result),
  });
}

const remove = (provider) =>
  dialogFor(provider, "RemoveIdentityProvider", "provider-remove", { danger: true, name: provider.name });

const redirectLine = ({ redirect_uris: uris = [] }) =>
  uris.length
    ? detail([t("provider.redirect"), " ", mono(uris.join(", "))])
    : h("p", { class: "bad" }, t("provider.needs-center"));

const providerLine = (provider) =>
  line(
    provider.name,
    [tag(KINDS[provider.kind])],
    [
      detail(
        mono(provider.server),
        provider.label !== provider.name && provider.label,
        t("provider.users", { n: number(provider.users) }),
      ),
      detail(...provider.map.map(mono)),
      provider.kind === "oidc" && redirectLine(provider),
    ],
    [
      smallButton(t("destination-test"), () => test(provider), { "aria-label": t("provider-test.title", provider) }),
      moreMenu(provider.name, [
        ["vm-set", "provider.change", () => change(provider)],
        ["backups.remove", "provider.delete", () => remove(provider), true],
      ]),
    ],
  );

function addButton() {
  const text = t("provider-add");
  const button = h("button", { type: "button", class: "btn compact", "data-key": "add" }, text, icon("down"));
  const kinds = Object.keys(FIELDS_BY_KIND).map((kind) => ({ text: `${KINDS[kind]}…`, action: () => add(kind) }));
  return menu(writeButton(button), text, kinds);
}

/** The section, for administrators: {element, end()}. */
export const providerList = () =>
  loadedList({
    path: "/v1/identity-providers",
    tables: ["identity_provider", "external_user", "center"],
    title: t("provider.all"),
    lines: (providers) => providers.map(providerLine),
    emptyText: t("provider.none"),
    button: addButton,
    note: t("provider.note"),
  });
