"""Reports the facts of this node when they change, and sends a heartbeat while there are other nodes."""

from __future__ import annotations

import contextlib
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.host.tuning_types import DiskIo, HostCapabilities, IoOptions
from girginosvm.core.parsing.units import MIB
from girginosvm.core.settings import Settings
from girginosvm.core.texts.stored_messages import decode_message, encode_message
from girginosvm.features.cluster.node.capabilities import NodeCapabilities
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.cluster.node.kvm import KvmStatus, kvm_status
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.host_turns import last_turn_end_ms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# Placement skips a node that missed three heartbeats (``placement.REPORT_TIMEOUT_MS``).
_HEARTBEAT_MS: Final = 60_000
_FACTS_INTERVAL_MS: Final = 60_000


class NodeReconciler:
    """Reads the facts of the host once a minute. A difference is a log entry, and so is each heartbeat, which keeps the
    node available for new VMs. A single node sends none."""

    name = "node"
    watched_tables = ("host_turn",)
    # A node that was alone begins with heartbeats soon after another one has joined.
    resync_s = 15.0

    def __init__(self, context: NodeContext, name: str) -> None:
        self._context = context
        self._name = name
        self._last_report = b""
        self._last_report_ms = 0
        self._last_check_ms = 0
        self._replication_address = ""
        self._turn_end_ms = 0
        self._last_kvm: KvmStatus | None = None

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Report the facts of the host if they have changed, or if a heartbeat is due."""
        now_ms = self._context.clock.monotonic_ms()
        heartbeat_is_due = (
            bool(self._last_report)
            and now_ms - self._last_report_ms >= _HEARTBEAT_MS
            and await self._context.read(_has_other_nodes)
        )
        kvm = await kvm_status(self._context)
        is_current = kvm == self._last_kvm and now_ms - self._last_check_ms < _FACTS_INTERVAL_MS
        with contextlib.suppress(HostError):  # a damaged file must not stop the heartbeats
            if (address := self._context.host.networking.replication_address()) != self._replication_address:
                self._replication_address, is_current = address, False
        if (turn_end_ms := await self._context.read(last_turn_end_ms)) != self._turn_end_ms:  # it may have new packages
            self._turn_end_ms, is_current = turn_end_ms, False
        if is_current and not heartbeat_is_due:
            return None
        facts = await self._context.host.facts.observe()
        if kvm.is_in_doubt:
            facts = msgspec.structs.replace(facts, acceleration=Acceleration.KVM)
        # The cluster stores the reason as it is reported, and older releases can show only a sentence.
        reason = decode_message(facts.acceleration_reason, "acceleration") or facts.acceleration_reason
        level = await self._context.read(lambda reader: reader.level)
        report = ReportNode(
            node=self._context.node,
            name=self._name,
            facts=msgspec.structs.replace(facts, acceleration_reason=encode_message(reason, level)),
            reserve_bytes=self._context.settings.reserve_memory_mb * MIB,
            capabilities=with_settings(await self._context.host.facts.capabilities(), self._context.settings),
            has_lost_kvm=kvm.is_lost,
            drbd_version=await self._context.host.replicas.version(),
        )
        encoded = msgspec.msgpack.encode(report)
        if heartbeat_is_due or encoded != self._last_report:
            await self._context.propose(report)
            self._last_report, self._last_report_ms = encoded, now_ms
        self._last_check_ms, self._last_kvm = now_ms, kvm
        return None


def _has_other_nodes(reader: Reader) -> bool:
    return bool(reader.value("SELECT count(*) > 1 FROM node"))


def with_settings(host: HostCapabilities, settings: Settings) -> NodeCapabilities:
    """Combine the capabilities of a host with its node's settings.

    io_uring is used only where it works, whatever the settings say.
    """
    file_io: DiskIo = "io_uring" if host.has_io_uring and settings.vds_disk_io != "native" else "native"
    return NodeCapabilities(
        host=host,
        io=IoOptions(
            file_io=file_io,
            device_io=file_io if settings.vds_disk_io == "io_uring" else "native",
            vhost=settings.net_vhost,
            rx_queue_size=int(settings.net_rx_queue_size),
        ),
        reserve_cores=settings.reserve_cores,
        huge_pages_from_bytes=settings.vds_hugepage_auto_mib * MIB,
        guest_numa_nodes=settings.vds_numa_nodes_auto,
    )
