"""Shows on which node a new VM would be placed now, and what it would get.

Nothing is reserved: `vm create` decides again.
"""

from typing import Annotated, Literal, Self

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Query, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.features.access.quota.service import require_room
from girginosvm.features.backup.vm_summary import sentence
from girginosvm.features.backup.vm_summary.backups import BackupChoice, BackupSubject, backup_choices
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import main_reason, summarize
from girginosvm.features.network.firewall.rules import PRESETS
from girginosvm.features.network.network.records import find_network
from girginosvm.features.shared.vm_summary import BackupSchedule, VmSummary
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.shared_pool.records import find_shared_pool
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.new_hardware import DEFAULT_VCPUS, NewHardware, new_hardware, placement_request
from girginosvm.features.vm.vm.responses import PlacementReason
from girginosvm.features.vm.vm.rows import check_name_free
from girginosvm.features.vm.vm.service import group_members_by_node
from girginosvm.state.reader import Reader


class PlacementPreview(msgspec.Struct, frozen=True, kw_only=True):
    """``node``: name of the node that the VM would be placed on. Empty if no node is suitable; ``code`` is then the
    error code that creating the VM would return. ``fit``: number of suitable nodes, of ``nodes`` in total. ``reasons``:
    the result for each node. ``summary``: what the VM would get. ``backup_choices``: how it could be backed up.
    ``backed_up_summaries``: if no policy selects the VM, its summary in a nightly policy and in each of those choices,
    by schedule. ``own_disk_summaries``: the same for policies that keep their backups on the host of the VM."""

    node: str
    code: str
    fit: int
    nodes: int
    reasons: list[PlacementReason]
    summary: VmSummary
    backup_choices: list[BackupChoice]
    backed_up_summaries: dict[str, VmSummary]
    own_disk_summaries: dict[str, VmSummary]


