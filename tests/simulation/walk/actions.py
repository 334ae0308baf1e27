"""The actions that the walk draws from: for each one its weight, and a function that chooses its fields.

The argument ``c`` of these functions is the walk's ``Choices``. They raise NoChoice if the action is not possible now.
"""

from __future__ import annotations

from girginosvm.features.storage.pool.records import is_shared_path
from tests.simulation.walk.choices import (
    NoChoice,
    can_have_snapshots,
    has_changeable_disks,
    has_snapshots,
    is_own,
    is_plain,
    is_replicated,
    runs,
)
from tests.simulation.walk.devices import DEVICE_COMMANDS, DEVICES_PREPARED_BY
from tests.simulation.walk.incidents import place_of_pool
from tests.simulation.walk.interfaces import INTERFACE_COMMANDS, change_network
from tests.simulation.walk.lost_processes import choose_failing_source, choose_loss
from tests.simulation.walk.placement_rules import RULE_COMMANDS

_MAX_VMS = 6
_SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ada"
_EITHER = (False, True)
# The work goes on after `operation fail`. For these, the lists still show whether it has ended.
_SHORT_OPERATIONS = ("vm.create", "vm.start", "vm.stop", "vm.reboot", "firewall.set")
_LONG_OPERATIONS = ("vm.clone", "vm.copy", "vm.disk-add", "vm.rebuild", "vm.snapshot", "vm.set", "vm.migrate")
_LONG_OPERATIONS += ("vm.restore", "vm.disk-attach", "vm.convert")
_RULES = [{"protocol": "tcp", "ports": "22"}]


def _of_vm(*conditions, **options):
    """The fields of a command for a suitable VM. Each option is a tuple of values to choose from."""
    return lambda c: {"vm": c.suitable_vm(*conditions).name} | {name: c.one(*each) for name, each in options.items()}


def _of_vms(**options):
    return lambda c: {"vms": c.vm_names()} | {name: c.one(*each) for name, each in options.items()}


def _nothing(c):
    return {}


def _create_vm(c):
    c.at_most(_MAX_VMS, "ListVms")
    fields = {"name": c.name("vm"), "image": c.image(), "network": c.network(), "pool": c.pool()}
    fields |= c.one({}, {}, {}, {"pool": ""}, {"pool": "", "network": ""})
    if c.chance(0.15):
        fields["plan"] = c.item("ListPlans", lambda plan: plan.memory_mb <= 4096).name
    else:
        fields |= {"memory_mb": c.one(512, 1024, 12288), "disk_gb": c.one(2, 10, 300)}
    return (
        fields
        | {"full_copy": c.chance(0.3), "start": c.chance(0.9)}
        | c.one({}, {}, {"node": c.node()}, {"anti_affinity": "web"})
        | c.one({}, {}, {}, {}, {"protect": True})
        | c.one({}, {}, {}, {"firmware": "uefi"}, {"firmware": "uefi"}, {"firmware": "uefi", "tpm": True})
    )


def _defaults(c):
    return c.one(
        {"pool": c.pool()},
        {"network": c.network()},
        {"firewall": c.one("auto", "ssh-only", "locked")},
        {"protection": c.one("auto", "on", "off")},
    )


def _change_vm(c):
    vm = c.suitable_vm(is_own)
    change = c.one(
        lambda: {"name": c.name("vm"), "notes": "renamed"},
        lambda: {"memory_mb": c.one(512, 1024, 4096), "vcpu": c.one(1, 2)},
        lambda: {"disk_iops": c.one(0, 100), "network_mbit_s": c.one(0, 100)},
        lambda: {"iso": "" if vm.iso else c.image(iso=True)},
        lambda: {"firmware": "uefi", "tpm": c.chance()},
        lambda: {"os": c.one("linux", "windows"), "disk_bus": c.one("virtio", "sata"), "nic_model": "e1000e"},
        lambda: {"boot_disks": f"{vm.disks[-1].number},0", "disk_serials": [f"{vm.disks[-1].number}=S{c.number()}"]},
        lambda: {"second_iso": "" if vm.second_iso else c.image(iso=True)},
        lambda: {"anti_affinity": c.one("", "web"), "anti_affinity_soft": c.chance()},
        lambda: {"tags": c.one([], ["ruled"])},
        lambda: {"delete_protection": not vm.delete_protection and c.chance()},
        lambda: {"protect": not vm.protect},
        lambda: {"cpu_model": c.one("host", "westmere")},
        lambda: {"plan": c.item("ListPlans", lambda plan: plan.memory_mb <= 4096).name},
    )
    return {"vm": vm.name} | change()


