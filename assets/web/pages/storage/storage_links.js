// The links between the lists of the page Storage.
import { loadTexts, t } from "../../i18n.js";
import { to } from "../../router.js";

await loadTexts("lists");

/** The option `links` of `listPage`. `current`: the second part of the address of the list that is open. */
export const storageLinks = (current) => [
  { text: t("storage.pools"), address: to("storage"), count: "pools", isCurrent: current === "" },
  { text: t("across.disks"), address: to("storage", "disks"), isCurrent: current === "disks" },
  { text: t("storage.kept"), address: to("storage", "kept"), count: "disks", isCurrent: current === "kept" },
  { text: t("storage.health"), address: to("storage", "health") },
];
