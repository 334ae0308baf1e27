// A note with the shape of a state.
import { h, shape } from "./dom.js";

/** `kind`: a shape; `others`: elements below the text. */
export const statusNote = (kind, title, detail = "", ...others) =>
  h(
    "div",
    { class: `status-note ${kind}` },
    shape(kind),
    h("div", {}, h("p", {}, h("b", {}, title), " ", detail), others),
  );
