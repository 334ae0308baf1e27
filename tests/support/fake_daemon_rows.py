"""The objects that the fake daemon of the panel tests has at its start: VMs, nodes, images, operations and events."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import msgspec

from girginosvm.core.texts.messages import Message, message
from tests.support.fake_daemon_members import NOW

COPYING_STEP = message("step.image", image="almalinux-10", node="n2")
KVM_REASON = message("acceleration.kvm", ms=212)
MARKUP = '"><img src=x onerror=document.title=1>'


def vm_row(n: int, node_count: int = 3) -> dict[str, Any]:
    """VM number ``n``; number 3 has markup as its name."""
    states = ["running"] * 9 + ["stopped", "running", "running", "starting", "running", "paused", "failed"]
    state = states[n % len(states)] if n > 7 else "running"
    names = ["shop-web", "shop-db", "billing", "mail", "build", "crm", "intranet", "vpn"]
    name = MARKUP if n == 3 else f"{names[n % len(names)]}-{n:05d}"
    problem = {"code": "disk-full", "detail": "pool default on n1 has 2 GiB free, the disk needs 8 GiB more"}
    return {
        "id": f"vm-{n:05d}",
        "name": name,
        "project": "default",
        "state": state,
        "state_reason": {"running": "booted", "stopped": "shutdown", "paused": "ioerror"}.get(state, ""),
        "desired": "off" if state == "stopped" else "on",
        "node": f"n{n % node_count + 1}",
        "vcpu": 1 + n % 8,
        "memory_mb": 1024 * (1 + n % 16),
        "disk_gb": 10 + n % 90,
        "addresses": [f"10.{n // 250 % 250}.{n % 250}.7"],
        "macs": [f"52:54:00:00:{n // 256 % 256:02x}:{n % 256:02x}"],
        "network": "default",
        "image": "almalinux-10",
        "firmware": "uefi",
        "acceleration": "kvm",
        "agent": True,
        "ours": True,
        "generation": 1,
        "problem": problem if state == "failed" else None,
        "created_at": NOW,
    }


def operation_row(n: int, state: str, problem: Any = None) -> dict[str, Any]:
    """An operation."""
    return {
        "id": f"op-{n}",
        "kind": "vm.create",
        "noun": "vm",
        "subject_id": f"vm-{n:05d}",
        "subject_name": f"shop-{n}",
        "node": "n1",
        "state": state,
        "step": COPYING_STEP.text if state == "running" else state,
        "progress": None,
        "step_said": msgspec.to_builtins(COPYING_STEP) if state == "running" else None,
        "problem": problem,
        "actor": "operator",
        "created_at": NOW,
        "steps": [],
        "finished_at": None if state == "running" else NOW,
    }


def event_row(n: int, text: Message | None = None) -> dict[str, Any]:
    """An event; by default the creation of a VM."""
    text = text or message("event.vm.created", name=f"shop-{n}", image="almalinux-10")
    return {
        "id": f"ev-{n}",
        "index": 100 + n,
        "at": datetime.now(UTC).isoformat(),
        "kind": ".".join(text.code.split(".")[1:3]),
        "noun": "vm",
        "why": "",
        "subject_id": "vm-00000",
        "text": text.text,
        "text_said": msgspec.to_builtins(text),
        "actor": "operator",
    }


def replica_row(vm_id: str, node: str, **changes: Any) -> dict[str, Any]:
    """The copy of a VM's disks on a node; by default the one that the VM uses, in sync with the other."""
    row = {
        "id": f"{vm_id} {node}",
        "vm": vm_id,
        "vm_id": vm_id,
        "node": node,
        "role": "primary",
        "disk": "up-to-date",
        "connection": "connected",
        "synced_percent": 100,
        "changed_bytes": 0,
        "problem_code": "",
        "problem": "",
        "since": NOW,
        "devices": ["/dev/drbd1000"],
    }
    return {**row, **changes}


