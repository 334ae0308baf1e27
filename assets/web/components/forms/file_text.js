// Reads the files that users choose: text as editors save it, and certificates and keys in DER.
import { t } from "../../i18n.js";
import { h } from "../dom.js";

export const KEY_FILE_TYPES = ".pem,.crt,.cer,.der,.p7b,.p7c,.pfx,.p12,.key,.txt";
// Enough of a file for the node to say that it is too large.
const MAX_KEY_FILE_BYTES = 256 * 1024;

function decode(bytes) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.subarray(0, 2).join()];
  return new TextDecoder(encoding).decode(bytes);
}

/** The text of a file in UTF-8, or in UTF-16 with a byte order mark. */
export const fileText = async (file) => decode(new Uint8Array(await file.arrayBuffer()));

/** The text of a file with certificates or a key. One in DER becomes base64, which the node reads. */
export async function keyFileText(file) {
  const bytes = new Uint8Array(await file.slice(0, MAX_KEY_FILE_BYTES).arrayBuffer());
  const isDer = bytes[0] === 0x30 && (bytes[1] >= 0x80 || bytes.includes(0));
  return isDer ? btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join("")) : decode(bytes);
}

/** A field that fills `textarea` from a file, since one in DER cannot be pasted. */
export function keyFileInput(textarea) {
  async function fill({ target }) {
    if (!target.files.length) return;
    textarea.value = await keyFileText(target.files[0]);
    target.value = ""; // only the text stays, so that emptying it forgets a private key
    for (const type of ["input", "change"]) textarea.dispatchEvent(new Event(type, { bubbles: true }));
  }
  return h("input", { class: "input file", type: "file", "aria-label": t("field.file"), onchange: fill });
}
