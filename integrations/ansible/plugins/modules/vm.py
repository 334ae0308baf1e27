"""Creates, changes, starts, stops and deletes a VM."""

from __future__ import annotations

import re
from typing import Any, Final

from ..module_utils.api import Json, Problem
from ..module_utils.task import Task, run_module, vm_path

DOCUMENTATION = """
module: vm
short_description: Create, change, start, stop or delete a VM
description:
  - What the task leaves out stays as it is, or gets the cluster's default in a new VM.
  - A VM is never replaced. Options for a new VM have no effect on one that exists.
author: girginosvm
extends_documentation_fragment: girginosvm.cluster.api
options:
  name: {description: Name of the VM in its project., type: str, required: true}
  state:
    description: C(present) starts a new VM, and leaves another one on or off as it is.
    type: str
    choices: [present, started, stopped, absent]
    default: present
  force:
    description:
      - With C(absent), also delete a running VM.
      - With C(stopped), power the VM off if its guest has not shut down after 60 seconds.
    type: bool
    default: false
  purge:
    description: With C(absent), also delete the disks, with all data. Otherwise they are retained.
    type: bool
    default: false
  reboot_if_needed:
    description: Reboot a running VM whose changes wait for that.
    type: bool
    default: false
  image: {description: Image of a new VM. It is required to create one., type: str}
  node: {description: Node of a new VM., type: str}
  pool: {description: Storage pool of a new VM., type: str}
  full_copy: {description: Give a new VM a copy of the whole image., type: bool}
  network: {description: Network of a new VM., type: str}
  address: {description: IPv4 address of a new VM., type: str}
  address6: {description: IPv6 address of a new VM., type: str}
  mac: {description: MAC address of a new VM. Write it in quotes., type: str}
  firewall: {description: Firewall preset of a new VM., type: str, choices: [open, web, db, ssh-only, locked]}
  ssh_keys: {description: Public SSH keys of a new VM., type: list, elements: str}
  user_data: {description: User-data of a new VM for cloud-init., type: str}
  password: {description: Password of root in a new VM., type: str}
  plan: {description: Name of the plan that sets size and limits. An empty text means none., type: str}
  vcpu: {description: Number of virtual CPUs., type: int}
  memory_mb: {description: Memory in MiB., type: int}
  disk_gb: {description: Size of the first disk in GiB. It can only grow., type: int}
  cpu_model: {description: C(host) or a model of C(girginosvm cpu-model list)., type: str}
  firmware: {description: Firmware., type: str, choices: [bios, uefi]}
  secure_boot: {description: Boot only signed systems. It changes only while the VM is off., type: bool}
  tpm: {description: Whether the VM has a TPM. It changes only while the VM is off., type: bool}
  os: {description: Operating system of the guest., type: str, choices: [linux, windows]}
  disk_bus: {description: Bus of the disks., type: str, choices: [virtio, sata]}
  nic_model: {description: Model of the interfaces., type: str, choices: [virtio, e1000e]}
  tags: {description: All tags of the VM in any order., type: list, elements: str}
  notes: {description: Free text., type: str}
  external_id: {description: ID of the VM in another system., type: str}
  anti_affinity: {description: Group whose VMs run on different nodes. An empty text means none., type: str}
  anti_affinity_soft: {description: Let the VM share a node with VMs of its group., type: bool}
  protect:
    description:
      - Restart the VM on another node if its host fails.
      - The task does not wait for the copy of local disks. C(vm.protection) says whether the VM is protected yet.
    type: bool
  disk_iops: {description: Limit of each disk. 0 means none., type: int}
  disk_mib_s: {description: Limit of each disk. 0 means none., type: int}
  network_mbit_s: {description: Limit of each interface and direction. 0 means none., type: int}
  delete_protection: {description: Refuse to delete the VM. C(absent) never ends the protection., type: bool}
"""

EXAMPLES = """
- name: Run a web server
  girginosvm.cluster.vm:
    name: web01
    image: debian-12
    vcpu: 2
    memory_mb: 2048
    tags: [web]
    state: started

- name: Delete it with its disks
  girginosvm.cluster.vm:
    name: web01
    state: absent
    force: true
    purge: true
"""

