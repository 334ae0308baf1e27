"""Fills a database with VMs that differ as those of a hosting provider do, by SQL and from a seed.

Most values are skewed, and some depend on each other: the image on the age of a VM, its size on its plan, the first
part of its name on its customer. A few VMs are in each unusual state.
"""

from __future__ import annotations

import json
import random
import uuid
from typing import Any

import apsw

from girginosvm.core.codec import Envelope
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.parsing.units import GIB
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm_list.refresh import refresh_changed_vms
from girginosvm.features.vm.vm_list.source import compute_rows, stored_rows
from girginosvm.state import sqlite
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from tests.support.feature_engine import ADMIN, NODE, START_MS

_ROLES = ("web", "db", "mail", "app", "cache", "Build", "vpn", "dns", "worker", "test_1")
_IMAGES = ("centos-7", "debian-11", "ubuntu-22.04", "debian-12", "almalinux-9", "ubuntu-24.04", "debian-13")
_TAGS = ("prod", "staging", "backup", "eu", "us", "pci", "gpu", "legacy", "team-a", "team-b", "100%")
_PLANS = (("nano", 1, 1, 20), ("small", 2, 4, 40), ("medium", 4, 8, 80), ("large", 8, 32, 160), ("", 64, 256, 2000))
# By its weight: desired power, deletion, reported state and reason, problem.
_SITUATIONS = {
    ("on", "", "running", "booted", ""): 800,
    ("off", "", "stopped", "shutdown", ""): 150,
    ("on", "", "paused", "user", ""): 10,
    ("on", "", "stopped", "destroyed", ""): 8,
    ("off", "", "running", "booted", ""): 8,
    ("on", "", "crashed", "panicked", "start-failed"): 8,
    ("off", "purge", "running", "migrated", ""): 8,
    ("on", "", "", "", ""): 8,
}


def refresh_vm_list(db: apsw.Connection) -> None:
    """Do for rows that were written by SQL what the end of a command does for the list of VMs."""
    unused: Any = None
    envelope = Envelope("", ADMIN, "", "", 1, unused, "", b"")
    later_tables = LaterTables(REGISTRY.features)  # the database can be of an earlier level
    position = {"index": 0, "at_ms": 0, "node": NODE, "level": HIGHEST_SUPPORTED, "later_tables": later_tables}
    refresh_changed_vms(Tx(db, envelope, **position, raise_level=unused, control=unused, run_hooks=unused))


def outdated_vms(db: Database) -> list[str]:
    """Return the IDs of the VMs whose row in ``vm_list`` is missing, wrong or left over."""
    vms = db.column("SELECT id FROM vm UNION SELECT id FROM vm_list")
    computed, stored = compute_rows(db, vms), stored_rows(db, vms)
    return [vm for vm in vms if computed.get(vm) != stored.get(vm)]