def sample_rows(vm_count: int, node_count: int = 3) -> dict[str, dict[str, Any]]:
    """All rows by list and id. More than three nodes are in racks, four in each."""
    failed = {"code": "pool-full", "detail": "pool default on n1 would pass its reserve: 64 GiB asked, 41 GiB free"}
    node = {
        "hostname": "n1.example",
        "cpus": 32,
        "cpu_model": "AMD EPYC 9354P",
        "memory_mb": 262144,
        "memory_used_mb": 148480,
        "memory_reserve_mb": 8192,
        "vcpus": 96,
        "vms": vm_count // node_count,
        "kernel": "6.12.0",
        "os": "AlmaLinux 10.1",
        "libvirt": "11.5.0",
        "qemu": "10.1.0",
        "acceleration": "kvm",
        "acceleration_reason": KVM_REASON.text,
        "acceleration_said": msgspec.to_builtins(KVM_REASON),
        "firmwares": ["bios", "uefi"],
        "addresses": ["192.0.2.11"],
        "release": "0.1.0",
        "level": 1,
        "seen_at": "2099-01-01T00:00:00Z",
        "state": "ready",
        "cordons": [],
        "domain": "",
    }
    rows = {
        "vms": [vm_row(n, node_count) for n in range(vm_count)],
        "nodes": [
            {**node, "id": f"node-{n}", "name": f"n{n}", "domain": f"rack{n // 4 + 1}" if 3 < node_count > n else ""}
            for n in range(1, node_count + 1)
        ],
        "images": [
            {
                "id": "im-1",
                "name": "almalinux-10",
                "version": "10.1",
                "state": "ready",
                "format": "qcow2",
                "signed": True,
                "size_bytes": 5 * 2**28,
                "virtual_gb": 10,
                "min_disk_gb": 10,
                "firmware": "uefi",
                "sha256": "0" * 64,
                "source": "https://mirror.example/al10.qcow2",
                "problem": None,
                "vms": 3,
                "retained_disks": 1,
                "created_at": NOW,
            }
        ],
        "networks": [
            {
                "id": "net-1",
                "name": "default",
                "kind": "nat",
                "bridge": "br-default",
                "dns": [],
                "mtu": 1500,
                "cidr": "10.10.0.0/16",
                "gateway": "10.10.0.1",
                "range_start": "10.10.0.10",
                "range_end": "10.10.255.250",
                "leased": 12,
                "free": 540,
            }
        ],
        "pools": [
            {
                "id": "pool-1",
                "name": "default",
                "kind": "directory",
                "path": "/var/lib/girginosvm/disks",
                "reserve_percent": 5,
                "capacity_bytes": 2**42,
                "free_bytes": 2**40,
                "booked_bytes": 2**41,
                "reserved_bytes": 2**38,
                "problem": "",
                "available_bytes": {"n1": 2**37, "n2": 2**39},
                "largest_disk_bytes": 2**39,
                "nodes": [
                    {
                        "node": f"n{n}",
                        "capacity_bytes": 2**41,
                        "free_bytes": 2**39,
                        "booked_bytes": 2**40,
                        "problem": "",
                    }
                    for n in (1, 2)
                ],
            }
        ],
        "plans": [],
        "backup-keys": [],
        "alerts": [],
        "numa-nodes": [],
        "reservations": [],
        "port-forwards": [],
        "arpguard": [],
        "security-groups": [],
        "leases": [
            {
                "id": "10.0.3.7",
                "address": "10.0.3.7",
                "mac": "52:54:00:00:00:03",
                "network": "default",
                "vm": MARKUP,
                "vm_id": "vm-00003",
                "since": NOW,
            }
        ],
        "disks": [
            {
                "id": "disk-1",
                "path": "/var/lib/girginosvm/disks/old-0.qcow2",
                "pool": "default",
                "vm": "old-shop",
                "size_gb": 20,
                "image": "almalinux-10",
                "since": NOW,
                "node": "n2",
                "state": "retained",
            }
        ],
        "replicas": [],
        "protections": [],
        "decisions": [],
        "users": [
            {
                "id": "u-1",
                "email": "operator",
                "role": "admin",
                "disabled": False,
                "sessions": 2,
                "must_change_password": False,
                "created_at": NOW,
            }
        ],
        "tokens": [
            {
                "id": "t-1",
                "name": "billing",
                "role": "operator",
                "state": "active",
                "created_by": "operator",
                "created_at": NOW,
                "expires_at": None,
            }
        ],
        "operations": [operation_row(1, "running"), operation_row(2, "failed", failed), operation_row(3, "done")],
        "events": [event_row(n) for n in range(30)],
    }
    return {name: {row["id"]: row for row in items} for name, items in rows.items()}
