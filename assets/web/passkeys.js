// Asks the browser for passkeys (WebAuthn). The panel and the portal share it, since their routes have the same form.
import { send } from "./http.js";
import { dateTime, loadTexts, t } from "./i18n.js";

await loadTexts("passkeys");

const BINARY_FIELDS = ["clientDataJSON", "attestationObject", "authenticatorData", "signature", "userHandle"];
// Options are valid for five minutes. The rest is left for the prompt of the browser.
const REUSE_OPTIONS_MS = 270_000;

const decode = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
const encode = (buffer) =>
  btoa(String.fromCharCode(...new Uint8Array(buffer))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
const descriptor = (id) => ({ type: "public-key", id: decode(id) });
const isHere = ({ host }) => host === location.hostname;
const post = (path, body) => send("POST", path, body);

/** Let the browser "create" or "get" a passkey. Returns its answer as JSON text. */
async function askBrowser(method, options) {
  if (!globalThis.PublicKeyCredential) throw new Error(t("passkey.unsupported"));
  const publicKey = { ...options, challenge: decode(options.challenge) };
  // For the user's privacy, browsers do not say whether the user has cancelled, or has no passkey.
  const { id, type, response } = await navigator.credentials[method]({ publicKey }).catch(({ name }) => {
    throw new Error(t(name === "InvalidStateError" ? "passkey.on-device" : "passkey.no-answer"));
  });
  const fields = BINARY_FIELDS.filter((name) => response[name]).map((name) => [name, encode(response[name])]);
  return JSON.stringify({ id, rawId: id, type, response: Object.fromEntries(fields) });
}

/** The `assertion` of one of `passkeys`, or of any if there are none. `isAlone`: it replaces the password, too. */
export async function sign(passkeys, isAlone) {
  const { public_key: options } = await post("/v1/auth/passkeys/challenge", { origin: location.origin });
  if (passkeys.length && !passkeys.some(isHere)) throw new Error(t("passkey.elsewhere", passkeys.at(-1)));
  return askBrowser("get", {
    ...options,
    allowCredentials: passkeys.filter(isHere).map((passkey) => descriptor(passkey.credential_id)),
    // A passkey works alone only after its device has verified the user at a sign-in with the password.
    userVerification: isAlone ? "required" : "preferred",
  });
}

/** The passkeys that the problem `code-required` lists. */
export const passkeysIn = ({ faults }) =>
  faults.map(({ pointer, detail }) => ({ host: pointer.split("/").pop(), credential_id: detail }));

/** Whether a passkey of `list`, the answer of `GET /v1/auth/passkeys`, works at this address. */
export const canSign = (list) => list.origins.includes(location.origin) && list.items.some(isHere);

/** Whether the user of `list` has any second factor. */
export const hasFactor = (list) => list.has_app || list.items.length > 0;

/** The values of a form that confirms a change. Unless it has a code, a passkey signs if there is one. */
export const withProof = async (values, list) =>
  values.code || !canSign(list) ? values : { ...values, assertion: await sign(list.items, !values.password) };

const askForOptions = async (values, postAs) =>
  (await postAs("/v1/auth/passkeys/options", { ...values, origin: location.origin })).public_key;

const create = (options) =>
  askBrowser("create", {
    ...options,
    user: { ...options.user, id: decode(options.user.id) },
    excludeCredentials: options.excludeCredentials.map(({ id }) => descriptor(id)),
  });

/** Create a user's first passkey and store it. `values`: its name, and the password. */
export const addPasskey = async (values, postAs) =>
  postAs("/v1/auth/passkeys", { name: values.name, attestation: await create(await askForOptions(values, postAs)) });

/** The action of one dialog that adds a passkey. After a cancelled prompt it needs no new proof, which may cost a code. */
export function addAction(list) {
  let [options, reuseUntil] = [null, 0];
  return async (values) => {
    if (Date.now() >= reuseUntil) {
      options = await askForOptions(await withProof(values, list), post);
      reuseUntil = Date.now() + REUSE_OPTIONS_MS;
    }
    const attestation = await create(options);
    reuseUntil = 0;
    return post("/v1/auth/passkeys", { name: values.name, attestation });
  };
}

/** Why no passkey can be added at this address, or an empty text. */
export function obstacleText({ origins }) {
  if (origins.includes(location.origin)) return "";
  return origins.length ? t("passkeys.other-address", { url: origins[0] }) : t("passkeys.no-name");
}

/** The short facts about a passkey in a list. */
export const passkeyDetails = (passkey) => [
  t("passkey.for", passkey),
  passkey.last_used_at ? t("passkey.used", { time: dateTime(passkey.last_used_at) }) : t("passkey.unused"),
];

/** What is wrong with a passkey, or an empty text. */
export function passkeyWarning({ usable, verified, needs_password: needsPassword, counter_failed_at: failedAt }) {
  if (failedAt) return t("passkey.copied", { time: dateTime(failedAt) });
  if (!usable) return t("passkey.unusable");
  if (!verified) return t("passkey.not-verified");
  return needsPassword ? t("passkey.needs-password") : "";
}

/** What the deletion of one passkey of `list` leads to. */
export const deletionText = (list) =>
  t(list.has_app || list.items.length > 1 ? "passkey.delete.say" : "passkey.delete.last");
