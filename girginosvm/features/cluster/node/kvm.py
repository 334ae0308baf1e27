"""Decides whether this node may emulate VMs. One that has had KVM does so only with the setting ``allow_emulation``.

The file ``had-kvm`` is the memory of that, which needs neither the database nor a quorum.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, KvmProbe
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.shared.context import NodeContext


class KvmStatus(msgspec.Struct, frozen=True):
    """The last test of KVM on this node, and what follows from it."""

    probe: KvmProbe
    has_had_kvm: bool
    allows_emulation: bool

    @property
    def is_in_doubt(self) -> bool:
        """Whether KVM has worked here, and a failed test is being repeated. The cluster does not learn of that."""
        return self.has_had_kvm and not self.probe.is_certain

    @property
    def acceleration(self) -> Acceleration:
        """What VMs are started with. After a failed test that is still KVM, and libvirt finds out whether it works."""
        needs_kvm = self.has_had_kvm and not self.allows_emulation
        return Acceleration.KVM if self.probe.works or self.is_in_doubt or needs_kvm else Acceleration.TCG

    @property
    def is_missing(self) -> bool:
        """Whether VMs need KVM, although its last test has failed."""
        return self.acceleration is Acceleration.KVM and not self.probe.works

    @property
    def is_lost(self) -> bool:
        """Whether VMs need KVM, and it has failed every test. The node then gets no VMs."""
        return self.is_missing and self.probe.is_certain

    def error(self, node_name: str) -> HostError:
        """Return the error for a VM that cannot run on this node while KVM is missing."""
        why = decode_message(self.probe.reason, "acceleration") or self.probe.reason
        detail = phrase("node {node} has lost KVM, and does not emulate VMs: {why}", node=node_name, why=why)
        return HostError("kvm-lost", detail)


async def kvm_status(context: NodeContext) -> KvmStatus:
    """Return the status without a delay, once the first test of this process has ended."""
    has_had_kvm = path_checks.exists(_marker(context))
    probe = await context.host.facts.kvm(keeps_trying=has_had_kvm)
    if probe.works and not has_had_kvm:
        _remember(context)
    return KvmStatus(probe, has_had_kvm or probe.works, context.settings.allow_emulation)


async def remember_reported_kvm(context: NodeContext) -> None:
    """Remember the KVM that an earlier release has reported. The agent calls this before it works on any VM."""
    node = await context.read(lambda reader: find_node(reader, context.node))
    if node is not None and node.acceleration == Acceleration.KVM and not path_checks.exists(_marker(context)):
        _remember(context)


def _marker(context: NodeContext) -> Path:
    return context.settings.path("had-kvm")


def _remember(context: NodeContext) -> None:
    marker = _marker(context)
    with contextlib.suppress(OSError):  # with a full disk, the next call tries again
        marker.parent.mkdir(parents=True, exist_ok=True)
        write_file(marker, b"")
        fsync_path(marker.parent)
