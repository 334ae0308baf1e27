"""The input of the doctor's checks: what the host and Raft say on one node, and a read of its database.

A part that is None or empty was not examined, and the checks do not report on it. Times are milliseconds or days as
their names say; sizes are bytes.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.connection_types import KernelTable, PortRange
from girginosvm.core.host.platform import Platform
from girginosvm.core.host.vm_types import HostView
from girginosvm.core.texts.messages import Message
from girginosvm.features.monitoring.diagnostics.responses import Quorum, State
from girginosvm.features.network.encryption.requests import NodeEncryption
from girginosvm.state.reader import Reader

DATA_DIRECTORIES: Final = ("db", "raft", "pki", "storage", "images", "seeds", "serial")  # whose disks are checked


class Journal(msgspec.Struct, frozen=True):
    """The Raft log on disk."""

    segments: int
    used_bytes: int
    disk_bytes: int
    truncated_bytes: int
    slowest_flush_ms: int
    current_flush_ms: int
    error: str


class Database(msgspec.Struct, frozen=True):
    """The node's database."""

    size_bytes: int
    wal_bytes: int
    error: str  # what the integrity check found
    event_log_error: str
    event_count: int
    incomplete_reason: str  # why not everything was checked


class FileSystem(msgspec.Struct, frozen=True):
    """A file system, and the node's directories on it."""

    directories: tuple[str, ...]
    free_bytes: int
    capacity_bytes: int
    free_inodes: int | None  # None: it has no such limit


class Certificate(msgspec.Struct, frozen=True):
    """The cluster's CA (``kind`` ca) or this node's certificate (server)."""

    kind: str
    path: str
    age_days: int
    days_left: int
    problem: str = ""  # why it cannot be read


class ClockOffset(msgspec.Struct, frozen=True):
    """How far another node's clock is ahead of this node's; negative if it is behind."""

    node: str
    offset_ms: int
    uncertainty_ms: int


class Hypervisor(msgspec.Struct, frozen=True):
    """Versions of libvirt and QEMU, and whether guests have hardware acceleration."""

    libvirt: str
    qemu: str
    acceleration: str
    acceleration_reason: str
    problem: str = ""  # why libvirt is unreachable
    lacks_kvm: bool = False  # it has worked on this node, which does not emulate, but has failed its last test
    has_lost_kvm: bool = False  # it has also failed the repetitions


class GuestStorage(msgspec.Struct, frozen=True):
    """Who else uses the storage of this node's VMs."""

    shared_directories: tuple[tuple[str, tuple[str, ...]], ...] = ()  # of pools, each with the other nodes there
    lacks_rule: bool = False  # udev reads the disks of VMs
    holders: tuple[tuple[str, str], ...] = ()  # devices of the host, each with the disk of a VM that it is built on


class Port(msgspec.Struct, frozen=True):
    """A port on which this node should listen, and whether it does."""

    number: int
    purpose: str
    is_listening: bool


class HostFirewall(msgspec.Struct, frozen=True, kw_only=True):
    """What the rules of other programs than firewalld do to this node."""

    dropped_ports: tuple[tuple[str, tuple[PortRange, ...]], ...] = ()  # each with its table
    not_forwarding: tuple[str, ...] = ()  # tables
    is_flushed: bool = False  # nftables.service runs, and its file deletes all tables


class Releases(msgspec.Struct, frozen=True):
    """The release of each node by name, the active feature level, and why it is not raised further."""

    by_node: dict[str, str]
    level: int
    level_reason: Message


class WrongLabel(msgspec.Struct, frozen=True):
    """A directory with an SELinux type that keeps VMs from using it."""

    path: str
    type: str
    expected_type: str


class AppArmor(msgspec.Struct, frozen=True, kw_only=True):
    """``unconfined`` has the names of running domains, and ``denied`` the denials of the last hour, the newest last."""

    is_enabled: bool = True
    is_used_by_libvirt: bool = True
    missing_rules: tuple[str, ...] = ()  # paths
    unconfined: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()


class ShutdownUnits(msgspec.Struct, frozen=True):
    """The units of systemd that act on guests when the host goes off."""

    is_active: bool  # girginosvm-guests.service
    libvirt_guests: tuple[str, str] | None = None  # its ON_SHUTDOWN and ON_BOOT; None: it is off


class Replication(msgspec.Struct, frozen=True):
    """What the host says about DRBD. ``separated``: VMs whose copies are not equal; None if the database knows that."""

    problem: str = ""
    next_boot_problem: str = ""  # what the kernel of the next boot lacks
    separated: tuple[str, ...] | None = None


class Isolation(msgspec.Struct, frozen=True):
    """The name of a node without a leader, and the names of the nodes for VMs that it cannot reach."""

    own_name: str
    unreached: tuple[str, ...]


