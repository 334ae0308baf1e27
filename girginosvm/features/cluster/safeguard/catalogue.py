"""All safeguards. ``docs/development/contributing.md`` has the steps to add one."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

SafeguardName = Literal[
    "boot-quorum",
    "ceph-redundancy",
    "device-driver",
    "join-level",
    "last-write",
    "nested-vms",
    "nfs-qemu",
    "start-rules",
    "team-limits",
    "operator-decisions",
    "team-offers",
    "upgrade-test",
    "vlan-trunk",
]


class Safeguard(msgspec.Struct, frozen=True, kw_only=True):
    """A stricter rule. ``rule`` says what holds while it is on, and ``risk`` what can happen while it is off.

    ``level`` is the feature level that has brought it. It is on in the clusters that were created with that level or a
    later one.
    """

    level: int
    rule: str
    risk: str


SAFEGUARDS: Final[dict[SafeguardName, Safeguard]] = {
    "boot-quorum": Safeguard(
        level=5,
        rule="after a boot without a quorum, VMs on local disks wait for the quorum",
        risk="a host that boots without a quorum can start a VM that runs on another node by now",
    ),
    "ceph-redundancy": Safeguard(
        level=5,
        rule="an upgrade or reboot of hosts does not restart a host that runs Ceph while Ceph lacks redundancy",
        risk=(
            "if Ceph runs on these hosts, an upgrade or reboot can restart a host that Ceph needs, which blocks all "
            "disks on Ceph"
        ),
    ),
    "device-driver": Safeguard(
        level=5,
        rule="no VM gets a PCI card that is bound to a driver of its host",
        risk="a VM can get a card that its host needs, such as a network card without a link",
    ),
    "join-level": Safeguard(
        level=5,
        rule="a host with VMs does not join a cluster that has a lower feature level than the host",
        risk="VMs can lose settings when their host joins a cluster with a lower feature level",
    ),
    "last-write": Safeguard(
        level=5,
        rule="after a boot, a replicated VM waits for the other copy if that copy may have the VM's last writes",
        risk="a replicated VM can lose its last writes if its host boots while the other host is still down",
    ),
    "nested-vms": Safeguard(
        level=5,
        rule="a guest gets nested virtualization only if its VM or its plan allows that",
        risk="each guest can use nested virtualization, a part of the host's kernel through which guests have escaped",
    ),
    "nfs-qemu": Safeguard(
        level=5,
        rule="a VM on NFS fails over only from a node with QEMU 10 or later",
        risk="a failover on NFS from a node with a QEMU before version 10 can damage a disk",
    ),
    "start-rules": Safeguard(
        level=5,
        rule="a VM cannot be started on a node that a hard placement rule forbids",
        risk="a VM can be started on a node that a hard placement rule forbids, with only a warning",
    ),
    "team-limits": Safeguard(
        level=5,
        rule="the changes and exports of teams, and the deleted backups of teams and tenants, have limits",
        risk="a team can fill the system disk of a node with exports, and the database with events",
    ),
    "operator-decisions": Safeguard(
        level=5,
        rule=(
            "teams and tenants cannot undo the security groups, delete protection, migrations and deletions that an "
            "operator has set or requested"
        ),
        risk="a team can take its VM out of a security group, end its delete protection, or cancel its migration",
    ),
    "team-offers": Safeguard(
        level=5,
        rule="a team uses only the networks, pools, plans, devices, images and destinations that are offered to it",
        risk="each team can use all networks, pools, plans and destinations that no project owns, including your own",
    ),
    "upgrade-test": Safeguard(
        level=5,
        rule="an upgrade of hosts ends with the steps of the acceptance test that its packages concern",
        risk="an upgrade of hosts can break migrations or backups without anyone noticing",
    ),
    "vlan-trunk": Safeguard(
        level=5,
        rule="the VLANs of VMs are made on the trunk, even if the host's own address is on a VLAN",
        risk=(
            "on a host whose own address is on a VLAN, the frames of VMs get two VLAN tags and do not reach their "
            "gateway"
        ),
    ),
}
