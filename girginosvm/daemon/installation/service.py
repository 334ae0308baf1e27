"""Answers the requests of the installation feature, and runs the installations of this node.

Passwords and keys are only in ``Credentials``, which end with their installation.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from girginosvm import __version__
from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest
from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.clock import Clock, RandomSource, new_request_id
from girginosvm.core.errors import (
    Conflict,
    HostError,
    InternalError,
    Invalid,
    NoQuorum,
    NotFound,
    OutcomeUnknown,
    Problem,
    Unauthenticated,
    Unavailable,
    field_error,
)
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.core.settings import Settings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.daemon.cluster.identity import require_reachable
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.daemon.installation import ssh
from girginosvm.daemon.installation.installer import Installer, Options
from girginosvm.daemon.installation.progress import Progress, describe_error
from girginosvm.daemon.installation.remote_host import RemoteHost
from girginosvm.features.administration.cluster import installation_requests
from girginosvm.features.administration.cluster.installation_commands import ReportInstallation
from girginosvm.features.administration.cluster.installation_responses import HostKey, Installation, Installations
from girginosvm.features.cluster.membership import join_tokens
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.membership.responses import JoinToken
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.http.backend import Caller, Result
from girginosvm.state.reader import Reader

REQUESTS: Final = (
    installation_requests.ShowHostKey,
    installation_requests.InstallNode,
    installation_requests.ListInstallations,
    installation_requests.ShowInstallation,
)
MAX_RUNNING: Final = 5
_MAX_ENDED: Final = 50
_REPORT_ATTEMPTS: Final = 8
_MAX_DETAIL: Final = 1000


class InstallationService:
    """Handles ``REQUESTS``. What it knows about installations ends with the agent."""

    def __init__(
        self,
        config: Settings,
        membership: MembershipService,
        *,
        query_database: ReadFn,
        applied_index: AppliedIndex,
        propose: Propose,
        clock: Clock,
        random_source: RandomSource,
        log: Logger,
    ) -> None:
        self._config = config
        self._membership = membership
        self._query_database = query_database
        self._applied_index = applied_index
        self._propose = propose
        self._clock = clock
        self._random_source = random_source
        self._log = log
        self._installations: dict[str, Progress] = {}  # by id, oldest first
        self._tasks: set[asyncio.Task[None]] = set()
        self._busy: list[str] = []  # for each connection, the IP address of the host that is installed over it

    async def handle(
        self, request: AgentRequest, caller: Caller, *, idempotency_key: str = "", reason: str = ""
    ) -> Result:
        """Answer one of ``REQUESTS``."""
        if caller.actor is None:
            raise Unauthenticated("sign-in-needed", phrase("sign-in required: the request has no token"))
        access.authorize(caller.actor, request.action.permission)
        match request:
            case installation_requests.ShowHostKey():
                self._log.info("installation.host-key", address=request.address, by=caller.actor.name)
                return Result(value=await self._show_host_key(request))
            case installation_requests.InstallNode():
                self._log.info(
                    "installation.requested", address=request.address, user=request.user, by=caller.actor.name
                )
                return Result(value=await self._start(request, caller, caller.actor, reason))
            case installation_requests.ShowInstallation():
                if progress := self._installations.get(request.installation):
                    return Result(value=progress.installation)
                raise NotFound(
                    "installation-missing",
                    phrase(
                        (
                            "this node does not know the installation {installation}; the list of installations "
                            "is cleared when the node restarts"
                        ),
                        installation=request.installation[:64],
                    ),
                    hint=phrase(
                        "girginosvm cluster installation list; the event log has the results: girginosvm event list"
                    ),
                )
            case _:
                return Result(value=self._list())

    def _list(self) -> Installations:
        unavailable = None
        try:
            _find_installer(self._config.path("installer"))
        except Problem as problem:
            unavailable = describe_error(problem)
        return Installations([known.installation for known in reversed(self._installations.values())], unavailable)

    async def close(self) -> None:
        """End all installations. They can be started again."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=5)

    async def _show_host_key(self, request: installation_requests.ShowHostKey) -> HostKey:
        target = await ssh.resolve(request.address, request.port)
        with self._reserve():
            key = await ssh.fetch_host_key(target)
        return HostKey(
            address=request.address, port=request.port, kind=key.get_algorithm(), fingerprint=key.get_fingerprint()
        )

    async def _start(
        self, request: installation_requests.InstallNode, caller: Caller, actor: Actor, reason: str
    ) -> Installation:
        """Sign in to the host, and start the installation. What can be wrong with the request is known then."""
        installer = _find_installer(self._config.path("installer"))
        target = await ssh.resolve(request.address, request.port)
        cluster = _JoinedCluster(
            self._membership, self._query_database, self._applied_index, self._propose, caller, actor, target
        )
        await cluster.find_addresses()
        credentials = ssh.Credentials(
            request.user, password=request.password, private_key=request.private_key, passphrase=request.passphrase
        )
        if not (request.password or request.private_key):
            detail = phrase("a password or a private key is needed")
            raise Invalid(
                "body-invalid", phrase("password: {detail}", detail=detail), errors=(field_error("/password", detail),)
            )
        reservation = contextlib.ExitStack()
        with reservation:
            reservation.enter_context(self._reserve(target.ip))
            key = await ssh.fetch_host_key(target, request.host_key)
            if not request.host_key:
                raise ssh.unconfirmed_key(target, key)
            connection = await ssh.connect(target, key, credentials)
            reservation.callback(connection.close)
            progress = self._add(request, actor)
            options = Options(request.address, request.witness, request.name or "", installer)
            host = RemoteHost(connection, target, credentials)
            installer_run = Installer(host, cluster, options, progress, self._clock)
            task = asyncio.create_task(self._run(installer_run, progress, actor, reason, reservation.pop_all()))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return progress.installation

    def _add(self, request: installation_requests.InstallNode, actor: Actor) -> Progress:
        def now() -> str:
            return rfc3339(self._clock.wall_ms())

        installation = Installation(
            id=new_request_id(self._clock, self._random_source),
            address=request.address,
            port=request.port,
            user=request.user,
            host_key=request.host_key,
            witness=request.witness,
            name=request.name or "",
            state="running",
            steps=(),
            output=(),
            problem=None,
            node="",
            actor=actor.name,
            started_at=now(),
            finished_at=None,
        )
        progress = self._installations[installation.id] = Progress(installation, now)
        ended = [key for key, other in self._installations.items() if not other.is_running]
        for key in ended[: max(0, len(self._installations) - _MAX_ENDED)]:
            del self._installations[key]
        return progress

    async def _run(
        self, installer: Installer, progress: Progress, actor: Actor, reason: str, reservation: contextlib.ExitStack
    ) -> None:
        """Run an installation to its end, and report the result."""
        address = progress.installation.address
        with reservation:
            try:
                progress.succeed(await installer.run())
            except Problem as problem:
                progress.fail(problem)
            except asyncio.CancelledError:
                progress.fail(_interrupted(address, phrase("girginosvm was stopped on this node")))
                raise
            except Exception as error:
                progress.fail(self._to_problem(address, error))
        ended = progress.installation
        detail = ended.problem.detail if ended.problem else ""
        self._log.info("installation.ended", address=address, state=ended.state, reason=detail)
        await self._report(
            ReportInstallation(address=address, name=ended.node, problem=detail[:_MAX_DETAIL]), actor, reason
        )

    def _to_problem(self, address: str, error: Exception) -> Problem:
        """The problem for an error of the SSH library. Any other exception is a fault in girginosvm."""
        import asyncssh

        if isinstance(error, asyncssh.Error | OSError | TimeoutError):
            reason = "no answer in time" if isinstance(error, TimeoutError) else str(error) or type(error).__name__
            return _interrupted(address, phrase("the SSH connection ended: {reason}", reason=reason[:200]))
        self._log.error("installation.internal-error", address=address, error=type(error).__name__)
        return InternalError(
            "internal-error",
            phrase("a fault in girginosvm ended the installation: {reason}", reason=type(error).__name__),
        )

    async def _report(self, command: ReportInstallation, actor: Actor, reason: str) -> None:
        """Write the result to the event log. The Raft process may be restarting, as it does for the second member."""
        for attempt in range(1, _REPORT_ATTEMPTS + 1):
            try:
                await self._propose(command, actor.through_node(), reason=reason)
                return
            except Problem as problem:
                is_temporary = isinstance(problem, NoQuorum | Unavailable | OutcomeUnknown)
                if attempt == _REPORT_ATTEMPTS or not is_temporary:
                    self._log.warning("installation.not-reported", address=command.address, reason=problem.detail)
                    return
            await asyncio.sleep(retry_delay_s(attempt, first_s=0.5))

    @contextlib.contextmanager
    def _reserve(self, ip: str = "") -> Iterator[None]:
        """Count a connection. ``ip``: the host that is installed over it, which must not be installed already."""
        if ip and ip in self._busy:
            raise Conflict(
                "install-running",
                phrase("an installation on {ip} is running already", ip=ip),
                hint=phrase("to see it: girginosvm cluster installation list"),
            )
        if len(self._busy) >= MAX_RUNNING:
            raise Unavailable(
                "installations-busy",
                phrase(
                    "{max_running} installations are running on this node, which is the limit", max_running=MAX_RUNNING
                ),
                hint=phrase("wait until one has ended: girginosvm cluster installation list"),
                retry_after_s=30,
            )
        self._busy.append(ip)
        try:
            yield
        finally:
            self._busy.remove(ip)


