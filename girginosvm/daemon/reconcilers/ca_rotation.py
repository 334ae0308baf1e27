"""Rotate the cluster's CA and cluster key: install new ones, report what this node uses, and drop old ones.

A removed node knows the CA key and the cluster key of its time. Once it cannot read the log any more, the leader offers
new ones. Each member first trusts the new CA. When all of them do, it signs their certificates. The older CAs are
trusted until no member uses a certificate of theirs. An unreachable member delays this, so that it can still return.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final, Literal

from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, PreconditionFailed
from girginosvm.core.logger import Logger
from girginosvm.daemon.reconcilers.certificate import CertificateReconciler
from girginosvm.daemon.secrets import Keyring
from girginosvm.features.cluster.membership import plan, service
from girginosvm.features.cluster.membership.ca_rotation import AdvanceCaRotation, OfferCa, ReportCaTrust
from girginosvm.features.cluster.membership.records import Ca, CaTrust
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.http.certificates.tls import CertificateStore, create_ca
from girginosvm.raft.status import Status

_POLL_INTERVAL_S: Final = 1.0


class CaRotationReconciler:
    """Only the leader proposes the next step; the command checks its precondition again in log order."""

    name = "trust"
    watched_tables = ("ca", "member", "member_gone", "member_trust")
    resync_s = 30.0

    def __init__(
        self,
        certificates: CertificateStore,
        certificate_reconciler: CertificateReconciler,
        keyring: Keyring,
        key_file: Path,
        *,
        node: str,
        query_database: ReadFn,
        propose: Callable[[Command], Awaitable[object]],
        status: Callable[[], Awaitable[Status]],
        log: Logger,
    ) -> None:
        self._certificates = certificates
        self._certificate_reconciler = certificate_reconciler
        self._keyring = keyring
        self._key_file = key_file
        self._node = node
        self._query_database = query_database
        self._propose = propose
        self._status = status
        self._log = log
        self._reload_pending = False  # installed CAs are not in use yet

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""
        cas, trusts, removed, needs_rotation = await self._query_database(
            lambda reader: (
                service.list_cas(reader),
                service.list_ca_trusts(reader),
                service.removed_ids(reader),
                service.needs_ca_rotation(reader),
            )
        )
        signing_ca = next((ca for ca in cas if ca.phase == "used"), None)
        if signing_ca is None:
            return None
        self._reload_pending |= await asyncio.to_thread(self._install, cas, signing_ca)
        if self._reload_pending:  # stays set if the disk was full in the last pass
            self._log.info("trust.changed", used=signing_ca.generation, trusted=[ca.generation for ca in cas])
            await self._certificate_reconciler.reconcile(queue)
            self._certificate_reconciler.reload()
            self._reload_pending = False
        await self._report(cas, trusts)
        next_phase = plan.next_ca_phase(cas, trusts)
        if not needs_rotation and next_phase is None:
            return None
        status = await self._status()
        if status.role == "leader":
            can_offer = needs_rotation and not removed & set(status.members)
            await self._advance(next_phase, can_offer=can_offer)
        return _POLL_INTERVAL_S  # the Raft configuration changes without a row

    async def _advance(self, next_phase: tuple[int, Literal["used", "alone"]] | None, *, can_offer: bool) -> None:
        try:
            if can_offer:  # before anything else: until then, a removed node has valid keys
                await self._propose(await asyncio.to_thread(self._create_offer))
            elif next_phase is not None:
                generation, phase = next_phase
                await self._propose(AdvanceCaRotation(generation=generation, phase=phase))
        except (Conflict, PreconditionFailed) as problem:
            if problem.code not in ("authority-passed", "authority-awaited"):
                raise

    def _create_offer(self) -> OfferCa:
        certificate, ca_key = create_ca()
        new_keyring = self._keyring.with_fresh_key()
        cluster_key = base64.b64encode(new_keyring.keys[0]).decode()
        return OfferCa(
            certificate=certificate,
            ca_key=new_keyring.encrypt(ca_key),
            cluster_key=self._keyring.encrypt(cluster_key),
        )

    def _install(self, cas: tuple[Ca, ...], signing_ca: Ca) -> bool:
        """Install cluster keys and CAs. Returns whether the CAs have changed.

        The cluster keys come first: a CA's key is encrypted with the cluster key that was offered with it.
        """
        for ca in cas:
            if ca.sealed_cluster_key and self._keyring.add_key(
                base64.b64decode(self._keyring.decrypt(ca.sealed_cluster_key)), self._key_file
            ):
                self._log.info("trust.key-added", generation=ca.generation)
        others = [ca.certificate for ca in reversed(cas) if ca is not signing_ca]
        return self._certificates.install_ca(
            self._keyring.decrypt(signing_ca.sealed_key), [signing_ca.certificate, *others]
        )

    async def _report(self, cas: tuple[Ca, ...], trusts: tuple[CaTrust, ...]) -> None:
        """Report the newest CA that this node trusts, and the one that signed its certificate."""
        own_trust = next((trust for trust in trusts if trust.member == self._node), None)
        if own_trust is None:  # this node has no member row yet, or was removed
            return
        issuer = (await asyncio.to_thread(self._certificates.issuing_ca)).decode().strip()
        generation = next((ca.generation for ca in cas if ca.certificate.strip() == issuer), 0)
        if (own_trust.trusts, own_trust.shows) != (cas[-1].generation, generation):
            await self._propose(ReportCaTrust(member=self._node, trusts=cas[-1].generation, shows=generation))
