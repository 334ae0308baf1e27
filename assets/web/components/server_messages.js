// Messages of the server: in the user's language, or in English if this page does not know their code.
import { causeText, findText, language, t, translateMessage } from "../i18n.js";
import { rowsOf } from "../store.js";
import { h } from "./dom.js";

/** `message`: {code, values}, or null; `text`: the same in English. */
export function translatedElement(sentence, text) {
  const translated = translateMessage(sentence);
  if (translated !== null || !text) return translated ?? "";
  const cause = sentence ? text : causeText(text);
  return cause === text ? h("span", { lang: "en" }, text) : cause;
}

/** What an operation is doing or waiting for, as plain text. */
export const stepText = (operation) => translateMessage(operation.step_said) ?? operation.step;

const reasonText = (word) => findText(`reason.${word.replaceAll(" ", "-")}`) ?? word;

/** libvirt's reason for the state of a VM. */
export const stateReason = (vm) => reasonText(vm.state_reason);

const lowerCase = (word) => word.toLocaleLowerCase(language());

// Values that have a translation.
const VALUE_TEXTS = {
  reason: reasonText,
  what: (word) => findText(`scheduled.${word}`)?.toLocaleLowerCase(language()) ?? word,
  role: (word) => lowerCase(findText(`role.${word}`) ?? word),
  power: (word) => lowerCase(findText(`state.${word}`) ?? word),
};

const eventMessage = ({ text_said: message }) =>
  message && {
    code: message.code,
    values: Object.fromEntries(
      Object.entries(message.values).map(([name, value]) => [name, VALUE_TEXTS[name]?.(value) ?? value]),
    ),
  };

// Without a reason, the stored text ends in a colon.
const englishText = (event) => event.text.replace(/:\s*$/, "");

/** What happened, as plain text; and as an element. */
export const eventText = (event) => translateMessage(eventMessage(event)) ?? englishText(event);
export const eventElement = (event) => translatedElement(eventMessage(event), englishText(event));

/** Who did it. Tokens, nodes and tenants are named as such, since their names may be anything. A new node has only an id. */
export const actorText = ({ actor, actor_kind: kind }) =>
  ["token", "node", "tenant"].includes(kind) ? t(`who.${kind}`, { name: rowsOf("nodes").get(actor)?.name ?? actor }) : actor;