RETURN = """
vm:
  description: The VM as C(girginosvm vm show -f json) has it. In check mode it is unchanged.
  returned: if the VM exists, and I(state) is not C(absent)
  type: dict
"""

_ONLY_AT_CREATION: Final[Json] = {
    "image": {"type": "str"},
    "node": {"type": "str"},
    "pool": {"type": "str"},
    "full_copy": {"type": "bool"},
    "network": {"type": "str"},
    "address": {"type": "str"},
    "address6": {"type": "str"},
    "mac": {"type": "str"},
    "firewall": {"type": "str", "choices": ["open", "web", "db", "ssh-only", "locked"]},
    "ssh_keys": {"type": "list", "elements": "str", "no_log": False},
    "user_data": {"type": "str", "no_log": True},
    "password": {"type": "str", "no_log": True},
}
_SETTINGS: Final[Json] = {
    "plan": {"type": "str"},
    "vcpu": {"type": "int"},
    "memory_mb": {"type": "int"},
    "cpu_model": {"type": "str"},
    "firmware": {"type": "str", "choices": ["bios", "uefi"]},
    "secure_boot": {"type": "bool"},
    "tpm": {"type": "bool"},
    "os": {"type": "str", "choices": ["linux", "windows"]},
    "disk_bus": {"type": "str", "choices": ["virtio", "sata"]},
    "nic_model": {"type": "str", "choices": ["virtio", "e1000e"]},
    "tags": {"type": "list", "elements": "str"},
    "notes": {"type": "str"},
    "external_id": {"type": "str"},
    "anti_affinity": {"type": "str"},
    "anti_affinity_soft": {"type": "bool"},
    "protect": {"type": "bool"},
}
_ONLY_AFTER_CREATION: Final[Json] = {
    "disk_iops": {"type": "int"},
    "disk_mib_s": {"type": "int"},
    "network_mbit_s": {"type": "int"},
    "delete_protection": {"type": "bool"},
}
_OPTIONS: Final[Json] = {
    "name": {"type": "str", "required": True},
    "state": {"type": "str", "choices": ["present", "started", "stopped", "absent"], "default": "present"},
    "force": {"type": "bool", "default": False},
    "purge": {"type": "bool", "default": False},
    "reboot_if_needed": {"type": "bool", "default": False},
    "disk_gb": {"type": "int"},
    **_ONLY_AT_CREATION,
    **_SETTINGS,
    **_ONLY_AFTER_CREATION,
}
# A change of these settings can reset others, unless the same request names them.
_RESETS: Final = {
    "plan": ("vcpu", "memory_mb", "disk_iops", "disk_mib_s", "network_mbit_s"),
    "anti_affinity": ("anti_affinity_soft",),
}


def converge(task: Task) -> None:
    """Make the VM what the task describes."""
    vm = task.find_vm(task.params["name"])
    if task.params["state"] == "absent":
        if vm:
            task.add_diff({"name": vm["name"], "state": vm["state"]}, {})
            task.change("DELETE", vm_path(vm), task.given(["force", "purge"]))
        return
    if (task.params["cpu_model"] or "").lower() == "default":
        raise Problem("option-invalid", "the CPU model default cannot be compared", "name a model, or leave it out")
    if vm:
        _update(task, task.wait_for_earlier(vm, "vm.create"))
    else:
        _create(task)


def _create(task: Task) -> None:
    name, starts = task.params["name"], task.params["state"] != "stopped"
    if not task.params["image"]:
        detail = f"project {task.params['project']} has no VM {name}"
        raise Problem("vm-missing", detail, "to create it, add the option image")
    body = task.given(["name", "project", "disk_gb", *_ONLY_AT_CREATION, *_SETTINGS])
    later = task.given(_ONLY_AFTER_CREATION)
    shown = {key: value for key, value in body.items() if key not in ("user_data", "password")}
    task.add_diff({}, shown | later | {"state": "running" if starts else "stopped"})
    task.change("POST", "/v1/vms", body | {"start": starts})
    if not task.is_check:
        if later:
            task.change("POST", f"{vm_path(task.get_vm(name))}/settings", later)
        task.result["vm"] = task.get_vm(name)


