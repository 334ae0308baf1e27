// Join tokens that are still valid: who created them, and a way to revoke them. The token itself is shown only once,
// when it is created.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { get, send } from "../../http.js";
import { number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { watchStream } from "../../store.js";

const PATH = "/v1/membership/tokens";

function revoke({ id }, redraw) {
  const path = `${PATH}/${encodeURIComponent(id)}`;
  confirm({
    title: t("invited.title", { id }),
    danger: true,
    button: t("invited.do"),
    equivalent: { line: `girginosvm cluster token delete ${id}`, method: "DELETE", path },
    body: [h("p", {}, t("invited.say"))],
    async action() {
      await send("DELETE", path);
      toast(t("invited.said", { id }));
      redraw();
    },
  });
}

const tokenLine = (token, redraw) =>
  h(
    "li",
    {},
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong mono" }, token.id),
      h("p", { class: "muted" }, token.created_by, " · ", t("token.until", { when: "" }), time(token.expires_at)),
    ),
    h(
      "span",
      { class: "end" },
      h(
        "button",
        {
          type: "button",
          class: "btn compact",
          "aria-label": t("revoke.of", { name: token.id }),
          onclick: () => revoke(token, redraw),
        },
        t("revoke"),
      ),
    ),
  );

/** The section, hidden while there are no tokens, and `end()` to stop updating it. */
export function joinTokens() {
  const element = h("section", { class: "section join-tokens", hidden: true });
  async function draw() {
    if (!isAllowed("membership.token")) return;
    const answer = await get(`${PATH}?filter=state%3Dactive`).catch(() => null);
    if (!answer) return;
    element.hidden = !answer.items.length;
    element.replaceChildren(
      h("div", { class: "section-head" }, h("h2", {}, t("invited")), h("span", {}, number(answer.items.length))),
      h(
        "ul",
        { class: "lines" },
        answer.items.map((token) => tokenLine(token, draw)),
      ),
    );
  }
  const stopWatching = watchStream((type, data) => {
    if (type === "connection" || data.tables.includes("join_token") || data.tables.includes("member")) draw();
  });
  const clock = setInterval(draw, 60_000); // they run out by themselves
  draw();
  return {
    element,
    end() {
      stopWatching();
      clearInterval(clock);
    },
  };
}
