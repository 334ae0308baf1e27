// Texts, numbers and times in the user's language.
import { sentenceTranslator, valueText } from "./english_values.js";

// Only the catalogues of the language in use are loaded. The server's messages are English already.
const CATALOGUES = { en: ["en"], tr: ["tr", "tr_messages", "tr_problems"] };
// The details and hints of errors are many, so they are loaded with the first error.
const ERROR_CATALOGUES = { tr: ["tr_errors", "tr_sentences"] };
const errorTexts = {};
const sentenceTranslators = {};
// Further catalogues that pages have asked for: "upkeep" stands for en_upkeep.js and tr_upkeep.js.
const parts = new Set();
let hasErrors = false;
const PLACEHOLDER = /\{(\w+)\}/g;
// `{n|a VM|{n} VMs}`: the first form if the value `n` is 1, otherwise the second.
const PLURAL = /\{(\w+)\|((?:[^{}|]|\{\w+\})*)\|((?:[^{}|]|\{\w+\})*)\}/g;
const STORAGE_KEY = "girginosvm.language";
let current = readLanguage();
let catalogue = await loadCatalogue(current);
document.documentElement.lang = current;

async function loadCatalogue(name) {
  const partCount = parts.size;
  const files = [...CATALOGUES[name], ...[...parts].map((part) => `${name}_${part}`)];
  const modules = await Promise.all(files.map((file) => import(`./i18n/${file}.js`)));
  if (parts.size > partCount) return loadCatalogue(name);
  return Object.assign({}, ...modules.map((module) => module.default));
}

/** Add the texts of pages that are not in the first view, for this language and for those that follow it. */
export async function loadTexts(part) {
  parts.add(part);
  const name = current;
  const texts = await loadCatalogue(name);
  if (name === current) catalogue = texts;
}

/** Load the translations of errors. If that fails, errors are shown in English. */
export async function loadErrorTexts() {
  hasErrors = true;
  const name = current;
  if (!ERROR_CATALOGUES[name] || errorTexts[name]) return;
  const imports = ERROR_CATALOGUES[name].map((file) => import(`./i18n/${file}.js`));
  const modules = await Promise.all(imports).catch(() => null);
  if (!modules) return;
  const [phrases, sentences] = modules.map((module) => module.default);
  errorTexts[name] = new Map(Object.entries(phrases));
  sentenceTranslators[name] = sentenceTranslator(phrases, sentences);
}

function readLanguage() {
  let saved = null;
  try {
    saved = localStorage.getItem(STORAGE_KEY);
  } catch {
    /* a private window stores nothing */
  }
  if (saved in CATALOGUES) return saved;
  return navigator.language.toLowerCase().startsWith("tr") ? "tr" : "en";
}

/** The language in use: `en` or `tr`. */
export const language = () => current;

/** Use another language; the caller draws the page again. */
export async function setLanguage(name) {
  catalogue = await loadCatalogue(name);
  current = name;
  if (hasErrors) await loadErrorTexts();
  document.documentElement.lang = current;
  try {
    localStorage.setItem(STORAGE_KEY, current);
  } catch {
    /* as above */
  }
}

/** The text for `key`, with `{name}` replaced by `values.name`. A missing key is shown as it is. */
export function t(key, values = {}) {
  return fill(catalogue[key] ?? key, values);
}

function fill(template, values) {
  const chosen = template.replace(PLURAL, (_, name, one, many) => (String(values[name]) === "1" ? one : many));
  return chosen.replace(PLACEHOLDER, (placeholder, name) => (name in values ? String(values[name]) : placeholder));
}

/** The text for `key`, or null: for keys from the server that this page may not know. */
export function findText(key) {
  return catalogue[key] ?? null;
}

/** Whether a text whose key matches `keys`, or the translation of an error, contains this lower-case word. */
export function occursInTexts(word, keys) {
  const texts = Object.entries(catalogue).flatMap(([key, text]) => (keys.test(key) ? text : []));
  return [...texts, ...(errorTexts[current]?.values() ?? [])].some((text) => text.toLowerCase().includes(word));
}

/** The text for a code and its values; null if this page does not know the code. Then the English text is shown. */
export function translate(key, values = {}) {
  return fillMessage(findText(key), values);
}

/** A cause that the server has only as an English sentence, in the user's language. An unknown one stays as it is. */
export const causeText = (sentence) => (sentence && sentenceTranslators[current]?.(sentence)) || sentence;

/** The value of the placeholder `name`, with its English words in the user's language. */
export const translateValue = (name, value) =>
  current === "en" ? value : valueText(name, value, { findText, causeText, language: current });

function fillMessage(template, values) {
  const texts = Object.entries(values).map(([name, value]) => [
    name,
    Array.isArray(value)
      ? joinMessages(value)
      : typeof value === "number"
        ? number(value)
        : translateValue(name, value),
  ]);
  return template === null || texts.some(([, value]) => value === null)
    ? null
    : fill(template, Object.fromEntries(texts));
}

