// Asks whether the saved firewall of a VM would let a connection pass.
import { h } from "../../components/dom.js";
import { labelled, selectInput, textInput } from "../../components/forms/fields.js";
import { statusNote } from "../../components/status_note.js";
import { DIRECTIONS, directionText, hasPorts, originText, PROTOCOLS, protocolText } from "../../firewall_rules.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";

const verdictNote = ({ passes, rule, origin }) =>
  statusNote(
    passes ? "ok" : "stop",
    t(passes ? "packet.passes" : "packet.dropped"),
    rule ? t("packet.rule", { n: rule, origin: originText(origin) }) : t("packet.no-address"),
  );

/** `path`: of the firewall. `clear()` removes a result that may no longer be true. */
export function packetTest(path) {
  let requestCount = 0;
  const result = h("div", { role: "status" });
  const port = textInput("port", { inputmode: "numeric" });
  const updatePort = ({ target }) => {
    port.disabled = !hasPorts(target.value);
  };
  const element = h(
    "form",
    { class: "rule-form packet-test", novalidate: true, onsubmit: submit, oninput: clear },
    h("div", { class: "section-head" }, h("h3", {}, t("packet.title"))),
    h("p", { class: "muted small" }, t("packet.say")),
    h(
      "div",
      { class: "field-row" },
      labelled(t("rule.col.direction"), selectInput("direction", DIRECTIONS, directionText)),
      labelled(t("rule.col.protocol"), selectInput("protocol", PROTOCOLS, protocolText, { oninput: updatePort })),
      labelled(t("packet.remote"), textInput("remote")),
      labelled(t("packet.port"), port),
      h("button", { type: "submit", class: "btn" }, t("packet.do")),
    ),
    result,
  );

  function clear() {
    requestCount += 1;
    result.replaceChildren();
  }

  async function submit(event) {
    event.preventDefault();
    const request = (requestCount += 1);
    const query = new URLSearchParams([...new FormData(element)].map(([name, value]) => [name, value.trim()]));
    if (!query.get("port")) query.delete("port");
    const note = await get(`${path}/test?${query}`).then(verdictNote, (problem) => statusNote("fault", problem.message));
    if (request === requestCount) result.replaceChildren(note);
  }

  return { element, clear };
}
