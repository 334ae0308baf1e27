// What all tabs of the settings have: the texts, and the links between them.
import { smallButton } from "../components/forms/fields.js";
import { tabbedPages } from "../components/tabbed_pages.js";
import { writeButton } from "../components/write_buttons.js";
import { loadTexts, t } from "../i18n.js";
import { mayOpenForm } from "../permissions.js";

await loadTexts("admin");

const PERMISSIONS = {
  "": "",
  users: "user.read",
  tokens: "token.read",
  "ssh-keys": "",
  "sign-in": "",
  safeguards: "",
  modules: "",
};
const TEXTS = {
  "": "settings.general",
  users: "settings.people",
  tokens: "settings.tokens",
  "ssh-keys": "settings.ssh-keys",
  "sign-in": "settings.sign-in",
  safeguards: "settings.safeguards",
  modules: "settings.modules",
};
const { page } = tabbedPages("settings", PERMISSIONS, (tab) => t(TEXTS[tab]));

/** The page of a tab, from `makeParts()`: each {element, end()}. `form`: the address that the key c opens. */
export const settingsTab = (tab, makeParts, form = "") => ({
  ...page(tab, makeParts),
  create: form && mayOpenForm(form) ? form : undefined,
});

/** A small button that needs a quorum. */
export const rowButton = (text, onclick, attributes) => writeButton(smallButton(text, onclick, attributes));
