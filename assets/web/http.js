// Requests to the daemon. They carry the session's token in a header, never in a cookie.
import { causeText, errorText, loadErrorTexts, t, translateMessage } from "./i18n.js";
import { currentUser, dropToken, keepSession, shareSession, signOut } from "./session.js";

export { currentUser, signOut };

/** An error: a message, a stable code, and what is wrong with which field. */
export class Problem extends Error {
  constructor(status, body) {
    // A missing quorum has the same message everywhere, in the user's language.
    const isNoQuorum = body.family === "NoQuorum" && status !== 0;
    const code = body.code ?? (body.type ?? "").split("/").pop();
    super(
      isNoQuorum
        ? t("refused.no-quorum")
        : body.detail
          ? errorText({ ...body, code })
          : body.title || t("problem.status", { status }),
    );
    this.status = status;
    this.code = code;
    this.hint = isNoQuorum ? "" : (translateMessage(body.hint_said) ?? causeText(body.hint) ?? "");
    this.faults = body.faults ?? body.errors ?? [];
  }
}

/** An idempotency key. */
export const newKey = () =>
  crypto.randomUUID?.() ??
  [...crypto.getRandomValues(new Uint8Array(16))].map((n) => n.toString(16).padStart(2, "0")).join("");

function headers(extraHeaders) {
  const bearer = currentUser() ? { Authorization: `Bearer ${currentUser().token}` } : {};
  return { Accept: "application/json, application/problem+json", ...bearer, ...extraHeaders };
}

// `token`: the one that the request was sent with. The session may have another one by now.
async function readProblem(answer, token) {
  let body = {};
  try {
    body = await answer.json();
  } catch {
    /* no JSON: the status is all there is */
  }
  if (token && answer.status === 401) dropToken(token);
  // The next sign-in leads through the set-up of a second factor that has become required.
  if (body.code === "second-factor-required") signOut();
  return translatedProblem(answer.status, body);
}

/** The Problem for the body of an answer, in the user's language. */
export async function translatedProblem(status, body) {
  if (body.detail || body.errors) await loadErrorTexts();
  return new Problem(status, body);
}

/** Send a request; returns the Response, for streams. Throws Problem. */
export async function request(path, { method = "GET", extraHeaders = {}, body, signal } = {}) {
  const token = currentUser()?.token;
  let answer;
  try {
    answer = await fetch(path, {
      method,
      headers: headers(extraHeaders),
      body,
      signal,
      cache: "no-store",
      credentials: "omit",
    });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new Problem(0, { detail: t(method === "GET" ? "problem.offline.read" : "problem.offline"), code: "offline" });
  }
  if (!answer.ok) throw await readProblem(answer, token);
  return answer;
}

// An error inside an answer: the problem of an operation, or the cause in an event or a step.
// Its code is a template, and so has a blank, unlike all other codes. Some problems are plain sentences.
const HAS_ERROR_MESSAGE = /"code":\s*"[^" ]* |"(?:problem|damage|ports)":\s*"[^" ]* /;

/** The JSON body of a GET request. */
export async function get(path, signal) {
  const text = await (await request(path, { signal })).text();
  if (HAS_ERROR_MESSAGE.test(text)) await loadErrorTexts();
  return JSON.parse(text);
}

/** A reason as the event log stores it: one line, 200 characters at most. */
export const headerText = (text) => [...text.replace(/[\p{C}\s]+/gu, " ").trim()].slice(0, 200).join("");

/** The same for a header: percent-encoded if it is not ASCII. */
const encodeHeader = (text) => (/^[\x20-\x7e]*$/.test(text) ? text : encodeURIComponent(text));

/**
 * Whether an action takes no idempotency key: repeating it is a new action or has no effect, and the daemon refuses a
 * key that it cannot store.
 */
export const hasNoIdempotencyKey = (path, method = "") =>
  /^PATCH \/v1\/pools\/[^/]+$/.test(`${method} ${path}`) ||
  /^\/v1\/(auth\/(?!settings)|admin\/|host\/|witness$|selftest$|cluster\/(recover|replace-database)$|installations(\/host-key)?$|membership\/(join|leave|admit)$)/.test(path) ||
  /^\/v1\/(pools\/[^/]+\/(check|claim|disks)|removed-pools\/[^/]+\/release|disks\/retain)$/.test(path) ||
  /^\/v1\/(import-(uploads|links|previews|hosts\/(scan|start))|images\/download$)/.test(path) ||
  /^\/v1\/(backup-keys\/show|backup-policy-previews|backup-destinations\/[^/]+\/test|backups\/(restore|[^/]+\/download))$/.test(path) ||
  /^\/v1\/(vms\/[^/]+\/(console|exec|exec\/here)|(alert-channels|identity-providers)\/[^/]+\/test|update\/bundles)$/.test(path);

