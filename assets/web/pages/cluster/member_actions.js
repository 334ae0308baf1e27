// Actions on members: create a join token, remove a member, make it a center or an ordinary node.
import { refreshCluster, servingCenter } from "../../cluster_state.js";
import { h } from "../../components/dom.js";
import { confirm, dialog, impactList } from "../../components/forms/dialog.js";
import { vmsOn } from "../../components/lists/vm_groups.js";
import { toast } from "../../components/toast.js";
import { get, send } from "../../http.js";
import { duration, mebibytes, number, t } from "../../i18n.js";
import { reloadSoon, rowsOf } from "../../store.js";

const MAX_NAMES = 8;
const copyButton = (text) =>
  h(
    "button",
    {
      type: "button",
      class: "btn primary",
      onclick: async () => {
        await navigator.clipboard?.writeText(text);
        toast(t("copied"));
      },
    },
    t("copy"),
  );

/** Create a token that lets one node join. */
export const createJoinToken = () =>
  confirmToken("token.join.say", ({ command }) => ({
    command: command.replace("membership join", "cluster join"),
    run: t("token.join.run"),
    also: t("token.join.panel"),
  }));

/** Create a token for a small host that only votes. */
export const createWitnessToken = () =>
  confirmToken("witness.say", ({ command }) => ({
    command: command.replace("membership join", "cluster join --witness"),
    run: t("witness.run"),
    also: t("witness.panel"),
  }));

function confirmToken(textKey, commandOf) {
  const path = "/v1/membership/tokens";
  confirm({
    title: t(textKey === "witness.say" ? "witness.title" : "token.join.title"),
    button: t("token.join.do"),
    equivalent: { line: "girginosvm cluster token create", method: "POST", path, body: {} },
    body: [h("p", {}, t(textKey))],
    async action() {
      const token = await send("POST", path);
      // The first dialog has to close before the next one opens.
      setTimeout(() => showCommand(token, commandOf(token)), 0);
    },
  });
}

