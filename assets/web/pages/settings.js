// Settings: the user's own account, plans, all users, and API tokens.
import { fact } from "../components/detail_panel.js";
import { h, icon } from "../components/dom.js";
import { confirm, impactList } from "../components/forms/dialog.js";
import { languageAndTheme } from "../components/frame/appearance.js";
import { tag } from "../components/lists/entry_lines.js";
import { stateMark } from "../components/status.js";
import { time } from "../components/time.js";
import { toast } from "../components/toast.js";
import { writeButton } from "../components/write_buttons.js";
import { currentUser, get, replaceToken, send } from "../http.js";
import { number, t } from "../i18n.js";
import { isAllowed, mayOpenForm } from "../permissions.js";
import { to } from "../router.js";
import { loadState, reloadSoon, rowsOf, watch } from "../store.js";
import { factorButtons, factorText, resetFactor } from "./access/second_factor.js";
import { changeRole, deleteUser } from "./access/user_dialogs.js";
import { defaultModelSection } from "./node/processors.js";
import { retentionSection } from "./retention.js";
import { planLine } from "./vm/plans.js";

const label = (text, input) => h("label", { class: "field" }, h("span", {}, text), input);
const secret = (name, complete) => h("input", { class: "input", type: "password", name, autocomplete: complete });
const button = (text, action, attributes = {}) =>
  writeButton(h("button", { type: "button", class: "btn compact", onclick: action, ...attributes }, text));

async function runAction(path, doneText, name, lists) {
  try {
    await send("POST", path);
    lists.forEach((list) => reloadSoon(list, 0));
    toast(t(doneText, { name }));
  } catch (problem) {
    toast(problem.message, "fault");
  }
}

function changeOwnPassword() {
  confirm({
    title: t("password.own"),
    button: t("password.change"),
    equivalent: { line: "", method: "POST", path: "/v1/auth/password", body: { current: "…", new: "…" } },
    body: [
      label(t("password.current"), secret("current", "current-password")),
      label(t("sign-in.new"), secret("fresh", "new-password")),
    ],
    async action(form) {
      const answer = await send("POST", "/v1/auth/password", { current: form.get("current"), new: form.get("fresh") });
      replaceToken(answer.token);
      toast(t("password.changed"));
    },
  });
}

function setPassword(user) {
  const path = `/v1/users/${encodeURIComponent(user.id)}/password`;
  confirm({
    title: t("password.of", { name: user.email }),
    button: t("password.set", { name: user.email }),
    equivalent: { line: `girginosvm user password ${user.email}`, method: "POST", path, body: { password: "…" } },
    body: [h("p", {}, t("password.of.say")), label(t("sign-in.new"), secret("fresh", "new-password"))],
    async action(form) {
      await send("POST", path, { password: form.get("fresh") });
      toast(t("password.changed"));
    },
  });
}

// The active tokens that a user created: they are revoked with the account.
function activeTokensOf(user) {
  const names = [...rowsOf("tokens").values()]
    .filter((token) => token.created_by === user.email && token.state === "active")
    .map((token) => token.name);
  return names.length ? [["key", t("disable.tokens", { names: names.join(", ") }), "", t("disable.revoked")]] : [];
}

function disable(user) {
  const path = `/v1/users/${encodeURIComponent(user.id)}/disable`;
  confirm({
    title: t("disable.title", { name: user.email }),
    danger: true,
    button: t("disable.do", { name: user.email }),
    equivalent: { line: `girginosvm user disable ${user.email}`, method: "POST", path },
    body: [
      impactList([
        [
          "key",
          t(user.sessions === 1 ? "user.sessions.one" : "user.sessions", { n: number(user.sessions) }),
          "",
          t("disable.ended"),
        ],
        ...activeTokensOf(user),
      ]),
    ],
    async action() {
      await send("POST", path);
      reloadSoon("users", 0);
    },
  });
}

function revoke(token) {
  const path = `/v1/tokens/${encodeURIComponent(token.id)}`;
  confirm({
    title: t("revoke.title", { name: token.name }),
    danger: true,
    button: t("revoke.do", { name: token.name }),
    equivalent: { line: `girginosvm token revoke ${token.name}`, method: "DELETE", path },
    body: [h("p", {}, t("revoke.say"))],
    async action() {
      await send("DELETE", path);
      reloadSoon("tokens", 0);
    },
  });
}

