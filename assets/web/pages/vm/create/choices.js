// Fills pool, network, firewall and protection of a new VM from the defaults, as long as the user has not chosen them.
import { get } from "../../../http.js";
import { currentPlace } from "../../../router.js";

const NAMES = ["pool", "network", "firewall", "protect"];
const STORED_SOURCES = ["project", "plan", "cluster"];
// A network gets one of these by itself.
const AUTOMATIC_PRESETS = ["open", "locked"];

/** Returns {update(values), toSend(values), ready(), again()}. `fields`: the form. */
export function defaultChoices(fields) {
  const inputs = new Map(NAMES.map((name) => [name, fields.element.querySelector(`#f-${name}`)]).filter(([, input]) => input));
  const chosen = new Set(NAMES.filter((name) => currentPlace().query.has(name)));
  let [defaults, lastQuery, request] = [null, null, null];
  // Before the form's own listener, which would put the default back.
  for (const [name, input] of inputs) input.addEventListener("input", () => chosen.add(name), { capture: true });

  function load({ project, plan, network }) {
    const given = Object.entries({ project, plan, network: chosen.has("network") && network });
    const query = new URLSearchParams(given.filter(([, value]) => value)).toString();
    if (query === lastQuery) return;
    lastQuery = query;
    function show(answer) {
      if (query !== lastQuery) return;
      defaults = answer;
      fields.update();
    }
    // Without defaults, the form sends all that it shows.
    request = get(`/v1/vm-defaults?${query}`).then(show, () => show(null));
  }

  /** A VM with an SSH key is proposed SSH, unless an administrator has chosen a preset. */
  function proposal(name, { ssh_keys: keys }) {
    const isChosen = STORED_SOURCES.includes(defaults.sources.firewall) || !AUTOMATIC_PRESETS.includes(defaults.firewall);
    return name === "firewall" && keys?.length > 0 && !isChosen ? "ssh-only" : defaults[name];
  }

  /** Returns whether the field has changed. A pool or network is set once its list has arrived. */
  function set(input, value) {
    const property = input.type === "checkbox" ? "checked" : "value";
    if (input[property] === value || (input.options && ![...input.options].some((option) => option.value === value))) return false;
    input[property] = value;
    return true;
  }

  return {
    update(values) {
      load(values);
      const open = [...inputs].filter(([name]) => defaults && !chosen.has(name));
      if (open.map(([name, input]) => set(input, proposal(name, values))).includes(true)) fields.update();
    },
    /** The values of a request, with those of the four that differ from the defaults. */
    toSend(values) {
      const shown = fields.readValues();
      const isNeeded = (name) =>
        shown[name] !== "" && (defaults ? shown[name] !== defaults[name] : shown[name] !== false || chosen.has(name));
      const others = Object.entries(values).filter(([name]) => !NAMES.includes(name));
      return Object.fromEntries([...others, ...[...inputs.keys()].filter(isNeeded).map((name) => [name, shown[name]])]);
    },
    ready: () => request,
    again: () => (lastQuery = null),
  };
}