def _hibernate_vm(c):
    vm = c.suitable_vm(lambda c, vm: vm.state in ("running", "paused", "hibernated"))
    return {"vm": vm.name, "discard_memory": vm.state == "hibernated"}


def _grow_disk(c):
    vm = c.suitable_vm(has_changeable_disks)
    disk = c.one(*vm.disks)
    return {"vm": vm.name, "number": disk.number, "size_gb": disk.size_gb + c.one(1, 5)}


def _detach_disk(c):
    vm = c.vm(lambda vm: len(vm.disks) > 1)
    return {"vm": vm.name, "number": c.one(*vm.disks[1:]).number, "purge": c.chance()}


def _attach_disk(c):
    disk = c.item("ListDisks", lambda disk: disk.id in c.checked_disks and disk.pool)
    vm = c.vm(lambda vm: disk.shared or vm.node == disk.node)
    fields = {"vm": vm.name, "disk": disk.id}
    if vm.state == "stopped" and vm.disks and c.chance(0.5):
        return fields | {"replace": c.one(*vm.disks).number}
    return fields | c.one({}, {"pool": c.pool()})


def _convert_vm(c):
    return {"vm": c.vm(lambda vm: vm.adopted and not runs(c, vm)).name, "pool": c.pool(), "confirm": True}


def _remove_interface(c):
    vm = c.vm(lambda vm: len(vm.nics) > 1)
    return {"vm": vm.name, "number": c.one(*vm.nics).number}


def _of_snapshot(c):
    vm = c.vm(lambda vm: has_snapshots(c, vm))
    return {"vm": vm.name, "snapshot": c.one(*c.snapshots(vm))}


def _clone_vm(c):
    c.at_most(_MAX_VMS, "ListVms")
    vm = c.suitable_vm(can_have_snapshots)
    return {"vm": vm.name, "name": c.name("vm"), "snapshot": c.one("", *c.snapshots(vm)), "start": c.chance(0.8)}


def _add_schedule(c):
    what = c.one("snapshot", "snapshot", "start", "stop", "reboot")
    return {"vm": c.suitable_vm(is_own).name, "action": what, "cron": "* * * * *", "keep": 2 * (what == "snapshot")}


def _remove_schedule(c):
    return {
        "schedule": c.one(*(each.id for vm in c.cluster.vms() for each in c.cluster.list("ListSchedules", vm=vm.id)))
    }


def _set_start_order(c):
    terms = {"ready": c.one("agent", "tcp:22", "running"), "delay_s": c.one(0, 5), "timeout_s": 20}
    return {"vm": c.suitable_vm().name, "after": c.suitable_vm().name} | terms


def _remove_start_order(c):
    link = c.item("ListStartOrder")
    return {"vm": link.vm, "after": link.after}


def _set_firewall(c):
    groups = [group.name for group in c.cluster.list("ListGroups")]
    return {"vm": c.suitable_vm(is_own).name, "rules": _RULES, "groups": groups[:1], "confirm_within": c.one("", "1m")}


def _confirm_firewall(c):
    return {"vm": c.one(*(fields["vm"] for _, fields in c.step if fields.get("confirm_within")))}


def _migrate_vm(c):
    vm = c.suitable_vm(is_own, lambda c, vm: runs(c, vm) or is_replicated(c, vm))
    pools = [pool.name for pool in c.cluster.list("ListPools") if pool.name != vm.disks[0].pool]
    if pools and is_plain(c, vm) and c.chance(0.3):
        return {"vm": vm.name, "pool": c.one(*pools)}
    other = {"target": c.node()}
    return {"vm": vm.name} | c.one({}, {}, other, {"pool": c.pool()}, other | {"pool": c.pool()})