function userLine(user) {
  const name = user.email;
  return h(
    "li",
    {},
    h("span", { class: "mark-cell" }, stateMark(user.disabled ? "disabled" : "active")),
    h("b", { class: "strong clip" }, name),
    h("span", { class: "muted" }, t(`role.${user.role}`)),
    user.second_factor && tag(t("factor")),
    h(
      "span",
      { class: "muted hide-narrow" },
      user.must_change_password
        ? t("user.must-change")
        : t(user.sessions === 1 ? "user.sessions.one" : "user.sessions", { n: number(user.sessions) }),
    ),
    h(
      "span",
      { class: "end btns user-buttons" },
      user.second_factor &&
        name !== currentUser()?.name &&
        button(t("factor-reset"), () => resetFactor(user), { "aria-label": t("factor-reset.do", user) }),
      !user.provider &&
        button(t("password.set-short"), () => setPassword(user), { "aria-label": t("password.set", { name }) }),
      !user.provider && button(t("user-role"), () => changeRole(user), { "aria-label": `${t("user-role")} ${name}` }),
      user.disabled
        ? button(
            t("enable"),
            () => runAction(`/v1/users/${encodeURIComponent(user.id)}/enable`, "said.enabled", name, ["users"]),
            { "aria-label": t("enable.of", { name }) },
          )
        : button(t("disable"), () => disable(user), { "aria-label": t("disable.of", { name }) }),
      button(t("delete"), () => deleteUser(user), { "aria-label": `${t("delete")} ${name}` }),
    ),
  );
}

function tokenLine(token) {
  return h(
    "li",
    {},
    h("span", { class: "mark-cell" }, stateMark(token.state)),
    h("b", { class: "strong clip" }, token.name),
    h("span", { class: "muted" }, t(`role.${token.role}`)),
    h(
      "span",
      { class: "muted hide-narrow" },
      token.expires_at ? t("token.until", { when: "" }) : t("token.forever"),
      token.expires_at && time(token.expires_at),
    ),
    h("span", { class: "muted hide-narrow" }, token.created_by),
    h(
      "span",
      { class: "end" },
      token.state === "active" &&
        button(t("revoke"), () => revoke(token), { "aria-label": t("revoke.of", { name: token.name }) }),
    ),
  );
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
        button(t("sessions.end"), endSession, { "aria-label": t("sessions.end.of", { name: session.address }) }),
    ),
  );
}

function listSection(kind, title, lineOf, emptyText, add, address) {
  const { loaded, problem } = loadState(kind);
  const rows = [...rowsOf(kind).values()];
  return h(
    "section",
    { class: "section" },
    h(
      "div",
      { class: "section-head" },
      h("h2", {}, title),
      h("span", {}, loaded ? number(rows.length) : ""),
      h(
        "span",
        { class: "end" },
        mayOpenForm(address) && h("a", { class: "btn compact", href: address }, icon("plus"), add),
      ),
    ),
    problem
      ? h("p", { class: "secondary pad" }, problem.message)
      : rows.length
        ? h("ul", { class: "lines" }, rows.map(lineOf))
        : h("p", { class: "muted pad" }, loaded ? emptyText : t("loading")),
  );
}

/** The page. */
export function settingsPage() {
  const element = h("div", { class: "page" });
  const retention = retentionSection();
  const cpuModel = defaultModelSection();
  let account = null;
  let sessions = [];
  const loadSessions = () =>
    get("/v1/auth/sessions")
      .then((answer) => {
        sessions = answer.items;
        draw();
      })
      .catch(() => {});
  function loadAccount() {
    get("/v1/auth/whoami")
      .then((answer) => {
        account = answer;
        draw();
      })
      .catch(() => {});
    loadSessions();
  }
  function draw() {
    element.replaceChildren(
      h(
        "div",
        { class: "head" },
        h("h1", { class: "same" }, t("place.settings")),
        h(
          "span",
          { class: "end btns" },
          h("a", { class: "btn compact", href: to("settings", "sign-in") }, t("settings.sign-in")),
          h("a", { class: "btn compact", href: to("settings", "modules") }, t("settings.modules")),
        ),
      ),
      h(
        "div",
        { class: "stack" },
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
            !account?.provider && button(t("password.own.short"), changeOwnPassword),
            account && factorButtons(account, loadAccount),
          ),
        ),
        sessions.length > 0 &&
          h(
            "section",
            { class: "section" },
            h("div", { class: "section-head" }, h("h2", {}, t("sessions.own")), h("span", {}, number(sessions.length))),
            h(
              "ul",
              { class: "lines" },
              sessions.map((session) => sessionLine(session, loadSessions)),
            ),
          ),
        listSection(
          "plans",
          t("settings.plans"),
          planLine,
          t("vm-plan.none"),
          t("vm-plan.create"),
          to("settings", "plans", "new"),
        ),
        cpuModel,
        isAllowed("user.read") &&
          listSection(
            "users",
            t("settings.people"),
            userLine,
            "",
            t("user.create"),
            to("settings", "users", "new"),
          ),
        isAllowed("token.read") &&
          listSection(
            "tokens",
            t("settings.tokens"),
            tokenLine,
            t("token.none"),
            t("token.create"),
            to("settings", "tokens", "new"),
          ),
        retention,
      ),
    );
  }
  const stops = ["plans", "users", "tokens"]
    .filter((kind) => isAllowed(`${kind.slice(0, -1)}.read`))
    .map((kind) => watch(kind, draw));
  loadAccount();
  draw();
  return { element, crumbs: () => [[t("place.settings"), ""]], end: () => stops.forEach((stop) => stop()) };
}