/** Send a command. Sent twice with the same `key`, it runs once. `why` is stored in the event log. */
export async function send(method, path, body = {}, key = newKey(), why = "") {
  const extraHeaders = {
    "Content-Type": "application/json",
    ...(hasNoIdempotencyKey(path, method) ? {} : { "Idempotency-Key": key }),
    ...(headerText(why) ? { "X-Why": encodeHeader(headerText(why)) } : {}),
  };
  try {
    const answer = await request(path, { method, extraHeaders, body: JSON.stringify(body) });
    const result = answer.status === 204 ? null : await answer.json();
    // Any request that begins work can have warnings, such as that a copy of an encrypted disk is in clear text.
    if (result?.warnings_said?.length && "operation" in result)
      import("./components/operation_toast.js").then((toasts) => toasts.showWarnings(result));
    return result;
  } catch (problem) {
    if (problem.code !== "vm-hibernated" || !(await isMemoryDiscarded(path, body))) throw problem;
    return send(method, path, body, newKey(), why);
  }
}

// Any change of a hibernated VM can be refused because of its saved memory. The user may then discard that memory.
async function isMemoryDiscarded(path, body) {
  const vmPath = /^\/v1\/vms\/[^/]+/.exec(path)?.[0] ?? (body.vm && `/v1/vms/${encodeURIComponent(body.vm)}`);
  return Boolean(vmPath) && (await import("./pages/vm/vm_pause.js")).offerDiscard(vmPath);
}

/** All rows of a list, page by page. `onPage(rows)` is called after each page but the last. */
export async function fetchAll(path, query = {}, onPage = () => {}) {
  const rows = [];
  let cursor = "";
  do {
    const answer = await get(
      `${path}?${new URLSearchParams({ limit: "1000", ...query, ...(cursor ? { cursor } : {}) })}`,
    );
    rows.push(...answer.items);
    cursor = query.limit ? "" : answer.next;
    if (cursor) onPage(rows);
  } while (cursor);
  return rows;
}

/** Upload a file as the body, with `progress(share)` meanwhile, which fetch cannot report. Throws Problem. */
export function uploadFile(path, file, progress, key = newKey(), signal = null) {
  return new Promise((done, fail) => {
    const request = new XMLHttpRequest();
    const answer = () => {
      try {
        return JSON.parse(request.responseText);
      } catch {
        return {};
      }
    };
    request.open("POST", path);
    const keyHeader = hasNoIdempotencyKey(path) ? {} : { "Idempotency-Key": key };
    for (const [name, value] of Object.entries(headers({ "Content-Type": "application/octet-stream", ...keyHeader })))
      request.setRequestHeader(name, value);
    request.upload.addEventListener("progress", (event) => progress(event.total ? event.loaded / event.total : 0));
    request.addEventListener("load", () =>
      request.status < 300 ? done(answer()) : translatedProblem(request.status, answer()).then(fail),
    );
    request.addEventListener("error", () => fail(new Problem(0, { detail: t("problem.offline"), code: "offline" })));
    request.addEventListener("abort", () => fail(signal?.reason));
    signal?.addEventListener("abort", () => request.abort());
    request.send(file);
  });
}

/** Send a request with the token of a session that has not begun in this tab. */
export async function sendAs(token, path, body) {
  const extraHeaders = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" };
  return (await request(path, { method: "POST", extraHeaders, body: JSON.stringify(body) })).json();
}

/** Begin a session in all tabs, with the daemon's answer to a sign-in or to a change of the password. */
export const beginSession = ({ email, token, role }) => shareSession({ name: email, token, role });

/** Request the current roles of this session; returns whether they have changed. */
export async function refreshRole() {
  const token = currentUser()?.token;
  const { role, projects } = await get("/v1/auth/whoami");
  const access = projects || role === "none" ? await get("/v1/access/own") : undefined;
  const before = currentUser();
  if (!before || before.token !== token) return false;
  keepSession({ ...before, role, access });
  return JSON.stringify([before.role, before.access?.projects]) !== JSON.stringify([role, access?.projects]);
}
