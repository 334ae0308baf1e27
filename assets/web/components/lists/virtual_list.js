// A scrolled list of lines of any height that builds only the visible ones, so that 10,000 VMs scroll smoothly.
import { h } from "../dom.js";

const EXTRA_HEIGHT = 400;

/**
 * `body`: the element that contains the lines; `none`: an element below them. A line is {id, height, fingerprint,
 * build()}; its element is kept while the fingerprint is the same. `onMove()`: called after each change of the visible
 * lines, `onResize()` after one of the width. The line under a resting pointer keeps its place on the screen: lines
 * that appear above it change the scroll position instead.
 */
export function virtualList(body, placeholder, { onMove = () => {}, onResize = () => {} } = {}) {
  let lines = [];
  let tops = [0];
  let frame = 0;
  let width = 0;
  let lineUnderPointer = null;
  const drawnLines = new Map();
  const topGap = buildGap();
  const bottomGap = buildGap();
  const scroll = h("div", { class: "scroll", onscroll: drawSoon }, body, placeholder);
  body.addEventListener("pointermove", (event) => {
    lineUnderPointer =
      event.pointerType === "mouse" ? (event.target.closest("[data-line]")?.dataset.line ?? null) : null;
  });
  body.addEventListener("pointerleave", () => {
    lineUnderPointer = null;
  });
  new ResizeObserver(() => {
    const other = width !== scroll.clientWidth;
    width = scroll.clientWidth;
    if (other) onResize();
    drawSoon();
  }).observe(scroll);

  function buildGap() {
    return h("div", { class: "gap", "aria-hidden": "true" });
  }

  function drawSoon() {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(draw);
  }

  /** The index of the line at the height `y`. */
  function lineAt(y) {
    let start = 0;
    let end = lines.length;
    while (start < end) {
      const middle = (start + end) >> 1;
      if (tops[middle + 1] <= y) start = middle + 1;
      else end = middle;
    }
    return start;
  }

  const indexOf = (id) => lines.findIndex((line) => line.id === id);

  function element(line) {
    let drawn = drawnLines.get(line.id);
    if (drawn?.fingerprint !== line.fingerprint) {
      drawn = { fingerprint: line.fingerprint, element: line.build() };
      drawn.element.dataset.line = line.id;
      drawnLines.set(line.id, drawn);
    }
    return drawn.element;
  }

  function draw() {
    const from = lineAt(scroll.scrollTop - EXTRA_HEIGHT);
    const until = Math.min(lines.length, lineAt(scroll.scrollTop + (scroll.clientHeight || 800) + EXTRA_HEIGHT) + 1);
    const visibleLines = lines.slice(from, until).map(element);
    const visibleIds = new Set(lines.slice(from, until).map((line) => line.id));
    for (const id of [...drawnLines.keys()]) if (!visibleIds.has(id)) drawnLines.delete(id);
    topGap.style.setProperty("height", `${tops[from]}px`);
    bottomGap.style.setProperty("height", `${tops[lines.length] - tops[until]}px`);
    const parts = [from ? topGap : null, ...visibleLines, until < lines.length ? bottomGap : null].filter(Boolean);
    // Elements that stay are not moved: moving one would take its hover state and highlight it again.
    for (const child of [...body.children]) if (!parts.includes(child)) child.remove();
    parts.forEach((part, n) => {
      if (body.children[n] !== part) body.insertBefore(part, body.children[n] ?? null);
    });
    onMove();
  }

  return {
    scroll,
    draw,
    later: drawSoon,
    /** Show these lines. */
    show(newLines) {
      const previousIndex = lineUnderPointer === null ? -1 : indexOf(lineUnderPointer);
      const previousTop = previousIndex < 0 ? 0 : tops[previousIndex];
      lines = newLines;
      tops = [0];
      for (const line of lines) tops.push(tops.at(-1) + line.height);
      const newIndex = previousIndex < 0 ? -1 : indexOf(lineUnderPointer);
      if (newIndex >= 0 && tops[newIndex] !== previousTop) {
        // The list needs its new height before it can be scrolled there.
        bottomGap.style.setProperty("height", `${tops[lines.length]}px`);
        body.append(bottomGap);
        scroll.scrollTop += tops[newIndex] - previousTop;
      }
      draw();
    },
    /** Scroll until a line is visible, below a heading of `head` pixels. */
    reveal(id, headingHeight = 0) {
      const n = indexOf(id);
      if (n < 0) return;
      const end = tops[n + 1];
      const visibleHeight = scroll.clientHeight;
      if (tops[n] - headingHeight < scroll.scrollTop) scroll.scrollTop = tops[n] - headingHeight;
      else if (end > scroll.scrollTop + visibleHeight) scroll.scrollTop = end - visibleHeight;
      draw();
    },
    /** The element of a visible line, or null. */
    element: (id) => drawnLines.get(id)?.element ?? null,
    /** A length from the styles, in px. */
    length: (name) => parseFloat(getComputedStyle(scroll).getPropertyValue(name)) || 36,
    width: () => scroll.clientWidth,
    end() {
      cancelAnimationFrame(frame);
    },
  };
}