class _JoinedCluster:
    """The cluster of this node, which new hosts join. Tokens are created on behalf of the user."""

    def __init__(
        self,
        membership: MembershipService,
        query_database: ReadFn,
        applied_index: AppliedIndex,
        propose: Propose,
        caller: Caller,
        actor: Actor,
        target: ssh.Target,
    ) -> None:
        self._membership = membership
        self._target = target
        self._applied_index = applied_index
        self._query_database = query_database
        self._propose = propose
        self._caller = caller
        self._actor = actor
        self.cluster_id = ""
        self.api = ""

    async def find_addresses(self) -> None:
        """Find out where new hosts reach this node. Raises HostError ``address-missing`` if they cannot."""
        addresses = require_reachable(await self._membership.addresses())
        self.cluster_id, self.api = addresses.cluster, addresses.api

    async def check_free(self, name: str) -> None:
        """See ``Cluster.check_free``."""
        rows: tuple[MemberRow, ...] = await self._query_database(members)
        _check_free(rows, self._target, name)

    async def create_token(self) -> JoinToken:
        """See ``Cluster.create_token``."""
        result = await self._membership.handle(join_tokens.CreateJoinToken(), self._caller)
        assert isinstance(result.value, JoinToken)
        return result.value

    async def revoke_token(self, token: JoinToken) -> None:
        """See ``Cluster.revoke_token``."""
        if not await self._node_of(token):
            with contextlib.suppress(Problem):  # it expires anyway
                await self._propose(join_tokens.RevokeJoinToken(token=token.id), self._actor.through_node())

    async def wait_for_node(self, token: JoinToken, *, wait_s: float) -> str:
        """See ``Cluster.wait_for_node``."""
        try:
            async with asyncio.timeout(wait_s):
                while True:
                    index = self._applied_index.index
                    row = await self._node_of(token)
                    if row and row[1] == "member":
                        return row[0]
                    await self._applied_index.wait_past(index)
        except TimeoutError:
            return ""

    async def _node_of(self, token: JoinToken) -> tuple[str, str] | None:
        """Name and state of the node that has used the token."""

        def find(reader: Reader) -> tuple[str, str] | None:
            return join_tokens.node_of(reader, token.id)

        found: tuple[str, str] | None = await self._query_database(find)
        return found


