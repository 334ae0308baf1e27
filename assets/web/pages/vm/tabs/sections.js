// Builds a tab of a VM from sections, each of which has an address of its own.
import { replaceKeepingFocus } from "../../../components/detail_panel.js";
import { h } from "../../../components/dom.js";

const USER_INPUT = ["wheel", "pointerdown", "keydown"];

/** A section that is drawn from the VM alone. `parts(vm, details)` returns its elements. */
export function drawnSection(parts) {
  const element = h("div", { class: "vm-sections" });
  return { element, update: (vm, details) => replaceKeepingFocus(element, parts(vm, details).filter(Boolean)) };
}

/** Keep `target` in view while the sections of `tab` load, until the user does something. Returns a function that stops it. */
function keepInView(tab, target) {
  const observer = new ResizeObserver(() => target.scrollIntoView({ block: "nearest" }));
  function stop() {
    observer.disconnect();
    USER_INPUT.forEach((type) => removeEventListener(type, stop, true));
  }
  observer.observe(tab);
  USER_INPUT.forEach((type) => addEventListener(type, stop, true));
  return stop;
}

/**
 * A tab with two columns, and sections `above` and `below` both. Each argument maps the last part of an address to a
 * section: {element}, with `update(vm, details)` and `end()` if it needs them.
 */
export function sectionedTab({ above = {}, left, right, below = {} }) {
  const sections = { ...above, ...left, ...right, ...below };
  for (const [name, { element }] of Object.entries(sections)) element.dataset.section = name;
  const elements = (group) => Object.values(group).map(({ element }) => element);
  const column = (group) => h("div", { class: "vm-column" }, elements(group));
  const columns = h("div", { class: "vm-columns" }, column(left), column(right));
  const element = h("div", { class: "vm-column" }, elements(above), columns, elements(below));
  let stopScrolling = () => {};
  return {
    element,
    update: (vm, details) => Object.values(sections).forEach((section) => section.update?.(vm, details)),
    show(name) {
      stopScrolling();
      if (Object.hasOwn(sections, name)) stopScrolling = keepInView(element, sections[name].element);
    },
    end() {
      stopScrolling();
      Object.values(sections).forEach((section) => section.end?.());
    },
  };
}
