// Requests to the portal. The session is a cookie that scripts cannot read. It replaces the panel's module.
import { findText, language, loadErrorTexts, t, translateMessage } from "./i18n.js";

const TIMEOUT_MS = 30_000;
// Other answers with status 401, such as that to a used link or to too many wrong passwords, leave a session as it is.
const NO_SESSION = ["sign-in-needed", "token-invalid"];
// After this time without input, the requests of a page no longer keep its session from being idle.
const UNATTENDED_MS = 60_000;
let user = null;
let lastInputAt = Date.now();
let confirmIdentity = async () => false;

for (const name of ["keydown", "pointerdown", "pointermove", "wheel"]) {
  addEventListener(name, () => (lastInputAt = Date.now()), { capture: true, passive: true });
}

/** Set the function that asks the user for password or code again, and resolves to whether they were given. */
export function setConfirmation(ask) {
  confirmIdentity = ask;
}

/** A text of the server as a sentence. Without a translation of `message` it is `english`. */
export function serverText(message, english) {
  const text = translateMessage(message) ?? english;
  const beginsWithName = Object.values(message?.values ?? {}).some((value) => text.startsWith(`${value} `));
  return beginsWithName ? text : text.charAt(0).toLocaleUpperCase(language()) + text.slice(1);
}

/** An error: a message, a stable code, a hint, and `faults`: what is wrong with which field. */
export class Problem extends Error {
  constructor(status, { code = "", detail = "", detail_said: message, hint = "", hint_said: hintMessage, errors }) {
    const ownText = findText(`problem.${code}`);
    super(ownText ?? (detail ? serverText(message, detail) : t("problem.status", { status })));
    this.status = status;
    this.code = code;
    // Tenants have no command line.
    this.hint = ownText || hint.includes("girginosvm ") ? "" : serverText(hintMessage, hint);
    this.faults = errors ?? [];
  }
}

/** The Problem for the body of an answer, in the user's language. */
export async function translatedProblem(status, body) {
  await loadErrorTexts();
  return new Problem(status, body);
}

/** The signed-in user as `GET /v1/auth/whoami` describes it, or null. */
export const currentUser = () => user;

/** Ask who is signed in; returns null if nobody is. */
export async function loadUser() {
  try {
    user = await get("/v1/auth/whoami");
  } catch (problem) {
    if (problem.status !== 401) throw problem;
  }
  return user;
}

function endSession(isExpired) {
  user = null;
  dispatchEvent(new CustomEvent("signed-out", { detail: { isExpired } }));
}

/** End the session. Throws Problem if the server was not told, since the cookie is then still valid. */
export async function signOut() {
  await send("POST", "/v1/auth/logout");
  endSession(false);
}

async function request(path, { method = "GET", headers = {}, body } = {}) {
  let answer, text;
  try {
    answer = await fetch(path, {
      method,
      headers: { Accept: "application/json, application/problem+json", "Accept-Language": language(), ...headers },
      body,
      cache: "no-store",
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    text = await answer.text();
  } catch {
    throw new Problem(0, { code: method === "GET" ? "unreachable" : "offline" });
  }
  const isJson = answer.headers.get("Content-Type")?.includes("json");
  const value = isJson && text ? JSON.parse(text) : null;
  if (user && NO_SESSION.includes(value?.code)) endSession(true);
  if (!answer.ok) throw await translatedProblem(answer.status, value ?? {});
  if (text.includes('_said"')) await loadErrorTexts();
  return value;
}

/** The JSON body of a GET request. Empty values of `query` are left out. Throws Problem. */
export function get(path, query = {}) {
  const text = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  const headers = Date.now() - lastInputAt > UNATTENDED_MS ? { "X-Requested-With": "unattended" } : {};
  return request(text ? `${path}?${text}` : path, { headers });
}

// The idempotency keys of changes that got no answer. Sent again, such a change runs only once.
const unansweredKeys = new Map();
// Answers with a secret are never stored, so these routes take no key.
const TAKES_NO_KEY = /^\/v1\/(auth|users|tokens)\b/;

/** Send a change, and return its answer. Throws Problem. */
export async function send(method, path, values = {}) {
  const body = JSON.stringify(values);
  const change = `${method} ${path} ${body}`;
  const key = TAKES_NO_KEY.test(path) ? "" : (unansweredKeys.get(change) ?? crypto.randomUUID());
  const headers = {
    "Content-Type": "application/json",
    "X-Requested-With": "portal",
    ...(key && { "Idempotency-Key": key }),
  };
  unansweredKeys.delete(change);
  try {
    return await request(path, { method, headers, body });
  } catch (problem) {
    if (key && (problem.status === 0 || problem.status >= 500)) unansweredKeys.set(change, key);
    const isConfirmed = problem.code === "identity-unconfirmed" && path !== "/v1/auth/confirm" && (await confirmIdentity());
    if (isConfirmed) return send(method, path, values);
    throw problem;
  }
}

/** The path of a VM, by its ID or name. */
export const vmPath = (vm) => `/v1/vms/${encodeURIComponent(vm)}`;
