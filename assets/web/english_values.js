// Translates English that the server sends without a code: causes that are stored as sentences, such as the errors of
// drivers, and words inside the values of messages.

const PLACEHOLDER = /\{(\w+)\}/g;
// A shorter phrase, such as "disk {name}", would also match texts that it has nothing to do with.
const MIN_WORDS = 3;
// A text of several nodes is "h1: cause; h2: cause". The two words are parts of causes.
const NEXT_NODE = /; (?!run:|available:)(?=[^\s;]+: )/;
const NODE_PREFIX = /^([^\s:]+): (.+)$/s;

const literalsOf = (template) => template.split(/\{\w+\}/);
const escaped = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
const isSpecific = ([template]) => (literalsOf(template).join(" ").match(/[a-z]+/gi)?.length ?? 0) >= MIN_WORDS;

/** The values of `sentence` by placeholder, or null if it is not made from `template`. */
function valuesOf(sentence, { template, literals }) {
  if (!literals.every((literal) => sentence.includes(literal))) return null;
  const match = new RegExp(`^${literals.map(escaped).join("(.*?)")}$`, "s").exec(sentence);
  const names = [...template.matchAll(PLACEHOLDER)].map(([, name]) => name);
  return match && Object.fromEntries(names.map((name, n) => [name, match[n + 1]]));
}

/**
 * A function that returns the translation of an English sentence, or null. Both catalogues have translations by English
 * template. The template with the most text wins, and values that are sentences are translated too.
 */
export function sentenceTranslator(phrases, sentences) {
  const entries = [...Object.entries(phrases).filter(isSpecific), ...Object.entries(sentences)]
    .map(([template, translation]) => ({ template, translation, literals: literalsOf(template) }))
    .sort((a, b) => b.literals.join("").length - a.literals.join("").length);
  const inner = (value) => (value.includes(" ") && translate(value)) || value;

  function byTemplate(sentence) {
    for (const entry of entries) {
      const values = valuesOf(sentence, entry);
      if (values) return entry.translation.replace(PLACEHOLDER, (_, name) => inner(values[name]));
    }
    return null;
  }

  function translate(sentence) {
    const [, node, cause] = NODE_PREFIX.exec(sentence) ?? [];
    if (!node) return byTemplate(sentence);
    const parts = sentence.split(NEXT_NODE);
    if (parts.length > 1) return parts.map(inner).join("; ");
    const translation = translate(cause);
    return translation ? `${node}: ${translation}` : byTemplate(sentence);
  }
  return translate;
}

// An operation's title without its object: "Start: {name}" gives "start".
const operationName = (kind, { findText }) => findText(`op.${kind}`)?.replace(/:? \{name\}$/, "");

/** The labels of "vcpu, memory_mb", if all of them are known. */
function fieldLabels(names, { findText }) {
  const labels = names.split(", ").map((name) => findText(`field.${name}`));
  return labels.includes(null) ? null : labels.join(", ");
}

function pairText(names, { language }) {
  const pair = /^(\S+) and (\S+)$/.exec(names);
  return pair && new Intl.ListFormat(language).format(pair.slice(1));
}

const inLowerCase = (text, { language }) => text && text[0].toLocaleLowerCase(language) + text.slice(1);
const byKey = (prefix) => (word, texts) => inLowerCase(texts.findText(`${prefix}.${word}`), texts);
const cause = (sentence, { causeText }) => causeText(sentence);

/** What a joining node brings: "2 VMs, 1 image". */
function countsText(counts, texts) {
  const nounText = (noun) => inLowerCase(texts.findText(noun === "VM" ? "col.of" : "col.image"), texts) ?? noun;
  return counts.replace(/\b(\d+) (VM|image)s?\b/g, (_, count, noun) => `${count} ${nounText(noun)}`);
}

/** Ports with their purposes: "1996 (panel and API), 1995 (Raft)". */
const portsText = (ports, { causeText }) => ports.replace(/(?<=\()[^)]+/g, (purpose) => causeText(purpose));

// The events of several features have this placeholder, each for something else.
const whatText = (what, texts) =>
  inLowerCase(operationName(what === "shut down" ? "vm.stop" : what, texts), texts) ??
  fieldLabels(what, texts) ??
  countsText(what, texts);

// By the name of a placeholder.
const VALUE_TEXTS = {
  why: cause,
  reason: cause,
  problem: cause,
  detail: cause,
  nodes: pairText,
  names: pairText,
  answers: pairText,
  kind: (kind, texts) => inLowerCase(operationName(kind, texts), texts),
  what: whatText,
  brings: countsText,
  ports: portsText,
  needed: byKey("role"),
  depth: byKey("depth"),
};

/** The value of the placeholder `name` in the user's language. `texts`: {findText, causeText, language}. */
export const valueText = (name, value, texts) =>
  (typeof value === "string" && Object.hasOwn(VALUE_TEXTS, name) && VALUE_TEXTS[name](value, texts)) || value;
