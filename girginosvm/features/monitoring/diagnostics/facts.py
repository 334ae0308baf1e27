"""The input of the doctor's checks: everything that was collected on one node.

A part that is None or empty was not examined, and the checks do not report on it. Times are milliseconds or days as
their names say; sizes are bytes.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.connection_types import KernelTable
from girginosvm.core.host.vm_types import HostView
from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.cluster.verdicts import Verdict
from girginosvm.features.monitoring.diagnostics.responses import Quorum, State
from girginosvm.features.network.encryption.requests import NodeEncryption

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


class Comparison(msgspec.Struct, frozen=True, kw_only=True):
    """The last comparison of this node's database with those of other nodes. ``verdict`` is None if there was none."""

    verdict: Verdict | None
    age_minutes: int
    is_overdue: bool
    member_count: int
    differing: tuple[str, ...]  # names of the nodes whose last verdict is not ``equal``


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


class CenterCertificate(msgspec.Struct, frozen=True):
    """The certificate that all centers serve, or should get, if it is not one of the cluster's CA."""

    days_left: int | None  # None: there is none yet
    ends_soon: bool
    is_renewed: bool  # by the cluster itself
    uncovered: tuple[str, ...]  # hosts in public URLs for which it is not valid
    known_to: tuple[str, ...]  # removed nodes that know its private key
    problem: str = ""


class PortalCertificate(msgspec.Struct, frozen=True):
    """The certificate that the cluster orders for the tenant portal."""

    days_left: int | None  # None: it has got none yet
    ends_soon: bool
    problem: str  # of the last order


class RecoveryKey(msgspec.Struct, frozen=True):
    """The key of new backups. ``known_to``: the nodes that were removed since it was made.

    ``is_rotating``: a new key waits for its confirmation. ``confirms_first``: each rotated key does that.
    """

    is_confirmed: bool
    known_to: tuple[str, ...] = ()
    is_rotating: bool = False
    confirms_first: bool = True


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


class PoolReport(msgspec.Struct, frozen=True):
    """A storage pool, as this node last reported it."""

    name: str
    capacity_bytes: int
    free_bytes: int
    reserve_percent: int
    problem: str


class SharedPool(msgspec.Struct, frozen=True, kw_only=True):
    """A claimed pool on Ceph or NFS. ``reached``: this node reaches it, so its health and findings are current."""

    name: str
    reached: bool
    health: str
    health_detail: str
    is_full: bool
    fence: str  # proved, failed or untried
    fence_problem: str
    blocklist_ms: int  # how long Ceph took for the fence of the proof; 0 on NFS
    has_prepared_vms: bool
    waiting_vms: tuple[str, ...]
    unfenced_vms: tuple[str, ...]
    unknown_clients: int
    orphans: int


class GuestStorage(msgspec.Struct, frozen=True):
    """Who else uses the storage of this node's VMs."""

    shared_directories: tuple[tuple[str, tuple[str, ...]], ...] = ()  # of pools, each with the other nodes there
    lacks_rule: bool = False  # udev reads the disks of VMs
    holders: tuple[tuple[str, str], ...] = ()  # devices of the host, each with the disk of a VM that it is built on


class Network(msgspec.Struct, frozen=True):
    """A network that this node cannot set up, and why."""

    name: str
    problem: str


class Port(msgspec.Struct, frozen=True):
    """A port on which this node should listen, and whether it does."""

    number: int
    purpose: str
    is_listening: bool


class Releases(msgspec.Struct, frozen=True):
    """The release of each node by name, the active feature level, and why it is not raised further."""

    by_node: dict[str, str]
    level: int
    level_reason: Message


class RunningOperation(msgspec.Struct, frozen=True):
    """An operation that has not ended."""

    id: str
    kind: str
    subject: str
    step: str
    minutes: int


class WrongLabel(msgspec.Struct, frozen=True):
    """A directory with an SELinux type that keeps VMs from using it."""

    path: str
    type: str
    expected_type: str


class ShutdownUnits(msgspec.Struct, frozen=True):
    """The units of systemd that act on guests when the host goes off."""

    is_active: bool  # girginosvm-guests.service
    libvirt_guests: tuple[str, str] | None = None  # its ON_SHUTDOWN and ON_BOOT; None: it is off


class Replication(msgspec.Struct, frozen=True):
    """The copies of replicated disks on a node. ``separated``: VMs whose copies are not connected and equal."""

    copies: int
    separated: tuple[str, ...]
    problem: str = ""
    next_boot_problem: str = ""  # what the kernel of the next boot lacks


class ReplicationNetwork(msgspec.Struct, frozen=True):
    """The setting ``replication_address``. ``nodes_outside`` have none, or one of the other IP version."""

    address: str
    is_on_host: bool
    nodes_outside: tuple[str, ...]


