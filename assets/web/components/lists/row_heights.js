// Where the rows of a table are, although only the visible ones exist.

/** Rows that all have the height of the first one. Returns {reset(rows), measure(elements), top(n), indexAt(y)}. */
export function equalHeights() {
  let height = 36;
  return {
    reset() {},
    /** Returns whether positions have changed. */
    measure([element]) {
      const previous = height;
      height = element?.getBoundingClientRect().height || height;
      return Math.abs(height - previous) > 0.01;
    },
    top: (n) => n * height,
    indexAt: (y) => Math.floor(y / height),
  };
}

/** The same for rows whose text wraps. A row that has not been drawn yet is taken to be as high as the lowest one. */
export function measuredHeights() {
  const heights = new Map();
  let rows = [];
  let tops = [0];
  let estimate = 36;

  function addUp() {
    tops = [0];
    for (const row of rows) tops.push(tops.at(-1) + (heights.get(row.id) ?? estimate));
  }

  return {
    reset(newRows) {
      rows = newRows;
      addUp();
    },
    measure(elements) {
      const measured = elements.map((element) => [element.dataset.id, element.getBoundingClientRect().height]);
      const changed = measured.filter(([id, height]) => height && !(Math.abs(height - heights.get(id)) < 0.5));
      if (!changed.length) return false;
      if (!heights.size) estimate = Math.min(...changed.map(([, height]) => height));
      for (const [id, height] of changed) heights.set(id, height);
      addUp();
      return true;
    },
    top: (n) => tops[Math.min(n, rows.length)],
    indexAt(y) {
      const next = tops.findIndex((top) => top > y);
      return next < 0 ? rows.length : Math.max(0, next - 1);
    },
  };
}
