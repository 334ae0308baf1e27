// What the command palette finds besides names: tags, projects and customers, and VMs that its list does not have yet.
import { icon } from "../components/dom.js";
import { hasAllWords, plain } from "../components/frame/search_words.js";
import { get } from "../http.js";
import { number, t } from "../i18n.js";
import { isAllowed } from "../permissions.js";
import { to } from "../router.js";
import { loadState, rowsOf } from "../store.js";

const MAX_OF_KIND = 4;
const MAX_VMS = 8;
// A filter of the API cannot have other characters in a value.
const SEARCHABLE = /^[\p{L}\p{N} ._:@-]{2,100}$/u;

const vmCount = (count) => t(count === 1 ? "vms.one" : "vms.n", { n: number(count) });
const filteredVms = (chip, value) => `${to("machines")}?${new URLSearchParams({ [chip]: value })}`;

async function ask(path, filter, limit) {
  const answer = await get(`${path}?${new URLSearchParams({ filter, limit })}`).catch(() => null);
  return answer?.items ?? [];
}

/** The objects whose name contains `query`. One that has just this name is among them, however many there are. */
async function askByName(path, permission, query) {
  if (!isAllowed(permission)) return [];
  const some = await ask(path, `name~${query}`, MAX_OF_KIND);
  const exact = some.length < MAX_OF_KIND ? [] : await ask(path, `name=${query}`, 1);
  return [...exact, ...some.filter(({ id }) => id !== exact[0]?.id)].slice(0, MAX_OF_KIND);
}

/** A long list of VMs takes a while to load. Until then, the server looks for them. */
async function askForVms(query, address) {
  const { loaded, partial } = loadState("vms");
  if (loaded && !partial) return [];
  const field = /^(\w\w:){5}\w\w$/.test(address) ? "macs" : "addresses";
  const filters = address ? [`${field}=${address}`] : [`name~${query}`, `tags~${query}`];
  return (await Promise.all(filters.map((filter) => ask("/v1/vms", filter, MAX_VMS)))).flat();
}

/** Ask the server for `query`; `address` is its usual spelling if it is one. Resolves with {vms, customers, projects}. */
export async function askServer(query, address) {
  if (!SEARCHABLE.test(address || query)) return { vms: [], customers: [], projects: [] };
  const [vms, customers, projects] = await Promise.all([
    askForVms(query, address),
    askByName("/v1/customers", "customer.read", address || query),
    askByName("/v1/projects", "project.read", address || query),
  ]);
  return { vms, customers, projects };
}

function tagLines(query, furtherVms) {
  const counts = new Map();
  for (const { tags = [] } of [...rowsOf("vms").values(), ...furtherVms])
    for (const tag of new Set(tags.map(plain))) counts.set(tag, (counts.get(tag) ?? 0) + 1);
  const { loaded, partial } = loadState("vms");
  return [...counts]
    .filter(([tag]) => hasAllWords(tag, query))
    .sort(([a], [b]) => a.length - b.length || a.localeCompare(b))
    .slice(0, MAX_OF_KIND)
    .map(([tag, count]) => ({
      mark: icon("filter"),
      text: tag,
      detail: loaded && !partial ? vmCount(count) : "",
      end: t("palette.tag"),
      address: filteredVms("tag", tag),
    }));
}

/** The lines for tags, customers and projects. `found`: the answer of `askServer`, as far as it has arrived. */
export function findGroups(query, { vms = [], customers = [], projects = [] }) {
  if (!query) return [];
  const line = (row, kind, address) => ({ mark: icon("customers"), text: row.name, detail: vmCount(row.vms), end: kind, address });
  return [
    ...tagLines(query, vms),
    ...customers.map((customer) => line(customer, t("palette.customer"), to("customers", customer.id))),
    ...projects.map((project) => line(project, t("col.project"), to("projects", project.name))),
  ];
}