function joinMessages(sentences) {
  const texts = sentences.map(translateMessage);
  return texts.includes(null) ? null : texts.join(", ");
}

/** The text for a message of the server, {code, values}; null if there is none or its code is unknown. */
export function translateMessage(message) {
  if (!message) return null;
  const { code, values = {} } = message;
  if (findText(`says.${code}`) !== null) return translate(`says.${code}`, values);
  return /^(placed|check|advice)\./.test(code) ? translate(code, values) : translatePhrase(code, values);
}

/** The code of an error's detail or hint is its English template. One without words suits every language. */
function translatePhrase(template, values) {
  const texts = errorTexts[current];
  if (!texts) return null;
  const hasWords = /[a-z]/i.test(template.replace(PLACEHOLDER, ""));
  const word = (kind) => findText(`${kind}.${values[kind]}`)?.toLocaleLowerCase(current) ?? values[kind];
  return fillMessage(texts.get(template) ?? (hasWords ? null : template), {
    ...values,
    resource: texts.get(`resource.${values.resource}`) ?? values.resource,
    role: word("role"),
    state: word("state"),
  });
}

/**
 * The title and the detail of a problem in the user's language. A detail without a translation stays English. In
 * English the detail is enough.
 */
export function errorText({ code, detail, detail_said: message }) {
  const [, failed, all] = (code === "batch-failed" && /^(\d+) of (\d+) VMs failed$/.exec(detail)) || [];
  if (all) return t("batch.failed", { failed: number(failed), all: number(all) });
  const title = findText(`title.${code}`);
  const text = message ? (translateMessage(message) ?? detail) : causeText(detail);
  return title ? `${title}: ${text}` : text;
}

const formats = new Map();

/** A format of `Intl` for the language. It is kept, because making one takes longer than drawing a row. */
function formatOf(kind, options) {
  const key = `${kind} ${current} ${JSON.stringify(options)}`;
  if (!formats.has(key)) formats.set(key, new Intl[kind](current, options));
  return formats.get(key);
}

/** A number with the separators of the language. */
export function number(value, digits = 0) {
  return formatOf("NumberFormat", { maximumFractionDigits: digits }).format(value);
}

/** A share (0 to 1) in whole percent, as the language writes it. */
export const percent = (share) => formatOf("NumberFormat", { style: "percent" }).format(share);

/** Bytes as KiB, MiB, GiB or TiB. */
export function bytes(value) {
  const gib = value / 2 ** 30;
  if (gib >= 1024) return `${number(gib / 1024, 1)} TiB`;
  if (gib >= 1 || value === 0) return `${number(gib, gib < 10 ? 1 : 0)} GiB`;
  return value >= 2 ** 20 ? `${number(value / 2 ** 20, 0)} MiB` : `${number(value / 2 ** 10, 0)} KiB`;
}

/** MiB as GiB, or as MiB below one. */
export const mebibytes = (value) => bytes(value * 2 ** 20);

const UNITS = [
  ["day", 86400],
  ["hour", 3600],
  ["minute", 60],
  ["second", 1],
];

/** A time relative to now: "3 min ago". */
export function ago(moment) {
  const seconds = Math.round((Date.parse(moment) - Date.now()) / 1000);
  const [unit, size] = UNITS.find(([, length]) => Math.abs(seconds) >= length) ?? UNITS[3];
  const style = { numeric: "auto", style: "short" };
  return formatOf("RelativeTimeFormat", style).format(Math.trunc(seconds / size), unit);
}

/** The panel's one format for a date with a time: in the local time zone, to the second, with 24 hours. */
export function dateTime(time) {
  const parts = { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" };
  return formatOf("DateTimeFormat", parts).format(new Date(time));
}

/** The same for a time in ms, without the date if it is today. */
export function timeOfDay(time) {
  if (new Date(time).toDateString() !== new Date().toDateString()) return dateTime(time);
  return formatOf("DateTimeFormat", { timeStyle: "medium", hourCycle: "h23" }).format(new Date(time));
}

/** A time (ms) as time of day in the local time zone, to the millisecond. */
export function exactTime(time) {
  const parts = { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3, hourCycle: "h23" };
  return formatOf("DateTimeFormat", parts).format(new Date(time));
}

/** Seconds as "4 min 12 s". */
export function duration(seconds) {
  const total = Math.max(0, Math.round(seconds));
  if (total < 60) return t("unit.s", { n: number(total) });
  if (total < 3600) return t("unit.min-s", { min: Math.floor(total / 60), s: total % 60 });
  return t("unit.h-min", { h: number(Math.floor(total / 3600)), min: Math.floor((total % 3600) / 60) });
}

const PERIOD_UNITS = { d: "unit.d", h: "unit.h", m: "unit.min", s: "unit.s" };

/** A time in the form of the API, such as "1d12h", with the units of the language. */
export const period = (text) =>
  text.replace(/(\d+)([dhms])/g, (_, n, unit) => `${t(PERIOD_UNITS[unit], { n: number(Number(n)) })} `).trim();
