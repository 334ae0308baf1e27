"""Firewalls and security groups as records, and the functions that load them."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

import msgspec

from girginosvm.features.network.firewall.rules import OPEN, FirewallPolicy, FirewallRule
from girginosvm.state.records import Database, Record


class StoredFirewall(Record, frozen=True, kw_only=True, rename={"policy_json": "policy", "previous_json": "previous"}):
    """The firewall of a VM. Unless ``expires_at_ms`` is 0, the previous policy applies again from that time on."""

    revision: int
    policy_json: str  # empty for the open policy
    previous_json: str
    expires_at_ms: int

    @property
    def policy(self) -> FirewallPolicy:
        """The policy that was set last."""
        return _decode_policy(self.policy_json)

    @property
    def previous(self) -> FirewallPolicy:
        """The policy that applies if the last one is not confirmed in time."""
        return _decode_policy(self.previous_json)

    @property
    def confirmed_policy(self) -> FirewallPolicy:
        """The last policy that needs no confirmation."""
        return self.previous if self.expires_at_ms else self.policy

    def has_expired(self, now_ms: int) -> bool:
        """Return whether the last policy was not confirmed in time."""
        return 0 < self.expires_at_ms <= now_ms

    def policy_at(self, now_ms: int) -> FirewallPolicy:
        """Return the policy that applies at this time."""
        return self.previous if self.has_expired(now_ms) else self.policy


NO_FIREWALL: Final = StoredFirewall(revision=0, policy_json="", previous_json="", expires_at_ms=0)


class VmFirewall(StoredFirewall, frozen=True, kw_only=True, rename={"vm_name": "name"}):
    """A VM with its firewall. The revision is 0 if none was ever set."""

    vm: str
    vm_name: str
    node: str
    adopted: bool


class StoredGroup(Record, frozen=True, kw_only=True, rename={"rules_json": "rules"}):
    """A security group."""

    id: str
    name: str
    rules_json: str

    @property
    def rules(self) -> tuple[FirewallRule, ...]:
        """The rules of the group."""
        return msgspec.json.decode(self.rules_json, type=tuple[FirewallRule, ...])


_VM_FIREWALL: Final = """
SELECT vm.id AS vm, name, node, adopted, ifnull(revision, 0) AS revision, ifnull(policy, '') AS policy,
  ifnull(previous, '') AS previous, ifnull(expires_at_ms, 0) AS expires_at_ms
FROM vm LEFT JOIN firewall ON firewall.vm = vm.id WHERE vm.id = ?"""


@lru_cache(maxsize=4096)
def _decode_policy(text: str) -> FirewallPolicy:
    return msgspec.json.decode(text, type=FirewallPolicy) if text else OPEN


def find_firewall(db: Database, vm: str) -> StoredFirewall | None:
    """Return the firewall of a VM, or None if none was ever set."""
    return db.load_one(StoredFirewall, "SELECT * FROM firewall WHERE vm = ?", (vm,))


def find_vm_firewall(db: Database, vm: str) -> VmFirewall | None:
    """Return a VM with its firewall, or None if there is no such VM."""
    return db.load_one(VmFirewall, _VM_FIREWALL, (vm,))


def group_named(db: Database, name: str) -> StoredGroup | None:
    """Return the security group with this name, or None."""
    return db.load_one(StoredGroup, "SELECT * FROM security_group WHERE name = ?", (name,))