def _find_installer(folder: Path) -> Path:
    if not (folder / "install.sh").is_file():
        raise HostError(
            "installer-missing",
            phrase("this node has no installer for other hosts: {folder}/install.sh does not exist", folder=folder),
            hint=phrase(
                "on this node, run: bash girginosvm-{version}-install.sh; it keeps the files for other hosts",
                version=__version__,
            ),
        )
    return folder


def _check_free(rows: tuple[MemberRow, ...], target: ssh.Target, name: str) -> None:
    """Raise Conflict if a node has the address or the name already."""
    for row in rows:
        if row.state != "member":  # admitted, and never started: the installation continues
            continue
        if parse_host_port(row.address)[0] == target.ip:
            raise Conflict(
                "install-member",
                phrase(
                    "the cluster already has a node {name} with the address {address}",
                    name=row.name,
                    address=target.address,
                ),
                hint=phrase(
                    "if that host was installed again, first run: girginosvm cluster remove {name} --lost",
                    name=row.name,
                ),
            )
        if row.name == name:
            raise Conflict(
                "install-member",
                phrase("the cluster already has a node {name}, at {address}", name=name, address=row.address),
                hint=phrase("choose another name, such as {name}-2", name=name),
            )


def _interrupted(address: str, reason: Message | str) -> HostError:
    return HostError(
        "install-interrupted",
        phrase("the installation on {address} was interrupted: {reason}", address=address, reason=reason),
        hint=phrase("start it again: it continues where it stopped"),
    )
