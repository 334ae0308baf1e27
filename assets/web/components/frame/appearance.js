// Language and colour theme, and the buttons that switch them.
import { language, setLanguage, t } from "../../i18n.js";
import { h, icon } from "../dom.js";
import { toast } from "../toast.js";

const STORAGE_KEY = "girginosvm.theme";

/** Use the theme that this browser has stored; without one, the system's. */
export function applyStoredTheme() {
  try {
    const stored = localStorage.getItem(STORAGE_KEY);
    if (stored) document.documentElement.dataset.theme = stored;
  } catch {
    /* a private window stores nothing */
  }
}

/** Switch between light and dark. */
export function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  try {
    localStorage.setItem(STORAGE_KEY, dataset.theme);
  } catch {
    /* as above */
  }
}

/** Switch between English and Turkish; the event makes the page draw itself again. */
export const switchLanguage = () =>
  setLanguage(language() === "en" ? "tr" : "en").then(
    () => dispatchEvent(new Event("language")),
    () => toast(t("problem.offline"), "fault"),
  );

/** The buttons for language and theme. */
export function languageAndTheme() {
  const button = (label, onclick, style, content) =>
    h(
      "button",
      { type: "button", class: `btn ${style} compact wide`, "aria-label": label, title: label, onclick },
      content,
    );
  const code = language() === "en" ? "TR" : "EN"; // voice control finds a button by the text that it shows
  return [
    button(`${code}: ${t("language.other")}`, switchLanguage, "quiet", code),
    button(t("theme"), switchTheme, "square quiet", icon("theme")),
  ];
}
