// Lets the browser save something that a script has, since a plain link cannot send the session's token.
import { h } from "./dom.js";

const URL_LIFE_MS = 60_000;

/** `content`: a Blob or a text. */
export function saveFile(name, content) {
  const url = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), URL_LIFE_MS);
}
