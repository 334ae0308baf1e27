"""Reads and stores the firewall of a VM."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, NotFound
from girginosvm.features.firewall.effective_rules import EffectiveRules
from girginosvm.features.firewall.rules import OPEN, PRESETS, FirewallPolicy, named_groups
from girginosvm.features.network import service as networks
from girginosvm.features.vm_view import VmView
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

NO_FIREWALL: Final[Row] = {"revision": 0, "policy": "", "previous": "", "expires_at_ms": 0}


def get_firewall(db: Reader | Tx, vm: str) -> Row:
    """The row of a VM's firewall, with the VM's ``name`` and ``node``. Raises Conflict if it cannot have one."""
    row = db.one("SELECT id AS vm, name, node, adopted FROM vm WHERE id = ?", (vm,))
    if row is None:
        raise NotFound("vm-missing", f"there is no VM {vm}")
    if row["adopted"] and not networks.interfaces(db, "vm.id = ?", vm):
        detail = f"VM {row['name']} cannot have a firewall: it was adopted, and its interfaces are in no network"
        raise Conflict("firewall-unsupported", detail)
    return row | ((db.one("SELECT * FROM firewall WHERE vm = ?", (vm,)) if db.level > 1 else None) or NO_FIREWALL)


@lru_cache(maxsize=4096)
def decode_policy(text: str) -> FirewallPolicy:
    """The policy of a column."""
    return msgspec.json.decode(text, type=FirewallPolicy) if text else OPEN


def has_expired(row: Row, now_ms: int) -> bool:
    """Whether the rules were not confirmed in time."""
    return bool(0 < row["expires_at_ms"] <= now_ms)


def policy_at(row: Row, now_ms: int) -> FirewallPolicy:
    """The policy that applies at this time."""
    return decode_policy(row["previous" if has_expired(row, now_ms) else "policy"])


def confirmed_policy(row: Row) -> FirewallPolicy:
    """The last policy that needs no confirmation."""
    return decode_policy(row["previous" if row["expires_at_ms"] else "policy"])


def store(tx: Tx, vm: str, policy: FirewallPolicy, *, previous: FirewallPolicy = OPEN, expires_at_ms: int = 0) -> None:
    """Write a new revision."""
    used = sorted({name for each in (policy, previous) for name in (*each.groups, *named_groups(each.rules))})
    require_groups(tx, used)
    texts = [msgspec.json.encode(each).decode() if each != OPEN else "" for each in (policy, previous)]
    before = tx.one("SELECT revision FROM firewall WHERE vm = ?", (vm,)) or NO_FIREWALL
    tx.execute(
        "INSERT OR REPLACE INTO firewall VALUES (?, ?, ?, ?, ?)", (vm, before["revision"] + 1, *texts, expires_at_ms)
    )
    tx.execute("DELETE FROM security_group_use WHERE vm = ?", (vm,))
    for name in used:
        tx.insert("security_group_use", name=name, vm=vm, is_member=int(name in policy.groups))


def require_groups(tx: Tx, names: Iterable[str]) -> None:
    """Raise NotFound ``group-missing``."""
    for name in names:
        if tx.one("SELECT 1 FROM security_group WHERE name = ?", (name,)) is None:
            raise NotFound("group-missing", f"there is no security group {name}", hint="girginosvm fw group list")


def apply_preset_to_new_vm(tx: Tx, vm: str, preset: str, network: str) -> None:
    """``auto`` is the preset of the network."""
    policy = PRESETS[networks.get_network(tx, network)["firewall"] if preset == "auto" else preset]
    if policy != OPEN:
        store(tx, vm, policy)


def require_chosen_policy(tx: Tx, vm: VmView, network: str) -> None:
    """Raise Conflict ``firewall-missing`` if the network has a preset, and no user has set a firewall for the VM."""
    row = networks.get_network(tx, network)
    if row["firewall"] != "open" and not tx.one("SELECT 1 FROM firewall WHERE vm = ?", (vm.id,)):
        detail = f"VMs in network {row['name']} get the firewall {row['firewall']}, but VM {vm.name} has none"
        hint = f"choose one first, which may be open: girginosvm fw preset {vm.name} --name PRESET"
        raise Conflict("firewall-missing", detail, hint=hint)


def copy_policy(tx: Tx, source: str, vm: str) -> None:
    """Give a new VM the confirmed rules of another one."""
    if row := tx.one("SELECT * FROM firewall WHERE vm = ?", (source,)):
        store(tx, vm, confirmed_policy(row))


def revisions(reader: Reader, condition: str, node: str) -> dict[str, int]:
    """The revision of each firewall, for the VMs that a condition selects."""
    sql = f"SELECT vm, revision FROM vm JOIN firewall ON firewall.vm = vm.id WHERE {condition} ORDER BY vm.id"
    return {row["vm"]: row["revision"] for row in reader.all(sql, (node,))} if reader.level > 1 else {}


def policy_without_groups(reader: Reader, vm: str) -> FirewallPolicy | None:
    """A policy with the same effect for another cluster, whose groups may have the same names and other rules."""
    row = reader.one("SELECT * FROM firewall WHERE vm = ?", (vm,)) if reader.level > 1 else None
    if row is None:
        return None
    policy, effective, nics = (
        confirmed_policy(row),
        EffectiveRules(reader),
        networks.interfaces(reader, "vm.id = ?", vm),
    )
    rules = []
    for _, rule in effective.with_origins(policy)[:-2]:
        if not named_groups([rule]):
            rules.append(rule)
        elif found := [
            item for text in rule.remote for nic in nics for item in effective.addresses(text, nic["network"])
        ]:
            rules.append(rule.with_remote(dict.fromkeys(found)))
    return msgspec.structs.replace(policy, rules=tuple(rules), groups=())
