// The dialog that starts the VMs of the connected node which wait for a quorum.
import { refreshCluster } from "../../cluster_state.js";
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("incident");

const PATH = "/v1/host/waiting-vms/start";

/** `names`: the VMs that wait on the node. */
export const openStartWaiting = (node, names) =>
  confirm({
    title: t("waiting.title", { node }),
    body: [
      h("p", {}, t("waiting.vms", { names: names.join(", ") })),
      h("div", { class: "waiting-risk" }, statusNote("fault", t("waiting.risk"), t("waiting.risk.say"))),
      h("p", {}, t("waiting.event")),
    ],
    button: t("waiting.start"),
    danger: true,
    needsQuorum: false,
    name: node,
    nameLabel: (name) => t("waiting.type", { name }),
    equivalent: { line: "girginosvm node start-waiting-vms", method: "POST", path: PATH, body: { confirm: true } },
    action: () => send("POST", "/v1/host/waiting-vms/start", { confirm: true }),
    afterwards() {
      toast(t("waiting.started", { node }));
      refreshCluster();
    },
  });