@action(
    "GET /v1/placement",
    cli="vm placement",
    permission="vm.read",
    summary="Show on which node a new VM would be placed, and why",
    response=PlacementPreview,
    examples=("girginosvm vm placement --image almalinux-10 --memory 8192 --disk 80",),
    name="ForeseePlacement",
)
class PreviewPlacement(Query, frozen=True, kw_only=True):
    """Nothing is created or reserved. Use the same options as for `vm create`. The result can change until then."""

    image: Annotated[NameOrId, field("Image to create the VM from.", resource="image")]
    name: Annotated[
        str, field("Name of the VM. If it is given, a taken name or an exceeded quota is an error.", max_length=63)
    ] = ""
    vcpu: Annotated[int, field("Number of virtual CPUs.", ge=1, le=512)] = DEFAULT_VCPUS
    plan: Annotated[str, field("Plan that sets the size.", resource="plan", max_length=63)] = ""
    memory_mb: Annotated[int, field("Memory size.", ge=64, le=16 * 1024 * 1024, flag="memory", unit="MiB")] = 1024
    disk_gb: Annotated[
        int,
        field(
            "Size of the first disk; 0: the smallest that the image allows.", ge=0, le=65536, flag="disk", unit="GiB"
        ),
    ] = 0
    pool: Annotated[
        str, field("Storage pool for the first disk; empty: the default.", resource="pool", max_length=63)
    ] = ""
    firmware: Annotated[Literal["auto", "bios", "uefi"], field("Firmware; auto: the one that the image needs.")] = (
        "auto"
    )
    secure_boot: Annotated[bool, field("Use UEFI, and boot only signed systems.")] = False
    tpm: Annotated[bool, field("Add a virtual TPM 2.0.")] = False
    cpu_model: Annotated[str, field("Processor of the guest; empty: the cluster's default.", max_length=63)] = ""
    network: Annotated[
        str, field("Network of the first interface; empty: the default.", resource="network", max_length=63)
    ] = ""
    firewall: Annotated[
        Literal["auto", "open", "web", "db", "ssh-only", "locked"],
        field("Preset of the firewall; auto: the default preset, or else the preset of the network."),
    ] = "auto"
    protect: Annotated[bool | None, field("Restart the VM on another node if its host fails.")] = None
    project: Annotated[str, field("Project that the VM will belong to.", max_length=63)] = "default"
    node: Annotated[
        str, field("Node to place the VM on; empty: the cluster chooses one.", resource="node", max_length=63)
    ] = ""
    location: Annotated[str, field("Tag of the nodes to run on; empty: any location of the plan.", max_length=40)] = ""
    tags: Annotated[str, field("Its tags, separated by commas, for placement rules.", max_length=1400, flag="tag")] = ""
    anti_affinity: Annotated[str, field("Anti-affinity group: its VMs run on different nodes.", max_length=63)] = ""
    anti_affinity_soft: Annotated[
        bool, field("Allow several VMs of the group on one node if no other node is suitable.")
    ] = False

    def with_defaults(self, reader: Reader, actor: Actor) -> Self:
        defaults = Defaults.for_actor(reader, actor, self.project, self.plan)
        return msgspec.structs.replace(self, **defaults.fill(self, self.network or defaults.choose("network").value))

    def fetch(self, reader: Reader) -> PlacementPreview:
        image = images.get_ready_image(reader, self.image)
        pool = storage.pool_capacity(reader, self.pool)
        tags = tuple(self.tags.replace(",", " ").split())
        create = CreateVm(**{**msgspec.structs.asdict(self), "tags": tags})
        hardware = new_hardware(reader, create, image)
        if self.name:
            self._check_name_and_quota(reader, hardware)
        request = placement_request(reader, create, hardware, pool.name)
        members = group_members_by_node(reader, self.project, self.anti_affinity, with_copies=True)
        result = nodes.preview_placement(reader, request, pool.nodes, members)
        candidates = result.candidates
        node, fit = candidates[0].name if result.node else "", sum(not candidate.code for candidate in candidates)
        network, subject = find_network(reader, self.network), BackupSubject(self.project, tags, self.plan)
        preset = self.firewall if self.firewall != "auto" else network.firewall if network else "open"
        is_protected = bool(self.protect) and _has_failover_at_once(reader, self.pool)
        if is_protected:  # the standby node may be any other node, even if the VM's own one was chosen
            anywhere = nodes.preview_placement(reader, msgspec.structs.replace(request, node=""), pool.nodes, members)
            is_protected = any(not each.code and each.name != node for each in anywhere.candidates)
        summary = sentence.summarize(
            reader,
            project=self.project,
            node=node,
            pools=[pool.name],
            networks=[network.name] if network else [],
            firewall=PRESETS[preset],
            protect=bool(self.protect),
            is_protected=is_protected,
            backups=subject,
        )
        choices = backup_choices(reader, subject)
        schedules: list[BackupSchedule] = ["nightly", *(choice.schedule for choice in choices)]
        if summary.backup_policies:
            schedules = []
        return PlacementPreview(
            node=node,
            summary=summary,
            backup_choices=choices,
            backed_up_summaries={each: sentence.with_schedule(summary, each) for each in schedules},
            own_disk_summaries={each: sentence.with_schedule(summary, each, own_disk=True) for each in schedules},
            code="" if result.node else main_reason(candidates) if candidates else "no-node",
            fit=fit,
            nodes=len(candidates),
            reasons=[
                PlacementReason(reason.name, reason.text, reason.message_code, reason.values)
                for reason in summarize(candidates)
            ],
        )

    def _check_name_and_quota(self, reader: Reader, hardware: NewHardware) -> None:
        check_name_free(reader, self.project, self.name)
        require_room(
            reader,
            self.project,
            {"vms": 1, "vcpu": hardware.vcpu, "memory": hardware.memory_bytes, "disk": hardware.disk_bytes},
        )


def _has_failover_at_once(reader: Reader, pool: str) -> bool:
    """Return whether a VM in this pool is protected without a copy of its disks, which could still fail."""
    shared = find_shared_pool(reader, pool)
    return shared is not None and shared.fence == "proved"
