// The operator's name, logo and colour. Shades of the colour replace the accent of tokens.css, with AA contrast.
import { h, icon } from "./components/dom.js";
import { get } from "./http.js";
import { t } from "./i18n.js";

const MIN_CONTRAST = 4.6; // WCAG AA asks for 4.5, and browsers round
const [BLACK, WHITE] = [
  [0, 0, 0],
  [255, 255, 255],
];
// In each theme, the surface of tokens.css on which a text has the least contrast: --press.
const [LIGHT_SURFACE, DARK_SURFACE] = [
  [231, 227, 219],
  [50, 47, 42],
];
let brand = { name: "", colour: "", logo_url: "", support: "", support_url: "" };

function luminance(colour) {
  const linear = (value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
  const [red, green, blue] = colour.map((value) => linear(value / 255));
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

function contrast(first, second) {
  const [darker, lighter] = [luminance(first), luminance(second)].sort((a, b) => a - b);
  return (lighter + 0.05) / (darker + 0.05);
}

const mix = (colour, other, share) => colour.map((value, n) => Math.round(value + (other[n] - value) * share));

/** The first shade on the way from `colour` to `target` that has this contrast on all `surfaces`. */
function shade(colour, target, surfaces, least = MIN_CONTRAST) {
  const shades = Array.from({ length: 101 }, (_, percent) => mix(colour, target, percent / 100));
  return shades.find((candidate) => surfaces.every((surface) => contrast(candidate, surface) >= least));
}

/** The accent tokens for a colour such as "#d50c2d": each with its value in the light and in the dark theme. */
export function accentTokens(text) {
  const colour = [1, 3, 5].map((start) => parseInt(text.slice(start, start + 2), 16));
  const tints = [mix(colour, WHITE, 0.9), mix(colour, BLACK, 0.8)];
  // A button keeps the operator's colour if it stands out from the page; its text is black or white to suit.
  const fills = [shade(colour, BLACK, [WHITE], 1.4), shade(colour, WHITE, [DARK_SURFACE], 1.6)];
  const inks = fills.map((fill) => (contrast(fill, WHITE) >= 4.5 ? WHITE : BLACK));
  return {
    "--accent": [shade(colour, BLACK, [LIGHT_SURFACE, tints[0]]), shade(colour, WHITE, [DARK_SURFACE, tints[1]])],
    "--accent-tint": tints,
    "--accent-fill": fills,
    "--accent-fill-hover": fills.map((fill, n) => mix(fill, inks[n] === WHITE ? BLACK : WHITE, 0.15)),
    "--on-accent": inks,
  };
}

/** Request the brand, and apply its colour and icon. Without an answer the portal has the default look. */
export async function loadBrand() {
  brand = await get("/v1/brand").catch(() => brand);
  if (brand.logo_url) document.querySelector("link[rel=icon]").href = brand.logo_url;
  for (const [name, values] of Object.entries(brand.colour ? accentTokens(brand.colour) : {})) {
    const [light, dark] = values.map((colour) => `rgb(${colour.join(" ")})`);
    document.documentElement.style.setProperty(name, `light-dark(${light}, ${dark})`);
  }
  return brand;
}

/** The name of the operator. */
export const brandName = () => brand.name || t("portal");

/** The logo and the name. */
export const brandMark = () => [
  brand.logo_url ? h("img", { src: brand.logo_url, alt: "" }) : icon("mark"),
  h("span", { class: "clip" }, brandName()),
];

/** A line that says how to reach the operator, or nothing. */
export function supportLine() {
  const contact = brand.support_url
    ? h("a", { class: "link", href: brand.support_url, target: "_blank", rel: "noopener" }, brand.support)
    : brand.support;
  return brand.support ? h("p", { class: "support" }, t("support"), " ", contact) : "";
}
