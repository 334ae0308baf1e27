// The tab API tokens of the settings.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { storedList } from "../../components/lists/stored_list.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";
import { to } from "../../router.js";
import { reloadSoon } from "../../store.js";
import { rowButton, settingsTab } from "../settings_frame.js";
import { grantRole } from "./grants.js";

function revoke(token) {
  const path = `/v1/tokens/${encodeURIComponent(token.id)}`;
  confirm({
    title: t("revoke.title", { name: token.name }),
    danger: true,
    button: t("revoke.do", { name: token.name }),
    equivalent: { line: `girginosvm token delete ${token.name}`, method: "DELETE", path },
    body: [h("p", {}, t("revoke.say"))],
    async action() {
      await send("DELETE", path);
      reloadSoon("tokens", 0);
    },
  });
}

const tokenLine = (token) =>
  line(
    token.name,
    [stateMark(token.state)],
    detail(
      t(`role.${token.role}`),
      token.expires_at ? h("span", {}, t("token.until", { when: "" }), time(token.expires_at)) : t("token.forever"),
      token.created_by,
    ),
    token.state === "active" && [
      token.role === "none" && rowButton(t("grant"), () => grantRole(`token:${token.name}`)),
      rowButton(t("revoke"), () => revoke(token), { "aria-label": t("revoke.of", token) }),
    ],
  );

/** The page. */
export function tokensPage() {
  const create = { text: t("token.create"), address: to("settings", "tokens", "new") };
  const list = () =>
    storedList({ kind: "tokens", title: t("settings.tokens"), lineOf: tokenLine, emptyText: t("token.none"), create });
  return settingsTab("tokens", () => [list()], create.address);
}
