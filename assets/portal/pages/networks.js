// The private networks (VPCs) of the customer.
import { h, icon } from "../components/dom.js";
import { formDialog, nameField, textField } from "../components/form.js";
import { checkbox } from "../components/forms/fields.js";
import { button, card, emptyState, moreMenu, pageHead, row, rows } from "../components/parts.js";
import { get } from "../http.js";
import { t } from "../i18n.js";
import { live } from "../live.js";
import { change } from "../operations.js";
import { mayChange } from "../permissions.js";
import { projectField } from "./create.js";

/** A range that none of the networks has, so that a VM can join all of them. */
function freeRange(vpcs) {
  const ranges = Array.from({ length: 256 }, (_, n) => `10.${n}.0.0/24`).slice(10);
  return ranges.find((range) => vpcs.every((vpc) => vpc.cidr !== range)) ?? "";
}

const createDialog = ({ items: vpcs, gateway_offered: hasGateway }, offers) =>
  formDialog({
    title: t("vpc.create.title"),
    fields: [
      nameField(),
      textField(t("vpc.range"), "cidr", { value: freeRange(vpcs) }, t("vpc.range.say")),
      projectField(offers),
      hasGateway ? checkbox(t("vpc.isolate"), { name: "isolated" }) : h("p", { class: "muted" }, t("vpc.no-gateway")),
    ],
    submit: t("create.do"),
    action: (values) =>
      change("POST", "/v1/vpcs", { ...values, isolated: !hasGateway || "isolated" in values }, t("vpc.create.done", values)),
  });

const deleteDialog = (vpc) =>
  formDialog({
    title: t("delete.title", vpc),
    loses: t("vpc.delete.loses", vpc),
    name: vpc.name,
    submit: t("delete.do"),
    action: () => change("DELETE", `/v1/vpcs/${vpc.id}`, {}, t("delete.done", vpc)),
  });

function vpcRow(vpc, offers) {
  const members = vpc.vms.length ? t("vpc.vms", { list: vpc.vms.join(", ") }) : t("vpc.no-vms");
  const remove = mayChange() && !vpc.vms.length && { text: t("delete"), danger: true, action: () => deleteDialog(vpc) };
  const details = [h("code", {}, vpc.cidr), offers.projects.length > 1 && vpc.project, vpc.isolated && t("vpc.isolated"), members];
  return row(vpc.id, vpc.name, details, moreMenu(vpc.name, [remove]));
}

function draw([vpcs, offers]) {
  const hasRoom = vpcs.items.length < vpcs.limit;
  const create = mayChange() && hasRoom && button([icon("plus"), t("vpc.create")], () => createDialog(vpcs, offers), "primary");
  if (!vpcs.items.length) return emptyState("network", t("vpcs.none"), t("vpcs.say"), create);
  const title = t("vpcs.count", { used: vpcs.items.length, limit: vpcs.limit });
  return card({ title, text: t("vpcs.next"), buttons: create }, rows(vpcs.items.map((vpc) => vpcRow(vpc, offers))));
}

export const networksPage = () => [pageHead(t("vpcs")), live(() => Promise.all([get("/v1/vpcs"), get("/v1/offers")]), draw)];
