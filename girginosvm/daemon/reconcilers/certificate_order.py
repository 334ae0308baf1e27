"""As leader, order and renew the certificates of the centers and of the tenant portal by ACME.

It also reminds of a certificate of the centers that expires soon.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from girginosvm.core.clock import LogClock
from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, PreconditionFailed, Problem, Unavailable
from girginosvm.core.failpoints import failpoint
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.features.access.center import certificates
from girginosvm.features.access.center.acme_commands import (
    ChallengeAnswer,
    PublishChallenges,
    ReportAcmeFailure,
    StartAcmeOrder,
)
from girginosvm.features.access.center.certificate_commands import RemindOfCertificate, StoreCertificate
from girginosvm.features.access.center.certificates import CenterCertificate, OrderPlan
from girginosvm.features.access.center.service import list_centers
from girginosvm.features.access.portal import acme as portal_acme
from girginosvm.features.access.portal.certificate_commands import StorePortalCertificate
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.raft.status import Status
from girginosvm.state.reader import Reader

if TYPE_CHECKING:
    from girginosvm.features.access.center.acme_client import AcmeClient

_ORDER: Final = "order"
# Shorter than the pause before the next order, so that two never run at the same time.
_ORDER_TIMEOUT_S: Final = 240.0
# How long to wait for centers that do not report whether they answer the CA. They may be switched off.
_CENTERS_TIMEOUT_S: Final = 15.0
_POLL_INTERVAL_S: Final = 0.5
_MAX_RETRY_AFTER_S: Final = 30 * 86_400
# A certificate that cannot be stored is lost, and CAs issue only a few for the same names in a week.
_STORE_ATTEMPTS: Final = 60
_STORE_INTERVAL_S: Final = 5.0
_Store = StoreCertificate | StorePortalCertificate


class CertificateOrderReconciler:
    """Connects to a CA only if an administrator has set one up."""

    name = "certificate order"
    watched_tables = ("center", "center_acme", "center_certificate", "portal", "portal_acme", "member_gone", "ca")
    resync_s = 60.0

    def __init__(
        self,
        *,
        node: str,
        query_database: ReadFn,
        propose: Propose,
        decrypt: Callable[[str], str],
        status: Callable[[], Awaitable[Status]],
        log_clock: LogClock,
        log: Logger,
    ) -> None:
        self._node = node
        self._query_database = query_database
        self._propose = propose
        self._decrypt = decrypt
        self._status = status
        self._log_clock = log_clock
        self._log = log

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""

        def load(reader: Reader) -> tuple[list[OrderPlan], list[int], CenterCertificate | None, int]:
            now_ms = self._log_clock.now_ms(reader.log_time_ms)
            if is_rehearsal(reader):  # the names are its original's
                return [], [], certificates.get_certificate(reader), now_ms
            plans = [plan for plan in (certificates.get_order_plan(reader), portal_acme.get_order_plan(reader)) if plan]
            accounts = (certificates.get_account(reader, holder) for holder in certificates.HOLDERS)
            begun = [account.order_number for account in accounts if account and account.order_node == self._node]
            return plans, begun, certificates.get_certificate(reader), now_ms

        was_ordering = _ORDER in queue.active()
        plans, begun, certificate, now_ms = await self._query_database(load)
        if begun and not was_ordering:
            await self._report_interruption(begun[0])
            return None
        if not plans and certificate is None:
            return None
        if (await self._status()).role != "leader":
            return None
        if certificate is not None and certificate.ends_soon(now_ms) and not certificate.reminded:
            await self._propose(RemindOfCertificate(certificate=certificate.created_index))
        if not plans:
            return None
        plan = min(plans, key=lambda each: each.due_ms)
        if plan.due_ms > now_ms:
            return (plan.due_ms - now_ms) / 1000
        if was_ordering:  # the centers answer the challenges of one order at a time
            return _POLL_INTERVAL_S
        queue.submit(_ORDER, partial(self._order, plan))
        return None

    async def _report_interruption(self, order: int) -> None:
        """Report an order that this node began before it was restarted."""
        problem = "the node that ordered the certificate was restarted during the order; it is repeated"
        await self._propose(ReportAcmeFailure(order=order, code="acme-interrupted", problem=problem))

    async def _order(self, plan: OrderPlan) -> None:
        """Order a certificate and store it, or the reason why there is none."""
        try:
            started = await self._propose(
                StartAcmeOrder(node=self._node, previous=plan.account.order_number, holder=plan.holder)
            )
        except PreconditionFailed:  # another node was faster
            return
        order = int(started.value["order"])
        self._log.info("certificate.order", order=order, names=plan.names, directory=plan.account.directory)
        try:
            async with asyncio.timeout(_ORDER_TIMEOUT_S):
                certificate = await self._fetch(plan, order)
            await self._store(certificate)
            self._log.info("certificate.issued", order=order, names=certificate.names)
        except PreconditionFailed:  # the order was replaced or cancelled
            return
        except TimeoutError:
            detail = phrase(
                "{directory} did not issue the certificate within {order_timeout_s} s",
                directory=plan.account.directory,
                order_timeout_s=f"{_ORDER_TIMEOUT_S:g}",
            )
            await self._report_failure(order, HostError("acme-unreachable", detail))
        except Problem as problem:
            await self._report_failure(order, problem)

    async def _store(self, certificate: _Store) -> None:
        """Store a certificate. While the cluster accepts no changes, this is tried again."""
        failpoint("acme.store:before")
        for _ in range(_STORE_ATTEMPTS):
            try:
                await self._propose(certificate)
                return
            except NoQuorum, Unavailable, OutcomeUnknown:
                await asyncio.sleep(_STORE_INTERVAL_S)
        await self._propose(certificate)

    async def _fetch(self, plan: OrderPlan, order: int) -> _Store:
        """Return the certificate that the CA issues. Raises HostError ``acme-*``."""
        from girginosvm.features.access.center.acme_client import AcmeClient  # its libraries take 10 MB

        account = plan.account
        client = await asyncio.to_thread(
            AcmeClient, account.directory, self._decrypt(account.sealed_key), account.email
        )
        challenges = await asyncio.to_thread(client.begin_order, plan.names)
        failpoint("acme.challenges:before")
        problems: dict[str, str] = {}
        if challenges:
            answers = tuple(ChallengeAnswer(challenge.token, challenge.answer) for challenge in challenges)
            await self._propose(PublishChallenges(order=order, challenges=answers))
            problems = await self._wait_for_centers(order)
        await self._verify(client, problems)
        failpoint("acme.finalize:before")
        await asyncio.to_thread(client.finalize)
        chain = ""
        while not chain:
            chain = await asyncio.to_thread(client.fetch_certificate)  # waits for a second or two
        return await asyncio.to_thread(self._read, chain, client.certificate_key, plan.holder, order)

    async def _wait_for_centers(self, order: int) -> dict[str, str]:
        """Wait until the centers answer the CA. Returns the problems of those that cannot."""
        try:
            async with asyncio.timeout(_CENTERS_TIMEOUT_S):
                while True:
                    ports, centers = await self._query_database(
                        lambda reader: (certificates.challenge_ports(reader, order), list_centers(reader))
                    )
                    if {center.node for center in centers} <= ports.keys():
                        break
                    await asyncio.sleep(_POLL_INTERVAL_S)
        except TimeoutError:
            self._log.warning("certificate.centers-silent", order=order)
        return {node: problem for node, problem in ports.items() if problem}

    async def _verify(self, client: AcmeClient, problems: dict[str, str]) -> None:
        """Let the CA verify the names. Its error is explained by the problems of the centers, if there are any."""
        try:
            await asyncio.to_thread(client.answer_challenges)
            while True:
                if await asyncio.to_thread(client.is_verified):
                    return
                await asyncio.sleep(_POLL_INTERVAL_S)
        except HostError as error:
            if error.code != "acme-challenge" or not problems:
                raise
            reasons = "; ".join(sorted(set(problems.values())))
            raise HostError(
                "acme-challenge", phrase("{reason}. A center {reasons}", reason=error.cause, reasons=reasons)
            ) from error

    def _read(self, chain: str, key: str, holder: certificates.Holder, order: int) -> _Store:
        from girginosvm.core.system.public_certificate import read_certificate

        certificate = msgspec.structs.replace(read_certificate(chain, key), warning="")  # the CA knows its chain
        if holder == "portal":
            return StorePortalCertificate(order=order, **msgspec.structs.asdict(certificate))
        return StoreCertificate(source="acme", order=order, **msgspec.structs.asdict(certificate))

    async def _report_failure(self, order: int, problem: Problem) -> None:
        self._log.warning("certificate.order-failed", order=order, code=problem.code, detail=problem.detail)
        report = ReportAcmeFailure(
            order=order,
            code=problem.code,
            problem=problem.detail[:1000],
            retry_after_s=min(problem.retry_after_s, _MAX_RETRY_AFTER_S),
        )
        with contextlib.suppress(PreconditionFailed):  # the order was replaced or cancelled
            await self._propose(report)
