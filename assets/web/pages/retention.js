// How long the cluster keeps events and operations, and a dialog to change it.
import { fact } from "../components/detail_panel.js";
import { h } from "../components/dom.js";
import { confirm } from "../components/forms/dialog.js";
import { toast } from "../components/toast.js";
import { writeButton } from "../components/write_buttons.js";
import { get, send } from "../http.js";
import { number, t } from "../i18n.js";
import { isAllowed } from "../permissions.js";

const PATH = "/v1/retention";
const FIELDS = { event_days: "retention.events", operation_days: "retention.operations" };
const daysText = (days) => (days ? t("retention.days", { n: number(days) }) : t("retention.ever"));

/** The section; it loads its content itself. */
export function retentionSection() {
  const facts = h("dl", { class: "facts pad" });
  const buttonPlace = h("span", { class: "end" });
  const element = h(
    "section",
    { class: "section retention", hidden: true },
    h("div", { class: "section-head" }, h("h2", {}, t("retention.title")), buttonPlace),
    facts,
  );
  function show(limits) {
    facts.replaceChildren(...Object.entries(FIELDS).flatMap(([name, key]) => fact(t(key), daysText(limits[name]))));
    if (isAllowed("event.retain"))
      buttonPlace.replaceChildren(
        writeButton(
          h(
            "button",
            { type: "button", class: "btn compact", onclick: () => changeRetention(limits, show) },
            t("retention.change"),
          ),
        ),
      );
    element.hidden = false;
  }
  get(PATH).then(show, () => {});
  return element;
}

function changeRetention(limits, show) {
  const valuesOf = (form) => Object.fromEntries(Object.keys(FIELDS).map((name) => [name, Number(form.get(name))]));
  const line = (values) =>
    Object.entries(values)
      .map(([name, days]) => ` --${name.replace("_", "-")} ${days}`)
      .join("");
  const field = ([name, key]) =>
    h(
      "label",
      { class: "field" },
      h("span", {}, t(key)),
      h("input", {
        class: "input",
        type: "number",
        name,
        min: "0",
        max: "36500",
        required: true,
        value: String(limits[name]),
      }),
    );
  confirm({
    title: t("retention.ask"),
    button: t("retention.do"),
    danger: true,
    equivalent: (form) => ({
      line: `girginosvm event retention set${line(valuesOf(form))} --yes`,
      method: "POST",
      path: PATH,
      body: valuesOf(form),
    }),
    body: [h("p", {}, t("retention.say")), ...Object.entries(FIELDS).map(field)],
    async action(form) {
      show(await send("POST", PATH, valuesOf(form)));
      toast(t("retention.changed"));
    },
  });
}