/** Show the command for the other host, and how long it is valid. It is shown here and nowhere else. */
function showCommand({ expires_at: expiresAt }, { command, run, also: hint }) {
  const remaining = h("p", { class: "secondary", role: "timer" });
  const copy = copyButton(command);
  const box = dialog(
    t("token.join.made"),
    [
      h("p", {}, run),
      h("pre", { class: "secret", tabindex: "0" }, command),
      remaining,
      h("p", { class: "muted" }, hint),
    ],
    [h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close")), copy],
    { wide: "large" },
  );
  const updateRemaining = () => {
    const seconds = (Date.parse(expiresAt) - Date.now()) / 1000;
    remaining.textContent = seconds > 0 ? t("token.join.left", { left: duration(seconds) }) : t("token.join.over");
    copy.disabled = seconds <= 0;
  };
  const clock = setInterval(updateRemaining, 1000);
  box.addEventListener("close", () => clearInterval(clock));
  updateRemaining();
  copy.focus();
}

/** A note with the VMs of a member that shared pools keep. */
function recoveryNote(member, path) {
  const place = h("div", { role: "status" });
  const show = (text) => place.append(h("p", { class: "note" }, text));
  get(`${path}/parting`).then(
    ({ recoverable: vms = [] }) => {
      const more = vms.length > MAX_NAMES ? ` +${number(vms.length - MAX_NAMES)}` : "";
      const names = vms.slice(0, MAX_NAMES).join(", ") + more;
      if (names) show(t("member.remove.shared", { names, name: member.name }));
    },
    (error) => show(error.message),
  );
  return place;
}

/** Remove a member: lists its VMs and requires its name. */
export function removeMember(member) {
  const vms = vmsOn(member);
  // The node's own count: the list of VMs may still be loading.
  const node = rowsOf("nodes").get(member.id);
  const count = Math.max(node?.vms ?? 0, vms.length);
  const names =
    vms
      .slice(0, MAX_NAMES)
      .map((vm) => vm.name)
      .join(", ") + (count > MAX_NAMES ? ` +${number(count - MAX_NAMES)}` : "");
  const path = `/v1/membership/members/${encodeURIComponent(member.id)}`;
  const lostBox = h("input", { type: "checkbox", name: "lost", onchange: draw });
  const impact = h("div");
  function draw() {
    const effect = lostBox.checked ? t("member.given-up") : t("fate.stays");
    impact.replaceChildren(
      impactList([
        ["nodes", member.name, member.address, t("fate.removed")],
        ...(count
          ? [
              [
                "machines",
                t(count === 1 ? "vms.one" : "vms.n", { n: number(count) }),
                [node && mebibytes(node.memory_used_mb), names].filter(Boolean).join(": "),
                effect,
                !lostBox.checked,
              ],
            ]
          : []),
      ]),
    );
  }
  draw();
  confirm({
    title: t("member.remove.title", { name: member.name }),
    name: member.name,
    danger: true,
    button: t("member.remove.do", { name: member.name }),
    equivalent: (form) => ({
      line: `girginosvm cluster remove ${member.name}${form.has("lost") ? " --lost" : ""}`,
      method: "DELETE",
      path,
      body: { lost: form.has("lost") },
    }),
    body: [
      h("p", {}, t("member.remove.say")),
      h("p", { class: "also" }, t("member.remove.keys")),
      member.here && h("p", { class: "note" }, t("member.remove.here")),
      impact,
      count > 0 && h("p", { class: "note" }, t("member.remove.machines")),
      count > 0 && [...rowsOf("pools").values()].some((pool) => pool.shared) && recoveryNote(member, path),
      count > 0 && h("label", { class: "checkbox" }, lostBox, h("span", {}, t("member.lost", { name: member.name }))),
    ],
    async action(form) {
      await send("DELETE", path, { lost: form.has("lost") });
      refreshCluster(true);
      for (const list of ["nodes", "vms"]) reloadSoon(list, 0);
      toast(t("said.removed", { name: member.name }));
    },
  });
}

const field = (text, name, value, attributes = {}) =>
  h(
    "label",
    { class: "field" },
    h("span", {}, text),
    h("input", { class: "input mono", name, value, autocomplete: "off", spellcheck: "false", ...attributes }),
  );

/** Make a node a center, or change the address of one. */
export function promoteCenter(member, center) {
  const host = (member.api || member.address || location.host).replace(/:\d+$/, "");
  const path = "/v1/center/promote";
  const requestBody = (form) => ({ node: member.name, bind: form.get("bind"), public_url: form.get("public_url") });
  confirm({
    title: t("center.promote.title", { name: member.name }),
    button: t("center.promote.do", { name: member.name }),
    equivalent: (form) => ({
      line: `girginosvm cluster center promote --node ${member.name} --bind ${form.get("bind")} --public-url ${form.get("public_url")}`,
      method: "POST",
      path,
      body: requestBody(form),
    }),
    body: [
      h("p", {}, t("center.promote.say")),
      field(t("center.bind"), "bind", center?.bind || "0.0.0.0:1997"),
      field(t("center.url"), "public_url", center?.public_url || `https://${host}:1997`, { inputmode: "url" }),
    ],
    async action(form) {
      await send("POST", path, requestBody(form));
      refreshCluster(true);
      toast(t("said.promoted", { name: member.name }), "work");
    },
  });
}

/** Make a center an ordinary node. */
export function demoteCenter(member, center) {
  const path = "/v1/center/demote";
  const body = { node: member.name, confirm: true };
  confirm({
    title: t("center.demote.title", { name: member.name }),
    danger: true,
    button: t("center.demote.do", { name: member.name }),
    equivalent: { line: `girginosvm cluster center demote --node ${member.name} --confirm`, method: "POST", path, body },
    body: [
      h("p", {}, t("center.demote.say")),
      impactList([["overview", center.public_url, center.bind, t("center.closes")]]),
      servingCenter()?.node === member.id && h("p", { class: "note" }, t("center.demote.here")),
    ],
    async action() {
      await send("POST", path, body);
      refreshCluster(true);
      toast(t("said.demoted", { name: member.name }));
    },
  });
}
