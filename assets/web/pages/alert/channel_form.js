// The form of a channel. Stored secrets never come back from the server, so their fields begin empty.
import { named, secret } from "../../components/forms/keyed_dialog.js";
import { t } from "../../i18n.js";
import { severityChoices } from "./alert_frame.js";

const HTTP_FIELDS = ["bearer_token", "proxy", "ca_cert", "insecure"];
/** In the order of the form. A test compares them with those that the server accepts. */
export const FIELDS_BY_KIND = {
  email: ["to", "sender", "host", "port", "tls", "user", "password", "min_severity", "label", "ca_cert"],
  webhook: ["url", "format", "min_severity", "label", "events", "signing_secret", ...HTTP_FIELDS],
  heartbeat: ["url", ...HTTP_FIELDS],
};
// They stand under "More options".
const RARE_FIELDS = ["label", "events", "signing_secret", ...HTTP_FIELDS];
// The flag that takes each secret on the command line.
const SECRET_FLAGS = {
  password: "password-file",
  url: "endpoint-file",
  signing_secret: "signing-secret-file",
  bearer_token: "bearer-token-file",
  proxy: "proxy-file",
};
// An empty field keeps these, so each has a checkbox that removes it.
const REMOVABLE = ["bearer_token", "ca_cert"];
const FORMATS = {
  json: "JSON",
  slack: "Slack",
  mattermost: "Mattermost",
  discord: "Discord",
  teams: "Teams",
  telegram: "Telegram",
  "google-chat": "Google Chat",
};
// A form gives longer texts several lines.
const ONE_LINE = { maxLength: 999 };

export const formatText = (format) => FORMATS[format] ?? t("channel.format.text");

/** How fields differ from their schemas. A new channel can leave some choices to the server. */
function controls(isNew) {
  const choices = (values, textOf) => [
    ...(isNew ? [["", t("form.any")]] : []),
    ...values.map((value) => [value, textOf(value)]),
  ];
  return {
    min_severity: { choices: severityChoices() },
    tls: { choices: choices(["starttls", "implicit", "none"], (tls) => t(`channel.tls.${tls}`)) },
    format: { choices: choices([...Object.keys(FORMATS), "text"], formatText) },
    url: { rows: 2 },
    bearer_token: { rows: 2 },
    password: { ...ONE_LINE, writeOnly: true },
    signing_secret: { ...ONE_LINE, writeOnly: true },
    proxy: { ...ONE_LINE, writeOnly: false },
  };
}

const isStored = (channel, name) =>
  name === "ca_cert" ? Boolean(channel.has_ca_cert) : Boolean(channel.credentials?.includes(name));

/** Options of `actionDialog` for a kind. For a channel that exists, only the changed values are sent. */
export function channelForm(kind, channel = { min_severity: "warning" }) {
  const special = controls(!channel.id);
  const [only, overrides, placeholders, extraFields] = [["name"], { name: { default: channel.name } }, {}, {}];
  for (const name of FIELDS_BY_KIND[kind]) {
    const key = name === "url" ? `channel-url-${kind}` : `channel-${name}`;
    const override = SECRET_FLAGS[name] ? secret(key, SECRET_FLAGS[name]) : named(key);
    override["x-form"].group = RARE_FIELDS.includes(name) ? "use" : "what";
    const stored = { default: channel[name], isCurrent: true, isStored: isStored(channel, name) };
    overrides[name] = { ...override, ...special[name], ...stored };
    only.push(name);
    if (!stored.isStored || channel[name]) continue;
    placeholders[name] = () => t("destination.unchanged");
    if (!REMOVABLE.includes(name)) continue;
    only.push(`remove_${name}`);
    const texts = { label: `channel-remove-${name}`, group: "use" };
    extraFields[`remove_${name}`] = { type: "boolean", "x-form": texts };
  }
  return { formOptions: { only, overrides, placeholders, folded: ["use"] }, extraFields, adjust };
}

function adjust(values) {
  const entries = Object.entries(values).filter(([name, value]) => value !== null && !name.startsWith("remove_"));
  const removed = REMOVABLE.filter((name) => values[`remove_${name}`]).map((name) => [name, ""]);
  return Object.fromEntries([...removed, ...entries]);
}
