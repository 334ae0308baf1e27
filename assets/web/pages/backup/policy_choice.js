// Gets one VM backed up: by adding it to a policy, or by creating the first policy.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { labelled, selectInput } from "../../components/forms/fields.js";
import { toast } from "../../components/toast.js";
import { get, send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";

await loadTexts("vm");

const PATH = "/v1/backup-policies";
const policyDialogs = lazyModule("pages/backup/policies.js");

/** Add a VM to those that a policy names. Below feature level 5, a request can only replace the whole selection. */
export async function addToPolicy(name, vmId) {
  try {
    await send("POST", PATH, { name, add_vms: [vmId] });
  } catch (problem) {
    if (problem.code !== "level-low") throw problem;
    const { all_vms: hasAll, projects, tags, vms } = await get(`${PATH}/${encodeURIComponent(name)}`);
    if (!hasAll) await send("POST", PATH, { name, projects, tags, vms: [...vms, vmId] });
  }
}

/** Create a policy that backs up all VMs and the center each night. No policy of the same name may be changed by that. */
export async function createNightlyPolicy(destination) {
  const taken = (await get(`${PATH}?limit=1000`)).items.map(({ name }) => name);
  let name = "nightly";
  for (let n = 2; taken.includes(name); n += 1) name = `nightly-${n}`;
  await send("POST", PATH, { name, destination, all_vms: true, center: true, keep_daily: 7, keep_weekly: 4 });
}

/** Open the dialog that adds a VM to a policy; if no policy is enabled, the dialog that creates one. */
export async function choosePolicy(vm) {
  const policies = (await get(`${PATH}?limit=1000`)).items.filter(({ state }) => state !== "disabled");
  if (!policies.length) return (await policyDialogs.load()).createPolicy();
  const texts = new Map(policies.map(({ name, destination }) => [name, `${name} · ${destination}`]));
  confirm({
    title: t("policy-choose.title", { name: vm.name }),
    body: [
      h("p", {}, t("policy-choose.say")),
      labelled(t("policy-choose.policy"), selectInput("policy", [...texts.keys()], (name) => texts.get(name))),
    ],
    button: t("policy-choose.do"),
    async action(form) {
      await addToPolicy(form.get("policy"), vm.id);
      toast(t("policy-choose.said", { name: vm.name, policy: form.get("policy") }), "ok");
    },
  });
}
