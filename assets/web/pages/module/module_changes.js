// Who has changed modules and licences, the newest change first.
import { h } from "../../components/dom.js";
import { detail } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { actorText, eventText } from "../../components/server_messages.js";
import { time } from "../../components/time.js";
import { t } from "../../i18n.js";

/** Returns {element, end()}. */
export const moduleChanges = () =>
  loadedList({
    path: "/v1/modules/audit?limit=20",
    tables: ["module", "module_key"],
    title: t("module-changes"),
    lines: (events) =>
      events.map((event) =>
        h("li", {}, h("div", { class: "grow" }, eventText(event), detail(time(event.at), actorText(event), event.why))),
      ),
    emptyText: t("module-changes.none"),
  });
