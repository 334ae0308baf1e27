// The tab Settings of Backups: the recovery keys, the rules for deletions, and the second site.
import { isAllowed } from "../../permissions.js";
import { backupPage } from "./backup_frame.js";
import { deletionRules } from "./deleted_backups.js";
import { recoveryKeys } from "./recovery_key.js";
import { secondSiteSections } from "./second_site.js";

/** The page. */
export const backupSettingsPage = () =>
  backupPage("settings", () => [...(isAllowed("recoverykey.read") ? [recoveryKeys()] : []), deletionRules(), ...secondSiteSections()]);
