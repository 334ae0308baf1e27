// Loads the libraries in vendor/, which `make setup` puts there, when a page needs them.
import { h } from "./components/dom.js";
import { t } from "./i18n.js";

function loadStyleSheet(href) {
  if (document.querySelector(`link[href="${href}"]`)) return null;
  return new Promise((done, fail) => {
    const link = h("link", { rel: "stylesheet", href, onload: done });
    link.addEventListener("error", () => {
      link.remove();
      fail(new Error(href));
    });
    document.head.append(link);
  });
}

/** The exports of all `files`, which are modules and style sheets. Throws an error with a text for the user. */
export async function loadLibrary(name, ...files) {
  const load = (file) => (file.endsWith(".css") ? loadStyleSheet(`vendor/${file}`) : import(`./vendor/${file}`));
  try {
    return Object.assign({}, ...(await Promise.all(files.map(load))));
  } catch {
    throw new Error(t("library.missing", { name }));
  }
}
