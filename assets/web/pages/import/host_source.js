// The host of an import: its address, the sign-in, and the host key, which the user compares before a secret is sent.
import { h } from "../../components/dom.js";
import { form } from "../../components/forms/form.js";
import { named } from "../../components/forms/keyed_dialog.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";
import { hostKey } from "../cluster/install.js";
import { CREDENTIALS } from "./import_frame.js";

function sourceAddress(platform, { address, port, user, path }) {
  const host = address.includes(":") ? `[${address}]` : address;
  const authority = `${user && user !== "root" ? `${user}@` : ""}${host}${port === 22 ? "" : `:${port}`}`;
  return `${platform === "physical" ? "ssh" : platform}://${authority}/${path.replace(/^\//, "").replaceAll("%", "%25")}`;
}

/** A source, as the wizard describes it. Its fields are those of an installation, whose `schema` it gets. */
export function hostSource(platform, schema, onChange) {
  let key = null;
  const shownKey = h("div");
  const path = { type: "string", ...named(`import-${platform}`) };
  const fields = form(
    { ...schema, properties: { ...schema.properties, path } },
    {
      groups: ["host", "access"],
      only: ["address", "port", "path", "user", ...CREDENTIALS],
      preset: { port: 22 },
      onChange: () => key && !isKeyOf(read()) && setKey(null),
    },
  );
  const isKeyOf = ({ address, port }) => key.address === address && key.port === port;

  function read() {
    const { address, port, user, path } = fields.readValues();
    return { address: address.trim().replace(/^\[|\]$/g, ""), port: port ?? 22, user: user.trim(), path: path.trim() };
  }

  function setKey(found) {
    key = found;
    shownKey.replaceChildren(key ? hostKey(key) : "");
    onChange();
  }

  return {
    element: h("div", {}, fields.element, shownKey),
    button: () => t(key ? "import.connect" : "install.look"),
    note: () => t(key ? "install.confirm" : "install.first"),
    isWholeHost: () => !read().path,
    showErrors: fields.showErrors,
    async prepare(status) {
      const place = read();
      const missing = ["address", ...(platform === "physical" ? ["path"] : [])].filter((name) => !place[name]);
      if (fields.showErrors(missing.map((name) => ({ pointer: name, detail: t("import.required") })))) return null;
      if (key) {
        const secrets = Object.entries(fields.values()).filter(([name]) => CREDENTIALS.includes(name));
        return { source: sourceAddress(platform, place), host_key: key.fingerprint, ...Object.fromEntries(secrets) };
      }
      status.textContent = t("install.looking");
      const host = { address: place.address, port: place.port };
      setKey({ ...(await send("POST", "/v1/installations/host-key", host)), ...host });
      shownKey.scrollIntoView({ block: "center" });
      return null;
    },
    end: () => CREDENTIALS.forEach((name) => fields.fill(name, "")),
  };
}
