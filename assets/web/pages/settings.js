// The tab General of the settings: the user's own account and sessions, and settings of the whole cluster.
import { fact } from "../components/detail_panel.js";
import { h } from "../components/dom.js";
import { confirm } from "../components/forms/dialog.js";
import { labelled } from "../components/forms/fields.js";
import { languageAndTheme } from "../components/frame/appearance.js";
import { time } from "../components/time.js";
import { toast } from "../components/toast.js";
import { beginSession, currentUser, get, send } from "../http.js";
import { number, t } from "../i18n.js";
import { seesCluster } from "../permissions.js";
import { to } from "../router.js";
import { caSection } from "./access/cluster_ca.js";
import { passkeysSection } from "./access/passkeys.js";
import { factorButtons, factorText } from "./access/second_factor.js";
import { defaultModelSection } from "./node/processors.js";
import { retentionSection } from "./retention.js";
import { rowButton, settingsTab } from "./settings_frame.js";
import { clusterDefaults } from "./vm_defaults.js";

const secret = (name, complete) => h("input", { class: "input", type: "password", name, autocomplete: complete });

function changeOwnPassword() {
  confirm({
    title: t("password.own"),
    button: t("password.change"),
    equivalent: { line: "", method: "POST", path: "/v1/auth/password", body: { current: "…", new: "…" } },
    body: [
      labelled(t("password.current"), secret("current", "current-password")),
      labelled(t("sign-in.new"), secret("fresh", "new-password")),
    ],
    async action(form) {
      const answer = await send("POST", "/v1/auth/password", { current: form.get("current"), new: form.get("fresh") });
      beginSession(answer);
      toast(t("password.changed"));
    },
  });
}

function sessionLine(session, reload) {
  const endSession = async () => {
    try {
      await send("DELETE", `/v1/auth/sessions/${encodeURIComponent(session.id)}`);
      reload();
    } catch (problem) {
      toast(problem.message, "fault");
    }
  };
  return h(
    "li",
    {},
    h("b", { class: "strong clip" }, session.address),
    h("span", { class: "muted" }, time(session.began_at)),
    h("span", { class: "muted hide-narrow" }, session.here ? t("sessions.here") : ""),
    h(
      "span",
      { class: "end" },
      !session.here &&
        rowButton(t("sessions.end"), endSession, { "aria-label": t("sessions.end.of", { name: session.address }) }),
    ),
  );
}

const accountSection = (account, reload) =>
  h(
    "section",
    { class: "section" },
    h(
      "div",
      { class: "section-head" },
      h("h2", {}, t("settings.you")),
      h("span", { class: "end btns" }, languageAndTheme()),
    ),
    h(
      "dl",
      { class: "facts pad" },
      fact(t("col.name"), currentUser()?.name),
      fact(t("field.role"), account && t(`role.${account.role}`), account && t(`role.${account.role}.say`)),
      fact(t("factor"), account && factorText(account)),
    ),
    h(
      "p",
      { class: "pad btns" },
      !account?.provider && rowButton(t("password.own.short"), changeOwnPassword),
      account && factorButtons(account, reload),
    ),
  );

const sessionsSection = (sessions, reload) =>
  h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h2", {}, t("sessions.own")), h("span", {}, number(sessions.length))),
    h(
      "ul",
      { class: "lines" },
      sessions.map((session) => sessionLine(session, reload)),
    ),
  );

/** The answer of whoami, with the list of `passkeys` for a user who can have some. */
async function loadAccount() {
  const account = await get("/v1/auth/whoami");
  return account.uses_password ? { ...account, passkeys: await get("/v1/auth/passkeys") } : account;
}

// The navigation lists Customers only once a customer exists, so the settings lead to the first one.
const customersSection = () =>
  h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h2", {}, t("place.customers"))),
    h("p", { class: "muted pad" }, t("settings.customers.say")),
    h("p", { class: "btns" }, h("a", { class: "btn compact", href: to("customers") }, t("settings.customers.open"))),
  );

function generalSections() {
  const element = h("div", { class: "stack" });
  const defaults = seesCluster() ? clusterDefaults() : null;
  const clusterSections = defaults ? [defaults.element, defaultModelSection(), retentionSection(), caSection(), customersSection()] : [];
  let account = null;
  let sessions = [];
  function load() {
    const ignore = () => {}; // the status banner shows that the connection is lost
    loadAccount().then((answer) => draw(answer, sessions), ignore);
    get("/v1/auth/sessions").then(({ items }) => draw(account, items), ignore);
  }
  function draw(newAccount, newSessions) {
    [account, sessions] = [newAccount, newSessions];
    element.replaceChildren(accountSection(account, load), account?.passkeys ? passkeysSection(account.passkeys, load) : "", ...clusterSections);
    if (sessions.length) element.append(sessionsSection(sessions, load));
  }
  draw(account, sessions);
  load();
  return { element, end: () => defaults?.end() };
}

/** The page. */
export const settingsPage = () => settingsTab("", () => [generalSections()]);