def _move_disk(c):
    vm = c.suitable_vm(is_plain)
    return {"vm": vm.name, "number": c.one(*vm.disks).number, "pool": c.pool()}


def _eject_disk(c):
    vm = c.vm(lambda vm: is_own(c, vm) and runs(c, vm))
    return {"vm": vm.name, "number": c.one(*vm.disks).number}


def _running_operation(c, *kinds):
    return c.item("ListOperations", lambda operation: operation.kind in kinds, filter="state=running")


def _promote_replica(c):
    def keeps_all_writes(vm):
        return not (c.has_lost_cache(vm) or c.has_unreported_error(vm))

    return {"vm": c.vm(lambda vm: is_replicated(c, vm) and not vm.heard and keeps_all_writes(vm)).name}


def _add_pool(c):
    c.at_most(3 + sum(is_shared_path(pool.path) for pool in c.cluster.list("ListPools")), "ListPools")
    name = c.name("pool")
    lvm = {"volume_group": "vg0", "thin_pool": c.one("", "tp0")}
    return {"name": name} | (lvm if c.chance(0.3) else {"path": f"/srv/{name}"})


def _add_network(c):
    c.at_most(4, "ListNetworks")
    number = c.number()
    fields = {"name": f"net{number}", "bridge": f"br{number}", "cidr": f"10.{number // 250 + 1}.{number % 250}.0/24"}
    return fields | c.one({}, {"kind": "routed"})


def _create_vpc(c):
    return c.at_most(4, "ListNetworks") | {"name": c.name("vpc"), "cidr": "10.200.0.0/24"}


def _added(query):
    """The name of an object that the cluster did not have from the beginning."""
    return lambda c: c.item(query, lambda item: item.name != "default").name


def _remove_image(c):
    if sum(not image.iso for image in c.cluster.list("ListImages")) < 2:
        return {"image": c.image(iso=True)}
    return {"image": c.item("ListImages").name}


def _remove_member(c):
    if len(c.cluster.nodes) < 3:
        raise NoChoice
    off = [node.name for node in c.cluster.nodes if not node.is_on]
    if off and any(c.has_lost_cache(vm) or c.has_failed_copy(vm) for vm in c.cluster.vms()):
        raise NoChoice  # `--lost` would give up writes on purpose
    return {"member": c.one(*off) if off else c.node(), "lost": bool(off)}


def _cordoned_node(holder):
    def choose(c):
        return {"node": c.item("ListNodes", lambda node: any(each.holder == holder for each in node.cordons)).name}

    return choose


def _ready_node(c):
    """At most one node is closed to new VMs, or nothing could be placed."""
    if len(c.cluster.nodes) < 2 or any(node.cordons for node in c.cluster.list("ListNodes")):
        raise NoChoice
    return {"node": c.node()}


def _cut_witness(c):
    if len(c.cluster.nodes) < 2 or not all(node.is_on for node in c.cluster.nodes):
        raise NoChoice
    return {"seconds": c.one(1, 8)}


def _cut_power(c):
    if not all(node.is_on for node in c.cluster.nodes):
        raise NoChoice
    replicated = [vm.node for vm in c.cluster.vms() if is_replicated(c, vm)]
    return {"node": c.one(*replicated, c.node()), "seconds": c.one(1, 8, 8, 45)}


def _cause_failover(c):
    if not all(node.is_on for node in c.cluster.nodes):
        raise NoChoice
    return {"vm": c.item("ListProtections", lambda each: each.state == "protected").vm}


def _replace_disk(c):
    node, pool = c.node(), c.pool()
    host = c.cluster.node(node).host
    place = place_of_pool(c.cluster, host, pool)
    if is_shared_path(place):
        raise NoChoice
    if not c.cluster.node(node).is_on or any(path.startswith(f"{place}/") for path in host.state.section("volumes")):
        raise NoChoice
    return {"node": node, "pool": pool}


