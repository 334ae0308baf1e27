// A dialog that lists and downloads the files in a backup of a VM.
import { h } from "../../components/dom.js";
import { dialog, errorBox } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { toast } from "../../components/toast.js";
import { get, request } from "../../http.js";
import { bytes, dateTime, number, t } from "../../i18n.js";

const RETRY_MS = 1000;
const DOWNLOAD_URL_LIFE_MS = 60_000;

// A place is {filesystem, path}. Without them it is the list of file systems.
const queryOf = (place) => new URLSearchParams(Object.entries(place).filter(([, value]) => value));
const below = (place, name) => ({ ...place, path: `${place.path.replace(/\/$/, "")}/${name}` });
const above = (place) => (place.path === "/" ? {} : { ...place, path: place.path.replace(/\/[^/]*$/, "") || "/" });
const sizeText = (size) => (size < 1024 ? `${number(size)} B` : bytes(size));

/** Repeat `ask()` while the node opens the backup. */
async function whenOpen(ask) {
  for (;;) {
    try {
      return await ask();
    } catch (problem) {
      if (problem.code !== "backup-opening") throw problem;
      await new Promise((done) => setTimeout(done, RETRY_MS));
    }
  }
}

/** The request needs the session's token, so the browser saves the file only when it has all of it. */
async function download(base, place, name) {
  const change = toast(t("files.downloading", { name }), "work", DOWNLOAD_URL_LIFE_MS);
  try {
    const answer = await whenOpen(() => request(`${base}/content?${queryOf(place)}`));
    const url = URL.createObjectURL(await answer.blob());
    h("a", { href: url, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(url), DOWNLOAD_URL_LIFE_MS);
    change(t("files.downloaded", { name }), "ok");
  } catch (problem) {
    change(t("files.failed", { name, why: problem.message }), "fault");
  }
}

/** Open the dialog. */
export function browseFiles(backup) {
  const base = `/v1/vm-backups/${encodeURIComponent(backup.id)}/files`;
  const error = errorBox();
  const position = h("div", { class: "btns", tabindex: "-1" });
  const list = h("ul", { class: "lines" });
  const status = h("p", { class: "muted pad", role: "status" });
  let control = null;

  const openButton = (text, place) => h("button", { type: "button", class: "link", onclick: () => open(place) }, text);

  function fileLine(place, { name, kind, size_bytes: size, modified_at: modifiedAt, target }) {
    const isDirectory = kind === "directory";
    const save = () => download(base, below(place, name), isDirectory ? `${name}.tar` : name);
    return line(
      isDirectory ? openButton(`${name}/`, below(place, name)) : name,
      target && h("span", { class: "muted" }, `→ ${target}`),
      detail(kind === "file" && sizeText(size), dateTime(modifiedAt)),
      (isDirectory || kind === "file") &&
        smallButton(t("files.download"), save, { "aria-label": `${t("files.download")} ${name}` }),
    );
  }

  const filesystemLine = (filesystem) =>
    line(
      openButton(filesystem.name, { filesystem: filesystem.name, path: "/" }),
      [],
      detail(
        filesystem.type,
        filesystem.label,
        filesystem.mount_point,
        filesystem.size_bytes && bytes(filesystem.size_bytes),
      ),
    );

  async function load(place, cursor, signal) {
    error.clear();
    status.replaceChildren(t("files.loading"));
    try {
      const page = await whenOpen(() => get(`${base}?${queryOf({ ...place, cursor })}`, signal));
      const lines = place.path ? page.items.map((file) => fileLine(place, file)) : page.filesystems.map(filesystemLine);
      list.append(...lines);
      const more = page.next && smallButton(t("files.more"), () => load(place, page.next, signal));
      status.replaceChildren(more || (list.children.length ? "" : t("files.none")));
    } catch (problem) {
      if (signal.aborted) return;
      status.replaceChildren();
      error.show(problem);
    }
  }

  function open(place) {
    control?.abort();
    control = new AbortController();
    position.replaceChildren(
      place.path ? smallButton(t("files.up"), () => open(above(place))) : "",
      h("b", { class: "strong mono" }, place.path ? [place.filesystem, " ", place.path] : t("files.filesystems")),
    );
    position.focus();
    list.replaceChildren();
    load(place, "", control.signal);
  }

  const box = dialog(
    t("files.title", { name: backup.vm_name, time: dateTime(backup.taken_at) }),
    [error.box, position, list, status, h("p", { class: "muted small" }, t("files.note"))],
    [h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"))],
    { wide: "with-form backup-files" },
  );
  box.addEventListener("close", () => control.abort());
  open({});
}
