// The pinned gateways of a network, and the devices that have claimed their addresses.
import { section } from "../../components/detail_panel.js";
import { h, shape } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm } from "../../components/forms/dialog.js";
import { checkbox, labelled, smallButton, textInput } from "../../components/forms/fields.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";
import { rowsOf } from "../../store.js";

const changeButton = (...parts) => writeButton(smallButton(...parts), "arpguard.change");

function pin(net) {
  function request(fields) {
    const [ip, macs, force] = [fields.get("ip").trim(), fields.get("macs").match(/[^\s,]+/g) ?? [], fields.has("force")];
    const flags = [ip && `--address ${quote(ip)}`, ...macs.map((mac) => `--mac ${quote(mac)}`), force && "--force"];
    const line = [`girginosvm net gateway pin --bridge ${net.name}`, ...flags].filter(Boolean).join(" ");
    return { method: "POST", path: "/v1/arpguard/pins", body: { bridge: net.id, ip, macs, force }, line };
  }
  confirm({
    title: t("pin.title", { name: net.name }),
    body: [
      h("p", {}, t("pin.say")),
      labelled(t("col.gateway"), textInput("ip", { value: net.gateway || net.gateway6 })),
      labelled(t("pin.macs"), textInput("macs")),
      checkbox(t("pin.force"), { name: "force" }),
    ],
    button: t("pin.do"),
    equivalent: request,
    async action(fields) {
      const { method, path, body } = request(fields);
      toast(t("pin.done", await send(method, path, body)));
    },
  });
}

function unpin(net, ip) {
  const [path, body] = ["/v1/arpguard/unpin", { bridge: net.id, ip }];
  confirm({
    title: t("unpin.title", { ip }),
    body: h("p", {}, t("unpin.say")),
    button: t("unpin.do", { ip }),
    danger: true,
    equivalent: { method: "POST", path, body, line: `girginosvm net gateway pin --undo --bridge ${net.name} --address ${ip}` },
    action: async () => toast(t("unpin.done", await send("POST", path, body))),
  });
}

const pinLines = (net, { ip, macs, blocked }) => [
  h(
    "li",
    {},
    h("div", { class: "grow" }, ip, h("p", { class: "muted mono" }, macs.join(", "))),
    changeButton(t("unpin"), () => unpin(net, ip), { "aria-label": t("unpin.do", { ip }) }),
  ),
  ...blocked.map((sender) => h("li", {}, shape("attn"), h("span", { class: "grow" }, t("pin.blocked", sender)))),
];

/** The section for the details of a network. Where the node itself is the gateway, it is shown only with pins. */
export function arpGuardSection(net) {
  const pins = [...rowsOf("pins").values()].filter((row) => row.network === net.name);
  if (net.kind !== "bridge" && !pins.length) return null;
  const lines = pins.flatMap((row) => pinLines(net, row));
  const button = changeButton(t("pin"), () => pin(net));
  return section(t("pin.all"), lines, t("pin.none"), button);
}