def _node_with_copy(c):
    return c.one(*(each.node for each in c.cluster.list("ListReplicas")))


def _cut_all_power(c):
    if not all(node.is_on for node in c.cluster.nodes):
        raise NoChoice
    return {"first": _node_with_copy(c), "seconds": c.one(1, 45)}


def _upload_image(c):
    c.at_most(4, "ListImages")
    return {"node": c.node(lambda node: node.is_on), "name": c.name("image"), "iso": c.chance(0.3)}


def _driver_call(c):
    return {"node": c.node(), "call": c.one(1, 1, 2, 2, 3, 4, 6)}


# An action that is rarely possible has a high weight, so that it is taken when it is.
COMMANDS = {
    "CreateVm": (6, _create_vm),
    "StartVm": (6, lambda c: {"vm": c.suitable_vm(lambda c, vm: not runs(c, vm)).name}),
    "StopVm": (2, _of_vm(force=_EITHER)),
    "SuspendVm": (1, _of_vm()),
    "UnsuspendVm": (3, lambda c: {"vm": c.item("ListVms", lambda vm: vm.suspended).id}),
    "RebootVm": (2, _of_vm(runs, force=_EITHER)),
    "PauseVm": (2, _of_vm(runs)),
    "ResumeVm": (3, lambda c: {"vm": c.item("ListVms", lambda vm: vm.state == "paused").id}),
    "HibernateVm": (3, _hibernate_vm),
    "DestroyVm": (2, _of_vm(purge=_EITHER, force=(True, True, False))),
    "AdoptVm": (6, lambda c: {"vm": c.item("ListVms", lambda vm: not vm.ours, foreign=True).id}),
    "ConvertVm": (20, _convert_vm),
    "ChangeVm": (5, _change_vm),
    "SetMemoryOvercommit": (1, lambda c: {"node": c.node(), "percent": c.one(100, 150)}),
    "SetPoolOvercommit": (1, lambda c: {"pool": c.pool(), "percent": c.one(100, 200)}),
    "AddDisk": (3, lambda c: _of_vm(has_changeable_disks, size_gb=(1, 5, 500))(c) | c.one({}, {"pool": c.pool()})),
    "GrowDisk": (2, _grow_disk),
    "AttachDisk": (6, _attach_disk),
    "DetachDisk": (3, _detach_disk),
    "AddInterface": (2, lambda c: _of_vm(is_own)(c) | {"network": c.network()}),
    "RemoveInterface": (3, _remove_interface),
    **INTERFACE_COMMANDS,
    **DEVICE_COMMANDS,
    **RULE_COMMANDS,
    "CreateSnapshot": (3, lambda c: _of_vm(can_have_snapshots, memory=_EITHER)(c) | {"name": c.name("snap")}),
    "RevertSnapshot": (4, _of_snapshot),
    "DeleteSnapshot": (4, _of_snapshot),
    "CloneVm": (3, lambda c: _clone_vm(c) | c.one({}, {"node": c.node()}) | c.one({}, {}, {"pool": c.pool()})),
    "RebuildVm": (2, lambda c: _of_vm(has_changeable_disks, purge=_EITHER)(c) | {"image": c.image(), "confirm": True}),
    "SetUserData": (1, _of_vm(is_own, user_data=("#cloud-config\npackages: [git]\n",))),
    "ResetNetwork": (1, _of_vm(is_own, snapshot=_EITHER)),
    "AddSshKeys": (1, _of_vm(runs, keys=(_SSH_KEY,))),
    "SetGuestPassword": (1, _of_vm(runs, password=("a long new password",))),
    "AddSchedule": (3, _add_schedule),
    "RemoveSchedule": (1, _remove_schedule),
    "SetStartOrder": (3, _set_start_order),
    "RemoveStartOrder": (1, _remove_start_order),
    "AddForward": (1, _of_vm(is_own, port=(80, 2222), count=(1, 3), protocol=("tcp", "udp"))),
    "ChangeForward": (1, lambda c: {"forward": c.item("ListForwards").name, "vm": c.suitable_vm(is_own).name}),
    "RemoveForward": (1, lambda c: {"forward": c.item("ListForwards").name}),
    "SetFirewall": (1, _set_firewall),
    "SetPreset": (1, _of_vm(is_own, name=("open", "web", "locked"), confirm_within=("", "1m"))),
    "ApplyFirewall": (1, _of_vm(is_own)),
    "ConfirmFirewall": (40, _confirm_firewall),
    "SetGroup": (1, lambda c: {"name": c.one("admins", "web"), "rules": _RULES}),
    "RemoveGroup": (1, lambda c: {"group": c.item("ListGroups").name}),
    "AnnounceVm": (1, _of_vm(is_own, runs)),
    "SetDefaultCpuModel": (0.5, lambda c: {"cpu_model": c.one("host", "westmere")}),
    "ResetDefaultCpuModel": (0.5, _nothing),
    "AddPlan": (0.5, lambda c: {"name": c.name(c.one("vds-", "vps-")), "vcpu": 1, "memory_mb": 1024}),
    "ChangePlan": (0.5, lambda c: {"plan": c.item("ListPlans").name} | _defaults(c)),
    "SetVmDefaults": (1, _defaults),
    "RemovePlan": (0.5, lambda c: {"plan": c.item("ListPlans", lambda plan: plan.name[-1].isdigit()).name}),
    "MigrateVm": (8, _migrate_vm),
    "MoveDisk": (3, _move_disk),
    "CancelMigration": (
        15,
        lambda c: {"vm": _running_operation(c, "vm.migrate", "vm.move-disks", "vm.replicate").subject_name},
    ),
    "PrepareVm": (4, _of_vm(is_plain)),
    "StartDrill": (4, _of_vm(is_replicated, runs, depth=("check", "boot", "switch", "compare"))),
    "UnprepareVm": (2, lambda c: {"vm": c.vm(lambda vm: is_replicated(c, vm)).name}),
    "PromoteReplica": (100, _promote_replica),
    "RecoverReplicas": (0.5, _nothing),
    "ArmHa": (3, _nothing),
    "DisarmHa": (0.5, _nothing),
    "PauseFailover": (1, _of_vm(is_replicated)),
    "ResumeFailover": (1, _of_vm(is_replicated)),
    "EndHold": (1, _of_vm(is_replicated)),
    "FailBack": (1, lambda c: {"node": c.node()}),
    "SetPriority": (1, _of_vm(is_replicated, priority=(0, 10))),
    "CancelOperation": (20, lambda c: {"operation": _running_operation(c, *_LONG_OPERATIONS).id}),
    "FailOperation": (4, lambda c: {"operation": _running_operation(c, *_SHORT_OPERATIONS).id}),
    "StartVms": (1, _of_vms()),
    "StopVms": (0.5, _of_vms(force=_EITHER)),
    "RebootVms": (1, _of_vms(force=_EITHER)),
    "DeleteVms": (0.5, _of_vms(purge=_EITHER, force=(True,))),
    "MigrateVms": (1, _of_vms()),
    "SnapshotVms": (1, lambda c: _of_vms(memory=_EITHER)(c) | {"name": c.name("snap")}),
    "CordonNode": (0.5, _ready_node),
    "UncordonNode": (10, _cordoned_node("person")),
    "BeginMaintenance": (1.5, _ready_node),
    "EndMaintenance": (10, _cordoned_node("maintenance")),
    "DrainMember": (0.5, _ready_node),
    "UndrainMember": (10, _cordoned_node("drain")),
    "RemoveMember": (4, _remove_member),
    "AddPool": (3, _add_pool),
    "RemovePool": (2, lambda c: {"pool": _added("ListPools")(c)}),
    "DeleteDisk": (2, lambda c: {"disk": c.item("ListDisks", lambda disk: disk.id in c.checked_disks).id}),
    "ForgetDisk": (2, lambda c: {"disk": c.item("ListDisks", lambda disk: disk.id in c.checked_disks).id}),
    "AddNetwork": (2, _add_network),
    "ChangeNetwork": (1, change_network),
    "RemoveNetwork": (2, lambda c: {"network": _added("ListNetworks")(c)}),
    "CreateVpc": (1, _create_vpc),
    "RemoveVpc": (1, lambda c: {"vpc": c.item("ListVpcs").name}),
    "RemoveImage": (2, _remove_image),
}

