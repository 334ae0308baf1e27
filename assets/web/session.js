// The session that all tabs of this browser share. Each tab keeps its token in memory and in its sessionStorage, so it
// is gone with the last tab. Tabs pass it on through a BroadcastChannel, which, unlike a cookie, reaches no other port.
const STORAGE_KEY = "girginosvm.session";
// How long a new tab waits for the others before it shows the sign-in page. A later answer replaces that page.
const ANSWER_WAIT_MS = 200;

const otherTabs = new BroadcastChannel(STORAGE_KEY);
// Another tab may still offer one of these, until it notices its end.
const endedTokens = new Set();
let session = readSession();

function readSession() {
  try {
    return JSON.parse(sessionStorage.getItem(STORAGE_KEY));
  } catch {
    return null;
  }
}

/** Keep a session, or none, in this tab only. */
export function keepSession(value) {
  session = value;
  try {
    if (value) sessionStorage.setItem(STORAGE_KEY, JSON.stringify(value));
    else sessionStorage.removeItem(STORAGE_KEY);
  } catch {
    /* without storage the session ends with the page */
  }
}

/** The signed-in user, {name, token, role, access}, or null. */
export const currentUser = () => session;

/** Begin a session in this tab, and give it to all other tabs. */
export function shareSession(value) {
  adoptSession(value);
  otherTabs.postMessage({ type: "begun", session });
}

function forgetSession() {
  if (!session) return;
  endedTokens.add(session.token);
  keepSession(null);
  dispatchEvent(new Event("signed-out"));
}

/** Give up a token that the server has refused. Another tab may have a newer one, for example after a new password. */
export function dropToken(token) {
  if (token !== session?.token) return;
  forgetSession();
  otherTabs.postMessage({ type: "wanted" });
}

/** End the session in all tabs, and on the server if it is reachable. */
export function signOut() {
  if (!session) return;
  otherTabs.postMessage({ type: "ended", token: session.token });
  endOnServer(session.token);
  forgetSession();
}

function endOnServer(token) {
  fetch("/v1/auth/logout", {
    method: "POST",
    headers: { Authorization: `Bearer ${token}`, "Content-Type": "application/json" },
    body: "{}",
    credentials: "omit",
    keepalive: true,
  }).catch(() => {});
}

function adoptSession(offered) {
  if (endedTokens.has(offered.token)) return;
  const isSameUser = session?.name === offered.name && session.role === offered.role;
  keepSession(isSameUser ? { ...offered, access: session.access } : offered);
  if (!isSameUser) dispatchEvent(new Event("signed-in"));
}

otherTabs.addEventListener("message", ({ data }) => {
  if (data.type === "wanted" && session) otherTabs.postMessage({ type: "offered", session });
  if (data.type === "begun" || (data.type === "offered" && !session)) adoptSession(data.session);
  if (data.type !== "ended") return;
  endedTokens.add(data.token);
  if (session && session.token !== data.token) endOnServer(session.token);
  forgetSession();
});

if (!session)
  await new Promise((done) => {
    addEventListener("signed-in", done, { once: true });
    setTimeout(done, ANSWER_WAIT_MS);
    otherTabs.postMessage({ type: "wanted" });
  });
