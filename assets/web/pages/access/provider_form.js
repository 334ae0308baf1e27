// The form of an identity provider. Its stored secret never comes back from the server, so that field begins empty.
import { named, secret } from "../../components/forms/keyed_dialog.js";
import { t } from "../../i18n.js";

const SEARCH_FIELDS = ["domains", "user_filter", "group_base_dn", "group_filter", "primary_group"];
/** In the order of the form. */
export const FIELDS_BY_KIND = {
  oidc: ["server", "client_id", "client_secret", "map", "label", "groups_claim", "scopes", "ca_cert"],
  ldap: ["server", "base_dn", "bind_dn", "bind_password", "map", ...SEARCH_FIELDS, "ca_cert"],
};
// They stand under "More options".
const RARE_FIELDS = ["groups_claim", "scopes", ...SEARCH_FIELDS, "ca_cert"];
// The flag that takes each secret on the command line.
const SECRET_FLAGS = { client_secret: "client-secret-file", bind_password: "bind-password-file" };
// An empty field keeps these, so each has a checkbox that removes it. A bind password goes with its DN.
const REMOVABLE = ["client_secret", "ca_cert"];
// A form gives texts that may be longer several lines.
const ONE_LINE = { maxLength: 999 };

const isStored = (provider, name) =>
  Boolean(name === "ca_cert" ? provider.has_ca_cert : name in SECRET_FLAGS && provider.has_secret);

function overrideOf(kind, name, provider) {
  const key = name === "server" ? `provider-server-${kind}` : `provider-${name}`;
  const override = name in SECRET_FLAGS ? { ...secret(key, SECRET_FLAGS[name]), writeOnly: true } : named(key);
  override["x-form"].group = RARE_FIELDS.includes(name) ? "use" : "what";
  const length = ["map", "scopes", "domains", "primary_group", "label", "ca_cert"].includes(name) ? {} : ONE_LINE;
  return { ...override, ...length, default: provider[name], isCurrent: true, isStored: isStored(provider, name) };
}

/** Options of `actionDialog` for a kind. For a provider that exists, only the changed values are sent. */
export function providerForm(kind, provider = {}) {
  const [only, overrides] = provider.id ? [[], {}] : [["name"], { name: named(`provider-name-${kind}`) }];
  const [placeholders, extraFields] = [{ map: () => "vm-admins=admin" }, {}];
  for (const name of FIELDS_BY_KIND[kind]) {
    overrides[name] = overrideOf(kind, name, provider);
    only.push(name);
    if (!overrides[name].isStored) continue;
    placeholders[name] = () => t("destination.unchanged");
    if (!REMOVABLE.includes(name)) continue;
    only.push(`remove_${name}`);
    extraFields[`remove_${name}`] = { type: "boolean", "x-form": { label: `provider-remove-${name}`, group: "use" } };
  }
  return { formOptions: { only, overrides, placeholders, folded: ["use"] }, extraFields, adjust };
}

function adjust(values) {
  const entries = Object.entries(values).filter(([name]) => !name.startsWith("remove_"));
  const removed = REMOVABLE.filter((name) => values[`remove_${name}`]).map((name) => [name, ""]);
  return Object.fromEntries([...removed, ...entries]);
}