INCIDENTS = {
    "guests_write": (10, _nothing),
    "run_in_guest": (2, _of_vm(runs)),
    "crash_agent": (6, lambda c: {"node": c.node()}),
    "crash_agent_after": (12, _driver_call),
    "fail_driver": (12, _driver_call),
    "cut_power": (5, _cut_power),
    "cause_failover": (4, _cause_failover),
    "lose_processes": (3, choose_loss),
    "lose_source": (6, choose_failing_source),
    "cut_witness": (2, _cut_witness),
    "fill_pool": (3, lambda c: {"node": c.node(), "pool": c.pool()}),
    "unmount_pool": (4, lambda c: {"node": c.node(), "pool": c.pool(), "seconds": c.one(0, 0, 1, 25)}),
    "replace_disk": (1, _replace_disk),
    "break_disks": (12, lambda c: {"node": _node_with_copy(c)}),
    "cut_all_power": (4, _cut_all_power),
    "end_guest": (2, _of_vm(runs, reason=("crashed", "shutdown", "internal error"))),
    "eject_disk": (4, _eject_disk),
    "define_unmanaged_vm": (0.5, lambda c: c.at_most(_MAX_VMS, "ListVms") | {"node": c.node(), "name": c.name("old")}),
    "upload_image": (2, _upload_image),
}

