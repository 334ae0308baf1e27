// The assigned and the reserved addresses of a network.
import { section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm } from "../../components/forms/dialog.js";
import { labelled, smallButton, textInput } from "../../components/forms/fields.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { compareAddresses } from "./address_sync.js";

const pathOf = (net, verb) => `/v1/networks/${encodeURIComponent(net.id)}/${verb}`;
const changeButton = (...parts) => writeButton(smallButton(...parts), "network.change");

function reserve(net) {
  function request(fields) {
    const [address, note] = [fields.get("address").trim(), fields.get("note")];
    const line = `girginosvm net address reserve ${net.name} ${quote(address)}${note && ` --notes ${quote(note)}`}`;
    return { method: "POST", path: pathOf(net, "reserve"), body: { address, note }, line };
  }
  const input = textInput("address");
  confirm({
    title: t("reserve.title", { name: net.name }),
    body: [h("p", {}, t("reserve.say")), labelled(t("col.address"), input), labelled(t("reserve.note"), textInput("note"))],
    button: t("reserve.do"),
    equivalent: request,
    async action(fields) {
      const { method, path, body } = request(fields);
      toast(t("reserve.done", await send(method, path, body)));
    },
  });
  input.focus();
}

function release(net, address) {
  const [path, body] = [pathOf(net, "release"), { address }];
  confirm({
    title: t("release.title", body),
    body: h("p", {}, t("release.say")),
    button: t("release.do", body),
    equivalent: { method: "POST", path, body, line: `girginosvm net address release ${net.name} ${address}` },
    action: async () => toast(t("release.done", await send("POST", path, body))),
  });
}

function leaseLine({ address, vm, vm_id: id, mac, since }) {
  const history = `${to("network", "history")}?${new URLSearchParams({ address })}`;
  return h(
    "li",
    {},
    h("a", { class: "num", href: history, title: t("history.title") }, address),
    h("a", { class: "strong clip", href: to("machines", id) }, vm),
    !address.includes(":") && h("span", { class: "muted mono hide-narrow" }, mac),
    h("span", { class: "end" }, time(since)),
  );
}

const reservationLine = (net, { address, note, mac }) =>
  h(
    "li",
    {},
    h("span", { class: "num" }, address),
    h("span", { class: "grow muted" }, [note, mac].filter(Boolean).join(" · ")),
    changeButton(t("release"), () => release(net, address), { "aria-label": t("release.do", { address }) }),
  );

/** The sections for the details of a network. The longest comes last. */
export function addressSections(net) {
  if (!net.cidr && !net.cidr6) return [section(t("net.leases"), [], t("net.unmanaged"))];
  const rows = (list) => [...rowsOf(list).values()].filter((row) => row.network === net.name);
  return [
    section(
      t("net.reserved"),
      rows("reservations").map((reservation) => reservationLine(net, reservation)),
      t("net.no-reserved"),
      changeButton(t("reserve"), () => reserve(net)),
    ),
    section(
      t("net.leases"),
      rows("leases").map(leaseLine),
      t("net.no-leases"),
      changeButton(t("ipam.open"), () => compareAddresses(net)),
    ),
  ];
}
