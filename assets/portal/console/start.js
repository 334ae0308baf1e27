// console.html: the console page of the panel, with the brand and the session of the portal.
import { loadBrand } from "../brand.js";
import { loadUser } from "../http.js";

const [brand] = await Promise.all([loadBrand(), loadUser().catch(() => null)]);
document.title = brand.name;
await import("./page.js");
