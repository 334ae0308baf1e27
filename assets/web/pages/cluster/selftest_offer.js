// Offers the acceptance test on the overview: until it has run, after it has failed, and when hosts have changed.
import { h } from "../../components/dom.js";
import { liveAnswer } from "../../components/live_answer.js";
import { statusNote } from "../../components/status_note.js";
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";

const MAX_NAMES = 5;

function offer({ state, changes }) {
  const names = [...new Set(changes.map((change) => change.node))];
  const listed = names.slice(0, MAX_NAMES).join(", ") + (names.length > MAX_NAMES ? "…" : "");
  const link = h("p", {}, h("a", { class: "link", href: to("cluster", "selftest") }, t("selftest.open")));
  if (state === "never") return statusNote("unknown", t("selftest.state.never"), t("selftest.say"), link);
  if (state === "failed") return statusNote("attn", t("selftest.state.failed"), "", link);
  if (state === "incomplete") return statusNote("unknown", t("selftest.state.incomplete"), "", link);
  return state === "passed" && names.length ? statusNote("unknown", t("selftest.changed"), listed, link) : null;
}

/** The note, which is hidden while there is nothing to say, and `end()` to stop updating it. */
export function selftestOffer() {
  const element = h("div", { class: "page-notes selftest-offer", hidden: true });
  if (!isAllowed("selftest.read")) return { element, end() {} };
  function show(note) {
    element.hidden = !note;
    element.replaceChildren(note ?? "");
  }
  const tables = ["selftest_run", "node_release", "member"];
  const live = liveAnswer(
    "/v1/selftest/cluster?brief=true",
    tables,
    (answer) => show(offer(answer)),
    () => show(null),
  );
  return { element, end: live.end };
}