class Fleet:
    """Writes a fleet into a database of the newest level. ``customers`` has their IDs, the largest customer first.

    ``id_starts``: in how many ways the first four characters of IDs differ.
    """

    def __init__(self, db: apsw.Connection, seed: int, *, id_starts: int = 2**16) -> None:
        self._db, self._random, self._id_starts = db, random.Random(seed), id_starts
        self._blank_rows: dict[str, dict[str, Any]] = {}
        self.nodes: list[str] = []
        self.customers: list[str] = []

    def fill(self, vm_count: int, node_count: int) -> Fleet:
        """Add nodes, images, customers with their projects and networks, and VMs."""
        with self._db:
            self.nodes = [self._add_named("node", f"host{n:03}", reported_at_ms=1 << 60) for n in range(node_count)]
            self._images = [self._add_named("image", name, state="ready") for name in _IMAGES]
            self._public = [self._add_named("network", f"public{n}") for n in range(4)]
            self.customers = [self._add_named("customer", f"client{n}") for n in range(max(3, vm_count // 100))]
            self._private = [self._add_named("network", f"vpc{n}") for n in range(len(self.customers))]
            for n, customer in enumerate(self.customers):
                self._add_named("project", f"client{n}-main", customer=customer)
            self._add_named("project", "default", customer=None)
            for number in range(vm_count):
                self._add_vm(number, number / vm_count)
                refresh_vm_list(self._db)
            for number in range(min(200, vm_count // 10)):
                self._add_named("vm_foreign", f"old{number}", node=self._random.choice(self.nodes), state="running")
            self._db.execute("DELETE FROM usage_change; DELETE FROM suspension_check; DELETE FROM availability_change")
            self._db.execute("UPDATE vm_owner SET since_index = 1")
        return self

    def _insert(self, table: str, **columns: Any) -> None:
        if table not in self._blank_rows:
            info = sqlite.fetch_all(self._db, "SELECT * FROM pragma_table_info(?) WHERE dflt_value IS NULL", (table,))
            self._blank_rows[table] = {each["name"]: "" if each["type"] == "TEXT" else 0 for each in info}
        row = self._blank_rows[table] | columns
        sql = f"INSERT INTO {table} ({', '.join(row)}) VALUES ({', '.join('?' * len(row))})"
        self._db.execute(sql, tuple(row.values()))

    def _add_named(self, table: str, name: str, **columns: Any) -> str:
        number = self._random.randrange(self._id_starts) << 112 | self._random.getrandbits(112)
        new_id = str(uuid.UUID(int=number, version=5))
        self._insert(table, id=new_id, name=name, **columns)
        return new_id

    def _add_vm(self, number: int, youth: float) -> None:
        chance, choice = self._random.random, self._random.choice
        owner = int(len(self.customers) * chance() ** 3)
        project = f"client{owner}-main" if chance() < 0.8 else "default"
        plan, vcpu, memory_gb, disk_gb = self._random.choices(_PLANS, (40, 35, 18, 6, 1))[0]
        power, deletion, state, reason, problem = self._random.choices(list(_SITUATIONS), _SITUATIONS.values())[0]
        image = min(len(_IMAGES) - 1, int((youth * 0.8 + chance() * 0.25) * len(_IMAGES)))
        vm = self._add_named(
            "vm",
            f"{project.removesuffix('-main')}-{choice(_ROLES)}-{number}",
            created_index=1000 + number // 2 * 7,
            created_at_ms=START_MS - int((1 - youth) * 1e11),
            project=project,
            node=self.nodes[int(len(self.nodes) * (youth + chance()) / 2)] if chance() < 0.995 else "removed",
            generation=2,
            power=power,
            doomed=deletion,
            vcpu=vcpu,
            memory_bytes=memory_gb * GIB,
            firmware="uefi" if chance() < youth else "bios",
            image=self._images[image] if chance() < 0.99 else "removed",
            image_name="first-name",
            ssh_keys=json.dumps([f"ssh-ed25519 {'A' * 68} {project}"]),
            tags=json.dumps(self._random.sample(_TAGS, choice((0, 0, 1, 2, 3))), separators=(",", ":")),
            external_id=f"order-{self._random.getrandbits(32)}" if project != "default" else "",
        )
        if state:
            report = {"state": state, "reason": reason, "problem_code": problem, "agent": int(chance() < 0.6)}
            self._insert("vm_found", vm=vm, generation=2, acceleration="kvm" if chance() < 0.99 else "tcg", **report)
        if plan:
            self._insert("vm_option", vm=vm, options=json.dumps({"plan": plan}))
        for table in ("vm_restart", "vm_suspension", "vm_delete_protection"):
            if chance() < 0.03:
                self._insert(table, vm=vm)
        for n in range(choice((1, 1, 1, 2))):
            self._insert("vm_disk", vm=vm, n=n, path=f"/pool/{vm}-{n}.qcow2", size_bytes=disk_gb * GIB)
        for n, network in enumerate((choice(self._public), self._private[owner])[: choice((0, *[1] * 15, *[2] * 4))]):
            self._add_nic(vm, n, network, number * 2 + n)

    def _add_nic(self, vm: str, n: int, network: str, number: int) -> None:
        mac = "52:54:" + (number * 2654435761 % 2**32).to_bytes(4).hex(":")
        address = f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}"
        self._insert("vm_nic", vm=vm, n=n, network=network, mac=mac, address=address)
        lease = {"network": network, "mac": mac, "vm": vm, "nic": n}
        self._insert("lease", address=number, text=address, **lease)
        if self._random.random() < 0.03:
            self._insert("lease", address=number + (1 << 24), text=f"11{address[2:]}", position=1, **lease)
        if self._random.random() < 0.3:
            self._insert("lease6", number=number, text=f"2001:db8::{number >> 16:x}:{number & 65535:x}", **lease)
