// A page below the cluster with one form: to install a host, or to join another cluster.
import { members, watchCluster } from "../../cluster_state.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { mayOpenForm } from "../../permissions.js";
import { go, to } from "../../router.js";
import { withDocumentation } from "../documentation_link.js";
import { h } from "../dom.js";
import { emptyState } from "../empty_state.js";

/** A message in place of the form, with a link to the cluster. */
export const noForm = (title, text) => emptyState(title, text, t("place.cluster"), to("cluster"));

/**
 * The page.
 *
 * `path`: the last part of its address. `buttons`: beside the title. `obstacle` returns an element as long as the form
 * cannot be used in this cluster. `drawForm` gets the page's body and the schemas of all forms; it may return a
 * function that is called at the end of the page.
 */
export function clusterFormPage({ path, title, text, crumb, buttons, obstacle = () => null, drawForm }) {
  const body = h("div", {}, h("p", { class: "secondary" }, t("loading")));
  const element = h(
    "div",
    { class: "page" },
    h(
      "div",
      { class: "head" },
      h("h1", { class: "same" }, title),
      buttons && h("div", { class: "btns end" }, buttons),
      h("p", { class: "description" }, withDocumentation(text, "operate/clustering")),
    ),
    body,
  );
  let isDrawn = false;
  let hasEnded = false;
  let endForm = null;
  function draw() {
    if (!members().length || isDrawn) return;
    const reason = obstacle();
    if (reason) return body.replaceChildren(reason);
    isDrawn = true;
    if (!mayOpenForm(to("cluster", path)))
      return body.replaceChildren(noForm(t("form.not-yours"), t("form.not-yours.say")));
    get("/v1/schema")
      .then((schemas) => {
        if (!hasEnded) endForm = drawForm(body, schemas);
      })
      .catch((problem) => body.replaceChildren(h("p", { class: "err", role: "alert" }, problem.message)));
  }
  const stopWatching = watchCluster(draw);
  draw();
  return {
    element,
    crumbs: () => [
      [t("place.cluster"), to("cluster")],
      [crumb, ""],
    ],
    close: () => go(to("cluster")),
    end() {
      hasEnded = true;
      stopWatching();
      endForm?.();
    },
  };
}

/** The last line of the form: its status, and the buttons to cancel and to submit. */
export const formFoot = (status, submitButton) =>
  h(
    "div",
    { class: "form-foot" },
    status,
    h("div", { class: "btns" }, h("a", { class: "btn", href: to("cluster") }, t("cancel")), submitButton),
  );