def _update(task: Task, vm: Json) -> None:
    """Stop first and start last, because some settings change only while the VM is off."""
    if vm["state"] == "destroying":
        raise Problem("vm-doomed", f"VM {vm['name']} is being deleted", "run this again when it is gone")
    _warn_of_differences(task, vm)
    state, path, grows = task.params["state"], vm_path(vm), _has_to_grow(vm, task.params["disk_gb"])
    if state == "stopped" and (vm["desired"], vm["state"]) != ("off", "stopped"):
        task.add_diff({"state": vm["state"]}, {"state": "stopped"})
        task.change("POST", f"{path}/stop", {"graceful": True, "force": task.params["force"]})
    _change_settings(task, vm)
    if grows:
        task.add_diff({"disk_gb": vm["disks"][0]["size_gb"]}, task.given(["disk_gb"]))
        task.change("POST", f"{path}/disks/resize", {"size_gb": task.params["disk_gb"]})
    if state == "started" and (vm["desired"], vm["state"]) != ("on", "running"):
        task.add_diff({"state": vm["state"]}, {"state": "running"})
        task.change("POST", f"{path}/start", {})
    if task.params["reboot_if_needed"] and state != "stopped":
        _reboot_if_needed(task, task.api.get(path))
    task.result["vm"] = vm = task.api.get(path)
    if vm["state"] == "failed" and not task.is_check:
        detail = f"VM {vm['name']} has failed: {vm['problem']['detail']}"
        raise Problem(vm["problem"]["code"], detail, f"girginosvm vm show {vm['id']}")


def _warn_of_differences(task: Task, vm: Json) -> None:
    if not vm["heard"]:
        task.warn(f"node {vm['node']} is unreachable; the state of VM {vm['name']} is the last known one")
    present = {
        # A later pull adds the day of its download to the name of the old image.
        "image": [vm["image"], re.sub(r"-\d{8}(-\d+)?$", "", vm["image"])],
        "network": [vm["network"]],
        "address": vm["addresses"],
        "pool": [disk["pool"] for disk in vm["disks"]],
    }
    for name, value in task.given(present).items():
        if value and value not in present[name]:
            task.warn(f"VM {vm['name']} does not get the {name} {value}: that option is only for a new VM")


def _has_to_grow(vm: Json, wanted_gb: int | None) -> bool:
    """Return whether the first disk is too small. Raises Problem if it is too large, before anything is changed."""
    if not wanted_gb or not vm["disks"]:
        return False
    size_gb: int = vm["disks"][0]["size_gb"]
    if wanted_gb < size_gb:
        detail = f"the first disk of VM {vm['name']} has {size_gb} GiB and cannot be made smaller"
        raise Problem("disk-too-small", detail, f"set disk_gb to {size_gb}, or leave it out")
    return wanted_gb > size_gb


def _change_settings(task: Task, vm: Json) -> None:
    present, wanted = vm | vm["limits"], task.given(_SETTINGS | _ONLY_AFTER_CREATION)
    changes = {name: value for name, value in wanted.items() if not _is_same(name, value, present.get(name))}
    if changes:
        task.add_diff({name: present.get(name) for name in changes}, changes)
        kept = task.given(other for name in changes for other in _RESETS.get(name, ()))
        task.change("POST", f"{vm_path(vm)}/settings", changes | kept)


def _is_same(name: str, wanted: Any, present: Any) -> bool:
    if name == "tags":
        return set(wanted) == set(present)
    if name == "cpu_model":
        return wanted.lower() in ("", str(present).lower())
    return bool(wanted == present)


def _reboot_if_needed(task: Task, vm: Json) -> None:
    if vm["restart_needed"] and vm["state"] == "running":
        task.add_diff({"restart_needed": True}, {"restart_needed": False})
        task.change("POST", f"{vm_path(vm)}/reboot", {})


if __name__ == "__main__":
    run_module(converge, _OPTIONS)
