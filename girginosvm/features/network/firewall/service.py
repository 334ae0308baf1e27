"""Reads and stores the firewall of a VM."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall.effective_rules import EffectiveRules
from girginosvm.features.network.firewall.records import (
    NO_FIREWALL,
    StoredFirewall,
    VmFirewall,
    find_firewall,
    find_vm_firewall,
)
from girginosvm.features.network.firewall.rules import MAX_RULES, OPEN, PRESETS, FirewallPolicy, named_groups
from girginosvm.features.network.network.records import get_network, interfaces_of
from girginosvm.features.shared.vm_view import VmView
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, to_record
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx


def get_firewall(db: Database, vm: str) -> VmFirewall:
    """Return a VM with its firewall. Raises NotFound, or Conflict if the VM cannot have a firewall."""
    firewall = find_vm_firewall(db, vm)
    if firewall is None:
        raise NotFound("vm-missing", phrase("there is no VM {vm}", vm=vm))
    if firewall.adopted and not interfaces_of(db, vm):
        detail = phrase(
            "VM {vm_name} cannot have a firewall: it was adopted, and its interfaces are in no network",
            vm_name=firewall.vm_name,
        )
        raise Conflict("firewall-unsupported", detail, hint=f"girginosvm vm convert {firewall.vm_name}")
    return firewall


def has_api_access(db: Database, vm: str) -> bool:
    """Return whether the guest of a VM may connect to the API of the nodes."""
    return bool(db.value("SELECT 1 FROM api_access WHERE vm = ?", (vm,)))


def store(tx: Tx, vm: str, policy: FirewallPolicy, *, previous: FirewallPolicy = OPEN, expires_at_ms: int = 0) -> None:
    """Write a new revision of the firewall of a VM, and record which security groups it uses."""
    used = sorted({name for each in (policy, previous) for name in (*each.groups, *named_groups(each.rules))})
    require_groups(tx, used)
    texts = [msgspec.json.encode(each).decode() if each != OPEN else "" for each in (policy, previous)]
    before = find_firewall(tx, vm) or NO_FIREWALL
    tx.execute(
        "INSERT OR REPLACE INTO firewall VALUES (?, ?, ?, ?, ?)", (vm, before.revision + 1, *texts, expires_at_ms)
    )
    tx.execute("DELETE FROM security_group_use WHERE vm = ?", (vm,))
    for name in used:
        tx.insert("security_group_use", name=name, vm=vm, is_member=int(name in policy.groups))


def require_groups(tx: Tx, names: Iterable[str]) -> None:
    """Raise NotFound ``group-missing`` unless all these security groups exist."""
    for name in names:
        if tx.one("SELECT 1 FROM security_group WHERE name = ?", (name,)) is None:
            raise NotFound(
                "group-missing", phrase("there is no security group {name}", name=name), hint="girginosvm fw group list"
            )


def apply_preset_to_new_vm(tx: Tx, vm: str, preset: str, network: str) -> None:
    """Give a new VM the firewall of a preset. ``auto`` stands for the preset of its network."""
    policy = PRESETS[get_network(tx, network).firewall if preset == "auto" else preset]
    if policy != OPEN:
        store(tx, vm, policy)


def reset_for_next_customer(tx: Tx, vm: str) -> None:
    """Replace the rules of a VM by those of its network's preset. What names a security group is the provider's.

    A firewall that has dropped unknown connections still does: the former customer's system may still be running.
    """
    firewall = find_firewall(tx, vm)
    if firewall is None:
        return
    present, nics = firewall.confirmed_policy, interfaces_of(tx, vm)
    preset = PRESETS[min(nics, key=lambda nic: nic.n).network.firewall] if nics else OPEN
    policy = FirewallPolicy(
        rules=(*(rule for rule in present.rules if named_groups([rule])), *preset.rules)[:MAX_RULES],
        groups=present.groups,
        default_in="drop" if "drop" in (preset.default_in, present.default_in) else present.default_in,
        default_out=present.default_out,
    )
    store(tx, vm, policy)


def require_chosen_policy(tx: Tx, vm: VmView, network_id: str) -> None:
    """Raise Conflict ``firewall-missing`` if the network has a preset, and no user has set a firewall for the VM."""
    network = get_network(tx, network_id)
    if network.firewall != "open" and not tx.one("SELECT 1 FROM firewall WHERE vm = ?", (vm.id,)):
        detail = phrase(
            "VMs in network {network} get the firewall {firewall}, but VM {vm} has none",
            network=network.name,
            firewall=network.firewall,
            vm=vm.name,
        )
        hint = phrase("choose one first, which may be open: girginosvm fw set {vm} --preset PRESET", vm=vm.name)
        raise Conflict("firewall-missing", detail, hint=hint)


def store_copy(tx: Tx, row: Row) -> None:
    """Give a clone the confirmed rules in the copy of a row of ``firewall``."""
    store(tx, row["vm"], to_record(StoredFirewall, row).confirmed_policy)


def revisions(reader: Reader, condition: str, node: str) -> dict[str, int]:
    """Return the revision of each firewall, for the VMs that a condition selects."""
    sql = f"SELECT vm, revision FROM vm JOIN firewall ON firewall.vm = vm.id WHERE {condition} ORDER BY vm.id"
    return reader.mapping(sql, (node,))


def policy_without_groups(reader: Reader | Tx, vm: str) -> FirewallPolicy | None:
    """Return a policy with the same effect in another cluster, whose groups may have the same names and other rules."""
    firewall = find_firewall(reader, vm)
    if firewall is None:
        return None
    policy, effective, nics = firewall.confirmed_policy, EffectiveRules(reader), interfaces_of(reader, vm)
    rules = []
    for _, rule in effective.with_origins(policy, ())[:-2]:
        if not named_groups([rule]):
            rules.append(rule)
        elif found := [address for nic in nics for address in effective.remote_addresses(rule, nic.network.id)]:
            rules.append(rule.with_remote(dict.fromkeys(found)))
    return msgspec.structs.replace(policy, rules=tuple(rules), groups=())
