"""Sets the firewall of a VM."""

from __future__ import annotations

from typing import Final

from ..module_utils.api import Json, Problem
from ..module_utils.rules import normalize_rules, without_empty_fields
from ..module_utils.task import Task, run_module, vm_path

DOCUMENTATION = """
module: firewall
short_description: Set the firewall of a VM
description: The task describes the whole firewall, by I(preset) or by I(rules). Other rules and groups are removed.
author: girginosvm
extends_documentation_fragment: girginosvm.cluster.api
options:
  vm: {description: Name of the VM in its project., type: str, required: true}
  preset:
    description: A preset in place of rules, groups and defaults. C(open) removes the firewall.
    type: str
    choices: [open, web, db, ssh-only, locked]
  rules:
    description:
      - All rules of the VM, at most 500. The first one that matches decides.
      - The keys are C(direction) (C(in) or C(out)), C(action) (C(accept) or C(drop)), C(protocol), C(ports),
        C(source) (for C(in)), C(destination) (for C(out)) and C(comment). Ports and addresses can be lists.
      - An empty value is refused. To match everything, leave the key out.
    type: list
    elements: dict
  groups: {description: Security groups whose rules follow those of the VM., type: list, elements: str}
  default_in:
    description: For incoming connections that match no rule. C(drop) unless it is given.
    type: str
    choices: [accept, drop]
  default_out:
    description: For outgoing connections that match no rule. C(accept) unless it is given.
    type: str
    choices: [accept, drop]
  confirm_within:
    description: Return to the earlier rules after this time, such as C(2m), unless a task confirms the new ones.
    type: str
  confirm:
    description: Keep the firewall that the task describes. Fails if the VM has another one, as after that time.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Open the web ports, and SSH for the office
  girginosvm.cluster.firewall:
    vm: web01
    rules:
      - {protocol: tcp, ports: [80, 443]}
      - {protocol: tcp, ports: 22, source: 203.0.113.0/24, comment: office}
"""

RETURN = """
firewall:
  description: The firewall as C(girginosvm fw show -f json) has it. In check mode it is unchanged.
  returned: if the VM exists
  type: dict
"""

# Rules have no suboptions, with which Ansible would not tell a key that is null from one that is left out.
_OPTIONS: Final[Json] = {
    "vm": {"type": "str", "required": True},
    "preset": {"type": "str", "choices": ["open", "web", "db", "ssh-only", "locked"]},
    "rules": {"type": "list", "elements": "dict"},
    "groups": {"type": "list", "elements": "str"},
    "default_in": {"type": "str", "choices": ["accept", "drop"]},
    "default_out": {"type": "str", "choices": ["accept", "drop"]},
    "confirm_within": {"type": "str"},
    "confirm": {"type": "bool", "default": False},
}
_DEFAULT_POLICY: Final[Json] = {"rules": [], "groups": [], "default_in": "drop", "default_out": "accept"}


def converge(task: Task) -> None:
    """Make the firewall what the task describes."""
    wanted = _wanted(task)
    if task.is_check and not task.find_vm(task.params["vm"]):
        task.assume_new_vm(wanted)
        return
    path = f"{vm_path(task.get_vm(task.params['vm']))}/firewall"
    firewall = task.api.get(path)
    if firewall["state"] == "unknown":
        task.warn(f"node {firewall['node']} does not say which rules are in force: {firewall['problem']}")
    present = _present(firewall, as_preset="preset" in wanted)
    if task.params["confirm"] and present != wanted and not task.is_check:
        detail = f"VM {firewall['vm']} does not have these rules; the time to confirm them may have passed"
        raise Problem("nothing-to-confirm", detail, "check that they let you in, and set them again")
    if present != wanted or (firewall["state"] == "failed" and not task.params["confirm"]):
        task.add_diff(present, wanted)
        deadline = task.given(["confirm_within"])
        if "preset" in wanted:
            task.change("POST", f"{path}/preset", {"name": wanted["preset"]} | deadline)
        else:
            task.change("POST", path, wanted | deadline | {"revision": firewall["revision"]})
    elif firewall["confirm_by"] and not task.params["confirm_within"]:
        task.add_diff({"confirmed": False}, {"confirmed": True})
        task.change("POST", f"{path}/confirm", {})
    task.result["firewall"] = task.api.get(path)


def _wanted(task: Task) -> Json:
    if task.params["confirm_within"] == "":
        raise Problem("option-invalid", "confirm_within is empty", "give a time such as 2m, or leave it out")
    if task.params["preset"]:
        return task.given(["preset"])
    if task.params["rules"] is None:
        raise Problem("option-invalid", "the task has neither preset nor rules", "for no rules, write rules: []")
    groups = list(dict.fromkeys(task.params["groups"] or ()))  # the node stores each one once
    lists = {"rules": normalize_rules(task.params["rules"]), "groups": groups}
    return _DEFAULT_POLICY | task.given(_DEFAULT_POLICY) | lists


def _present(firewall: Json, *, as_preset: bool) -> Json:
    if as_preset and firewall["preset"]:
        return {"preset": firewall["preset"]}
    return {**firewall["policy"], "rules": [without_empty_fields(rule) for rule in firewall["policy"]["rules"]]}


if __name__ == "__main__":
    exclusive = [("confirm", "confirm_within"), *(("preset", part) for part in _DEFAULT_POLICY)]
    run_module(converge, _OPTIONS, mutually_exclusive=exclusive)
