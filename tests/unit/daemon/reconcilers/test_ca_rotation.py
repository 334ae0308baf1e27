"""A node follows the rotation of the cluster's CA, also when its disk is full in between."""

from __future__ import annotations

import asyncio
import base64
import errno
import io
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.action import Command
from girginosvm.core.clock import SystemRandomSource
from girginosvm.core.logger import Logger
from girginosvm.daemon.agent.controllers import Controller
from girginosvm.daemon.reconcilers.ca_rotation import CaRotationReconciler
from girginosvm.daemon.secrets import load_keyring
from girginosvm.features.cluster.membership.ca_rotation import ReportCaTrust
from girginosvm.features.cluster.membership.records import Ca, CaTrust
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.http.certificates.tls import CertificateStore, create_ca

DISK_FULL = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


class Node:
    """A node's CA files and its reconciler. It is the certificate reconciler, too: it counts the reloads, and raises
    the next one of ``certificate_errors`` in each pass."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.certificates = CertificateStore(directory)
        self.certificates.ensure_certificate(("n1",))
        self.keyring = load_keyring(directory / "cluster.key", SystemRandomSource())
        certificate, key = self.certificates.ca_keypair()
        self.cas = [Ca(1, certificate, self.keyring.encrypt(key), "", "used")]
        self.proposals: list[Command] = []
        self.reloads = 0
        self.certificate_errors: list[OSError] = []
        self.reconciler = CaRotationReconciler(
            self.certificates,
            self,  # type: ignore[arg-type]
            self.keyring,
            directory / "cluster.key",
            node="n1",
            query_database=self._query_database,
            propose=self._propose,
            status=self._status,
            log=Logger(level="error"),
        )

    def offer_ca(self) -> None:
        """Add the cluster's next CA, with its own cluster key."""
        certificate, ca_key = create_ca()
        new_keyring = self.keyring.with_fresh_key()
        cluster_key = base64.b64encode(new_keyring.keys[0]).decode()
        self.cas.append(Ca(2, certificate, new_keyring.encrypt(ca_key), self.keyring.encrypt(cluster_key), "offered"))

    async def _query_database(self, _: Callable[[Any], Any]) -> Any:
        return tuple(self.cas), (CaTrust("n1", 1, 1), CaTrust("n2", 1, 1)), set(), False

    async def _propose(self, command: Command) -> None:
        self.proposals.append(command)

    async def _status(self) -> Any:
        raise AssertionError("no step of the leader is due")

    async def reconcile(self, queue: WorkQueue) -> None:
        if self.certificate_errors:
            raise self.certificate_errors.pop()

    def reload(self) -> None:
        self.reloads += 1

    async def run_pass(self) -> None:
        await self.reconciler.reconcile(None)  # type: ignore[arg-type]


@pytest.fixture
async def node(tmp_path: Path) -> Node:
    node = Node(tmp_path)
    await node.run_pass()
    node.offer_ca()
    node.reloads, node.proposals = 0, []
    return node


async def test_node_reports_offered_ca_only_after_its_connections_use_it(node: Node) -> None:
    node.certificate_errors = [DISK_FULL]
    with pytest.raises(OSError, match="No space left"):
        await node.run_pass()
    assert (node.reloads, node.proposals) == (0, [])
    await node.run_pass()
    assert (node.reloads, node.proposals) == (1, [ReportCaTrust(member="n1", trusts=2, shows=1)])
    await node.run_pass()
    assert node.reloads == 1


async def test_node_completes_installation_after_only_one_file_was_written(node: Node) -> None:
    (node.directory / "ca.crt.new").mkdir()  # blocks the second file
    with pytest.raises(OSError):
        await node.run_pass()
    assert node.proposals == []
    (node.directory / "ca.crt.new").rmdir()
    await node.run_pass()
    assert node.reloads == 1
    assert (node.directory / "ca.crt").read_bytes().count(b"BEGIN CERT") == 2


class FailingReconciler:
    name, watched_tables, resync_s = "trust", (), 30.0

    async def reconcile(self, queue: WorkQueue) -> None:
        raise DISK_FULL


async def test_controller_reports_full_disk_as_such() -> None:
    controller = Controller(FailingReconciler(), Logger(io.StringIO()))
    async with asyncio.TaskGroup() as group:
        await controller._reconcile_once(WorkQueue(group, controller.trigger, Logger(io.StringIO())))
    assert controller.last_error == "cannot write this node's files: No space left on device"