class FastFailover(msgspec.Struct, frozen=True, kw_only=True):
    """The silence after which a host counts as failed (0: off), and what may make it wrong for this host."""

    dead_after_ms: int
    is_default: bool = False
    is_off_since_upgrade: bool = False
    gap: tuple[str, int] | None = None  # the node and the ms of the gap that has made it longer
    silent_nodes: tuple[str, ...] = ()  # online, but without an answer to the probes of this node
    lacp_bonds: tuple[str, ...] = ()
    is_virtual: bool = False


class OrphanDomain(msgspec.Struct, frozen=True):
    """A libvirt domain of the cluster on a host where it should not be."""

    id: str
    domain: str
    is_running: bool
    expected_node: str  # "" if the cluster does not know the VM


class CenterBackup(msgspec.Struct, frozen=True):
    """The age of the newest backup of the center, which is None if there is none, and that of the cluster."""

    age_hours: int | None
    cluster_age_hours: int


class PhysicalDisks(msgspec.Struct, frozen=True):
    """The last scan of the node's disks. Each problem has its state, its text and the advice."""

    problems: tuple[tuple[State, Message, Message], ...]
    good: int
    count: int


class FileCheck(msgspec.Struct, frozen=True):
    """The last result of worker-artifact-healthcheck.sh.

    ``stage`` is where it has ended: files, bundle or cluster. After the first, changed and missing files are repaired.
    """

    stage: str
    message: str
    release: str = ""
    changed: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    age_minutes: int = 0


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """What the host and Raft say on one node. A check reads the database itself, from a ``Situation``."""

    platform: Platform = "almalinux"
    agent_error: str = ""  # why the agent does not answer
    raft_error: str = ""  # the same of the Raft process, when the agent cannot report it
    quorum: Quorum | None = None
    host: HostView | None = None  # None: changes are possible, so the database has what the host has reported
    removed_notice: str = ""  # other members report that this node was removed
    split_notice: str = ""  # other members were recovered without this node
    unapplied_entries: int = 0  # committed, and not in the database yet
    journal: Journal | None = None
    database: Database | None = None
    file_systems: tuple[FileSystem, ...] = ()
    physical_disks: PhysicalDisks | None = None
    certificates: tuple[Certificate, ...] = ()
    center_backup: CenterBackup | None = None
    cluster_key_days: int | None = None
    clock_offsets: tuple[ClockOffset, ...] | None = None
    log_ahead_ms: int = 0  # how far the newest entry's time is ahead of this node's clock
    hypervisor: Hypervisor | None = None
    wrong_labels: tuple[WrongLabel, ...] | None = None  # None: the host has no SELinux
    apparmor: AppArmor | None = None  # None: the host does not use it
    shutdown_units: ShutdownUnits | None = None  # None: the host has no systemd, or no guests
    file_check: FileCheck | None = None  # None: it has not run yet
    orphan_domains: tuple[OrphanDomain, ...] | None = None  # the running ones first
    guest_storage: GuestStorage | None = None
    replication: Replication | None = None  # None: this node has no replicated disks
    replication_address: str = ""  # the setting
    encryption: NodeEncryption | None = None  # None: it is off, or this node is a witness
    system_uuid: str = ""  # libvirt gives a guest the UUID of its domain
    fast_failover: FastFailover | None = None  # None: failover is off
    networks_without_card: tuple[tuple[str, str], ...] = ()  # each with its bridge
    nested_vlans: tuple[tuple[str, str], ...] = ()  # networks, each with the device in the host's own VLAN
    leased_address: str = ""  # the cluster address, if it is a lease
    lacks_ipv6_name_server: bool = False
    kernel_tables: tuple[KernelTable, ...] = ()
    oversized_user_data: tuple[str, ...] = ()  # names of VMs on this node
    image_count: int | None = None
    missing_images: tuple[str, ...] = ()  # without their file on this node
    unknown_images: tuple[str, ...] = ()  # files that belong to no image of the cluster
    ports: tuple[Port, ...] = ()
    host_firewall: HostFirewall | None = None
    isolation: Isolation | None = None
    releases: Releases | None = None
    token_weakness: str = ""  # what is wrong with the administrator token of the settings
    reconciler_errors: tuple[str, ...] | None = None
    changed_settings: tuple[str, ...] | None = None  # since this process read them
    settings_problem: str = ""


class Situation(msgspec.Struct, frozen=True):
    """The input of a check that reads the database. All checks of a run share ``db``, which is one transaction.

    ``is_routine``: leave out what can only be a warning, and takes long to find among many VMs.
    """

    db: Reader
    node: str
    now_ms: int
    facts: Facts = msgspec.field(default_factory=Facts)
    is_routine: bool = False
