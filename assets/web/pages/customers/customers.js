// The list of customers, the page of one, and the dialogs that change and delete them.
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { liveAnswer } from "../../components/live_answer.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { dateTime, number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { customersTab, suspensionMarks } from "./customer_frame.js";
import { SECTIONS } from "./customer_sections.js";
import { endCustomer } from "./end_dialog.js";
import { createCustomer, labelled, SETTINGS } from "./new_customer.js";
import { customerSuspensionItem } from "./suspension_dialogs.js";

const pageOf = (customer) => to("customers", customer.id);

function change(customer) {
  const names = Object.keys(SETTINGS);
  keyedDialog("ChangeCustomer", "customer-change", customer, {
    fixed: { customer: customer.id },
    formOptions: { overrides: labelled(names), preset: Object.fromEntries(names.map((n) => [n, customer[n]])) },
    adjust: (values) =>
      Object.fromEntries(names.map((n) => [n, values[n] ?? SETTINGS[n]]).filter(([n, value]) => value !== customer[n])),
    isReady: (values) => Object.keys(values).length > 0,
  });
}

function remove(customer) {
  keyedDialog("RemoveCustomer", "customer-delete", customer, {
    fixed: { customer: customer.id },
    danger: true,
    done() {
      toast(t("customer-delete.said", customer));
      go(to("customers"));
    },
  });
}

const menuOf = (customer) =>
  moreMenu(customer.name, [
    ["customer-change", "customer.change", () => change(customer)],
    ...(customer.state === "ending" ? [] : [customerSuspensionItem(customer)]),
    ["customer-delete", "customer.delete", () => remove(customer), true],
    ["customer-end", "customer.delete", () => endCustomer(customer).catch(showFailure), true],
  ]);

const factsOf = (customer) =>
  detail(
    customer.email,
    t("project.count.vms", { n: number(customer.vms) }),
    customer.external_id && `${t("field.customer-external_id")}: ${customer.external_id}`,
  );

const customerLine = (customer) =>
  line(
    h("a", { href: pageOf(customer) }, customer.name),
    [
      ...suspensionMarks(customer.state === "suspended"),
      customer.state === "ending" ? tag(t("customer.ending")) : [],
      customer.self_service ? tag(t("field.customer-self_service")) : [],
    ],
    [factsOf(customer)],
    menuOf(customer),
  );

/** The list. */
export const customersPage = () =>
  customersTab("", () => [
    loadedList({
      path: "/v1/customers?sort=name&limit=1000",
      tables: ["customer", "customer_end", "project", "vm"],
      title: t("place.customers"),
      lines: (rows, hasMore) => [...rows.map(customerLine), hasMore ? line(t("customers.more"), [], []) : []].flat(),
      emptyText: t("customer.none"),
      button: () => changeButton(t("customer-create"), "customer.create", createCustomer),
    }),
  ]);

function summaryOf(customer) {
  const since = customer.suspended_at && t("customer.suspended-since", { time: dateTime(customer.suspended_at) });
  return [
    factsOf(customer),
    customer.notes ? detail(customer.notes) : [],
    customer.state === "ending" ? statusNote("attn", t("customer.ending"), t("customer.ending.say")) : [],
    customer.state === "suspended" ? statusNote("attn", since, customer.suspension_reason) : [],
  ].flat();
}

/** The page of the customer with this ID or name. */
export function customerPage(reference) {
  const [error, head, summary] = [errorBox(), h("div", { class: "head" }), h("div", {})];
  const title = h("h2", { class: "screen-reader-only" }, t("customer.one"));
  const body = h("div", { class: "customer-sections" }, title, error.box, summary);
  let sections = null;
  function show(customer) {
    error.clear();
    head.replaceChildren(h("h1", {}, customer.name), h("div", { class: "btns" }, menuOf(customer)));
    summary.replaceChildren(...summaryOf(customer));
    if (sections) return;
    sections = SECTIONS.map((section) => section(customer));
    body.append(...sections.map((section) => section.element));
  }
  const path = `/v1/customers/${encodeURIComponent(reference)}`;
  const answer = liveAnswer(path, ["customer", "customer_end", "project", "vm"], show, (problem) => error.show(problem));
  return {
    element: h("div", { class: "page customer" }, head, body),
    crumbs: () => [
      [t("place.customers"), to("customers")],
      [t("customer.one"), ""],
    ],
    end: () => [answer, ...(sections ?? [])].forEach((part) => part.end?.()),
  };
}
