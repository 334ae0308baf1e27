// The building blocks of the portal's pages.
import { findText, mebibytes, t } from "../i18n.js";
import { h, icon, shape } from "./dom.js";
import { menu } from "./menu.js";
import { toast } from "./toast.js";

const SHAPES = {
  running: "run",
  stopped: "stop",
  building: "work",
  starting: "work",
  stopping: "work",
  deleting: "work",
  working: "work",
  paused: "attn",
  hibernated: "stop",
  suspended: "attn",
  failed: "fault",
  damaged: "fault",
  done: "ok",
  complete: "ok",
};

/** A button that submits no form. `style`: further classes. */
export const button = (content, onclick, style = "") =>
  h("button", { type: "button", class: `btn ${style}`, onclick }, content);

/** A link that looks like a button. */
export const linkButton = (content, href, style = "") => h("a", { class: `btn ${style}`, href }, content);

/** The title of a page, and its buttons. */
export const pageHead = (title, ...buttons) =>
  h("div", { class: "page-head" }, h("h1", {}, title), h("div", { class: "btns" }, buttons));

/** A part of a page: a title, an explanation, buttons beside them, and its content. */
export const card = ({ title, text = "", buttons = [] }, ...content) =>
  h(
    "section",
    { class: "card", "data-key": title },
    h("header", {}, h("div", {}, h("h2", {}, title), text && h("p", {}, text)), h("div", { class: "btns" }, buttons)),
    content,
  );

/** What a page without rows shows: why, and the next step. */
export const emptyState = (iconName, title, text, ...buttons) =>
  h("div", { class: "card nothing" }, icon(iconName), h("h2", {}, title), h("p", {}, text), buttons);

/** A list of `row`s, or `emptyText`. */
export const rows = (items, emptyText = "") =>
  items.length ? h("ul", { class: "rows" }, items) : emptyText && h("p", { class: "no-rows" }, emptyText);

/** A line of a list. `details` stand below the title, and `end` beside it. `key` tells it from the others. */
export const row = (key, title, details, ...end) =>
  h(
    "li",
    { "data-key": key },
    h("div", { class: "row-text" }, h("div", { class: "row-title" }, title), detailLine(details)),
    h("div", { class: "row-end" }, end),
  );

/** Short facts in one line. Empty ones are left out. */
export function detailLine(details) {
  const parts = details.filter(Boolean).map((part, n) => [n > 0 && " · ", part]);
  return h("p", { class: "details" }, parts);
}

/** Terms with their values. Empty ones are left out. */
export function facts(pairs) {
  const lines = pairs.filter(([, value]) => value).map(([term, value]) => [h("dt", {}, term), h("dd", {}, value)]);
  return h("dl", { class: "facts" }, lines);
}

/** The menu with the actions for `name`. False items are left out; without any there is no menu. */
export function moreMenu(name, items, style = "quiet") {
  const label = t("more-for", { name });
  const opener = h("button", { type: "button", class: `btn square ${style}`, "aria-label": label }, icon("more"));
  return items.some(Boolean) ? menu(opener, label, items.filter(Boolean)) : "";
}

/** Links to the parts of a page: [address, text] for each. */
export function tabs(label, links, currentAddress) {
  const link = ([href, text]) => h("a", { href, "aria-current": href === currentAddress && "page" }, text);
  const element = h("nav", { class: "tabs", "aria-label": label }, links.map(link));
  requestAnimationFrame(() => {
    const current = element.querySelector("[aria-current]");
    if (current) element.scrollLeft = current.offsetLeft - (element.clientWidth - current.clientWidth) / 2;
  });
  return element;
}

/** A state as shape and word. */
export function badge(state) {
  const kind = SHAPES[state] ?? "unknown";
  return h("span", { class: `badge ${kind}` }, shape(kind), findText(`state.${state}`) ?? state);
}

/** The state of a VM. A suspension explains more than that it is off. */
export const vmBadge = (vm) => badge(vm.suspended ? "suspended" : vm.state);

/** Whether the state of a VM will change soon. */
export const isChanging = (vm) => vm.operation !== null || SHAPES[vm.state] === "work";

/** The size of a VM or a plan in one line. */
export function sizeText({ vcpu, memory_mb: memory, disk_gb: disk }) {
  const parts = [t("size.vcpu", { n: vcpu }), t("size.memory", { size: mebibytes(memory) })];
  return [...parts, ...(disk ? [t("size.disk", { size: mebibytes(disk * 1024) })] : [])].join(" · ");
}

/** Copy a text to the clipboard, and say so. */
export const copy = (text) =>
  navigator.clipboard.writeText(text).then(
    () => toast(t("copied")),
    () => toast(t("key-show.not-copied"), "fault"),
  );

/** A text with a button that copies it. */
export function copyable(text) {
  const attributes = { type: "button", class: "btn square quiet compact", "aria-label": t("copy.this", { text }) };
  const copyButton = h("button", { ...attributes, onclick: () => copy(text) }, icon("copy"));
  return h("span", { class: "copyable" }, h("code", {}, text), copyButton);
}
