// Hides the least important columns of a table until it fits its width, which depends on names, tags and language.

// The classes of the columns that give way, in that order. `pages.css` has a rule for each.
const PRIORITIES = ["p6", "p5", "p4", "p3"];

/** `startsOver`: columns that have given way may return. Otherwise they stay hidden, so that nothing jumps. */
export function fitColumns(grid, scroll, startsOver) {
  if (startsOver) grid.classList.remove(...PRIORITIES.map((name) => `without-${name}`));
  for (const name of PRIORITIES) {
    if (!scroll.clientWidth || scroll.scrollWidth <= scroll.clientWidth) return;
    grid.classList.add(`without-${name}`);
  }
}
