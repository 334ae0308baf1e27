// Signing in by OpenID Connect: the way to the provider, and back. This tab keeps the secret that connects the two.
import { currentUser, send } from "../../http.js";
import { t } from "../../i18n.js";

const STORAGE_KEY = "girginosvm.provider-sign-in";
let arrival = takeArrival();

// The provider's answer is removed from the address at once, so that neither history nor a reload repeats it.
function takeArrival() {
  const [, provider] = /^\/sign-in-([^/]+)$/.exec(location.pathname) ?? [];
  if (!provider) return null;
  const answer = new URLSearchParams(location.search);
  const begun = takeBegunSignIn();
  history.replaceState(null, "", `/${begun?.address ?? ""}`);
  if (currentUser()) return null; // another tab has signed in meanwhile
  return { provider, answer, verifier: begun?.provider === provider ? begun.verifier : "" };
}

function takeBegunSignIn() {
  try {
    const begun = JSON.parse(sessionStorage.getItem(STORAGE_KEY));
    sessionStorage.removeItem(STORAGE_KEY);
    return begun;
  } catch {
    return null; /* without storage, none was begun */
  }
}

/** Go to the sign-in page of a provider. Throws Problem. */
export async function leaveForProvider(provider) {
  const { url, verifier } = await send("POST", "/v1/auth/oidc/start", { provider, origin: location.origin });
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify({ provider, verifier, address: location.hash }));
  location.assign(url);
}

/** The new session if the browser has just returned from a provider, or else null. Throws the reason of a failure. */
export async function sessionFromProvider() {
  if (!arrival) return null;
  const { provider, answer, verifier } = arrival;
  arrival = null;
  if (!verifier) throw new Error(t("sign-in.not-begun"));
  if (!answer.get("code")) throw new Error(t("sign-in.refused", { error: answer.get("error") ?? "?" }));
  const [code, state, iss] = ["code", "state", "iss"].map((name) => answer.get(name) ?? "");
  return send("POST", "/v1/auth/oidc/finish", { provider, origin: location.origin, verifier, code, state, iss });
}