# Actions that are possible only after others. A walk that looks for one of them favours those others, too.
PREPARED_BY = {
    **DEVICES_PREPARED_BY,
    **dict.fromkeys(("CreateVm", "CloneVm", "define_unmanaged_vm"), ("DestroyVm",)),
    **dict.fromkeys(("AttachDisk", "DeleteDisk", "ForgetDisk"), ("RebuildVm",)),
    **dict.fromkeys(("RevertSnapshot", "DeleteSnapshot"), ("CreateSnapshot",)),
    **dict.fromkeys(("ChangeForward", "RemoveForward"), ("AddForward",)),
    **dict.fromkeys(("MoveDisk", "RemovePool", "replace_disk"), ("AddPool",)),
    **dict.fromkeys(("UnprepareVm", "SetPriority", "PauseFailover", "ResumeFailover", "EndHold"), ("PrepareVm",)),
    **dict.fromkeys(("break_disks", "cut_all_power"), ("PrepareVm",)),
    **dict.fromkeys(("StartDrill", "cause_failover", "lose_source"), ("PrepareVm", "ArmHa")),
    **dict.fromkeys(("CancelMigration", "CancelOperation"), ("MigrateVm",)),
    "PromoteReplica": ("PrepareVm", "cut_power", "DisarmHa"),
    "RemoveMember": ("join_host", "cut_power"),
    "AdoptVm": ("define_unmanaged_vm",),
    "ConvertVm": ("define_unmanaged_vm", "AdoptVm", "StopVm"),
    "UnsuspendVm": ("SuspendVm",),
    "ResumeVm": ("PauseVm",),
    "DetachDisk": ("AddDisk",),
    "FailOperation": ("RebootVm",),
    "ConfirmFirewall": ("SetPreset",),
    "UncordonNode": ("CordonNode",),
    "EndMaintenance": ("BeginMaintenance",),
    "UndrainMember": ("DrainMember",),
    "RemoveInterface": ("AddInterface",),
    "RemoveVmAddress": ("AddVmAddress",),
    "RemoveSchedule": ("AddSchedule",),
    **dict.fromkeys(("ChangePlacementRule", "DeletePlacementRule"), ("CreatePlacementRule",)),
    "RemoveStartOrder": ("SetStartOrder",),
    "RemoveOrder": ("SetOrder",),
    "RemoveGroup": ("SetGroup",),
    "RemovePlan": ("AddPlan",),
    "RemoveNetwork": ("AddNetwork",),
    "RemoveVpc": ("CreateVpc",),
    "RemoveImage": ("upload_image",),
}
