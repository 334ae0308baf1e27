// What the signed-in user may do. The server decides; this only keeps buttons away that would fail.
import { currentUser } from "./http.js";

/** Whether the user may change VMs and networks; with `vm`, that one. */
export const mayChange = (vm = null) => currentUser().role !== "reader" && !currentUser().suspended && !vm?.suspended;

/** Whether the user may see the users of the customer. */
export const isOwner = () => currentUser().role === "owner";