class Failover(msgspec.Struct, frozen=True):
    """The running VMs with replicated disks. ``hosted_by``: the node on which this node is itself a VM."""

    armed: bool
    protected: int
    unprotected: tuple[str, ...]
    hosted_by: str = ""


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
    """Everything that was collected on one node."""

    agent_error: str = ""  # why the agent does not answer
    raft_error: str = ""  # the same of the Raft process, when the agent cannot report it
    quorum: Quorum | None = None
    host: HostView | None = None  # None: changes are possible, so the database has what the host has reported
    removed_notice: str = ""  # other members report that this node was removed
    split_notice: str = ""  # other members were recovered without this node
    unapplied_entries: int = 0  # committed, and not in the database yet
    journal: Journal | None = None
    database: Database | None = None
    comparison: Comparison | None = None
    file_systems: tuple[FileSystem, ...] = ()
    physical_disks: PhysicalDisks | None = None
    certificates: tuple[Certificate, ...] = ()
    center_certificate: CenterCertificate | None = None
    portal_certificate: PortalCertificate | None = None
    center_backup: CenterBackup | None = None
    recovery_key: RecoveryKey | None = None
    cluster_key_days: int | None = None
    old_keys: tuple[str, ...] = ()  # removed nodes whose keys are still accepted
    old_keys_wait: tuple[str, ...] = ()  # members that do not have the new keys yet
    clock_offsets: tuple[ClockOffset, ...] | None = None
    log_ahead_ms: int = 0  # how far the newest entry's time is ahead of this node's clock
    hypervisor: Hypervisor | None = None
    wrong_labels: tuple[WrongLabel, ...] | None = None  # None: the host has no SELinux
    shutdown_units: ShutdownUnits | None = None  # None: the host has no systemd, or no guests
    file_check: FileCheck | None = None  # None: it has not run yet
    orphan_domains: tuple[OrphanDomain, ...] | None = None  # the running ones first
    pools: tuple[PoolReport, ...] = ()
    shared_pools: tuple[SharedPool, ...] = ()
    guest_storage: GuestStorage | None = None
    replication: Replication | None = None  # None: this node has no replicated disks
    replication_network: ReplicationNetwork | None = None  # None: this node has no address there
    encryption: NodeEncryption | None = None  # None: it is off, or this node is a witness
    failover: Failover | None = None  # None: the cluster has no replicated disks
    fast_failover: FastFailover | None = None  # None: failover is off
    # A rack or device, and the VMs that lose both copies with it. None: no VM has both of its nodes in racks.
    shared_risks: tuple[tuple[str, tuple[str, ...]], ...] | None = None
    vms_missing_since_restore: int | None = None  # None: no restore of the center waits for its confirmation
    is_rehearsal: bool = False
    vms_with_damaged_backups: tuple[str, ...] = ()
    vms_with_failed_backup_checks: tuple[str, ...] = ()
    vms_with_failed_restore_tests: tuple[str, ...] = ()
    vms_with_postponed_restore_tests: tuple[str, ...] = ()
    failed_networks: tuple[Network, ...] | None = None
    networks_without_card: tuple[tuple[str, str], ...] = ()  # each with its bridge
    nested_vlans: tuple[tuple[str, str], ...] = ()  # networks, each with the device in the host's own VLAN
    leased_address: str = ""  # the cluster address, if it is a lease
    networks_without_dns: tuple[str, ...] = ()  # with IPv6 only, and without a name server that has it
    oversized_firewalls: tuple[tuple[str, int], ...] = ()  # name of the VM, and number of entries
    kernel_tables: tuple[KernelTable, ...] = ()
    oversized_user_data: tuple[str, ...] = ()  # names of VMs on this node
    image_count: int | None = None
    missing_images: tuple[str, ...] = ()  # without their file on this node
    unknown_images: tuple[str, ...] = ()  # files that belong to no image of the cluster
    ports: tuple[Port, ...] = ()
    running_operations: tuple[RunningOperation, ...] | None = None
    unreachable_nodes: tuple[str, ...] | None = None
    releases: Releases | None = None
    # Name, number of overdue VMs, and whether the center is overdue. None: no backup policy is enabled.
    late_policies: tuple[tuple[str, int, bool], ...] | None = None
    # Name and destination of each policy whose backups are lost with the host that has made them.
    own_disk_policies: tuple[tuple[str, str], ...] = ()
    failing_destinations: tuple[tuple[Message, str], ...] = ()  # of policies: the state, and the command that tries it
    unready_sites: tuple[str, ...] = ()  # the destinations for which this second site is not ready
    # Name, whether it gets alerts, and for how many minutes it has failed. None: the cluster cannot have channels yet.
    alert_channels: tuple[tuple[str, bool, int], ...] | None = None
    tokens_without_expiry: tuple[str, ...] | None = None
    token_weakness: str = ""  # what is wrong with the administrator token of the settings
    reconciler_errors: tuple[str, ...] | None = None
    changed_settings: tuple[str, ...] | None = None  # since this process read them
    settings_problem: str = ""
