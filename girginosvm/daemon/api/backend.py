"""Answers API requests: runs commands and queries, and sends every other request to its handler."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest, Command, Precondition, Query, Request
from girginosvm.core.errors import Conflict, Forbidden, NoQuorum, NotFound, Problem, Unauthenticated, Unavailable
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.core.ids import member_from_certificate
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.leader_contact import LeaderContact
from girginosvm.daemon.api import authentication
from girginosvm.daemon.api.center_promotion import check_center_opened
from girginosvm.daemon.api.clear_text_warnings import with_clear_text_warnings
from girginosvm.daemon.api.consoles import Consoles
from girginosvm.daemon.api.duration_fields import with_duration_warnings
from girginosvm.daemon.api.executor import Executor
from girginosvm.daemon.api.image_downloads import download_image
from girginosvm.daemon.api.new_vm_answers import NEW_VM_COMMANDS, with_summary
from girginosvm.daemon.api.operation_progress import OperationProgress
from girginosvm.daemon.api.project_rights import explanations, hints
from girginosvm.daemon.api.project_rights.admission import actor_for_handler, authorize_action
from girginosvm.daemon.api.repeated_requests import RequestDeduplicator
from girginosvm.daemon.api.serial import open_serial_output
from girginosvm.daemon.api.uploads import ImageUploads, prepare_file
from girginosvm.daemon.cluster import service as membership
from girginosvm.daemon.cluster.join_token import hash_token
from girginosvm.daemon.cluster.recover import RecoveryService
from girginosvm.daemon.cluster.restore import RestoreService
from girginosvm.daemon.diagnostics import doctor
from girginosvm.daemon.diagnostics.health import HealthCheck
from girginosvm.daemon.installation import service as installation
from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.access.grant.decision import may_use
from girginosvm.features.administration.cluster.commands import RecoverCluster
from girginosvm.features.administration.update import bundles
from girginosvm.features.administration.update.handlers import keep_upload
from girginosvm.features.administration.update.requests import UploadBundle
from girginosvm.features.backup.center_backup.requests import RestoreCenter
from girginosvm.features.cluster.membership.service import check_token_still_valid, membership_of
from girginosvm.features.cluster.node.queries import ShowHealth
from girginosvm.features.cluster.operation.queries import ShowOperation
from girginosvm.features.cluster.operation.responses import Operation, Operations
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import handling_request
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.downloads import DownloadImage
from girginosvm.features.storage.image.queries import ListMirrorImages
from girginosvm.features.storage.image.responses import MirrorImage, MirrorImages
from girginosvm.features.transfer.vm_import import local_files as import_files
from girginosvm.features.transfer.vm_import.requests import UploadImportFile
from girginosvm.features.vm.console.requests import CreateConsoleTicket
from girginosvm.http.backend import Caller, RedeemedTicket, Result, Upload
from girginosvm.hypervisor.storage.mirror_catalogue import list_images

_MIN_INDEX_WAIT_S: Final = 5.0


class Handler(Protocol):
    """Answers one kind of agent request."""

    def __call__(self, request: Any, caller: Caller, /, *, idempotency_key: str, reason: str) -> Awaitable[Result]: ...


class Services(NamedTuple):
    """The parts of the agent that answer agent requests."""

    auth: authentication.AuthService
    membership: membership.MembershipService
    recovery: RecoveryService
    doctor: doctor.Doctor
    health: HealthCheck
    installation: installation.InstallationService
    restore: RestoreService


def request_handlers(services: Services, context: NodeContext) -> dict[type[AgentRequest], Handler]:
    """The handler of each agent request that has a JSON response."""

    async def show_health(request: ShowHealth, caller: Caller) -> Result:
        return Result(value=await services.health.run())

    async def show_mirror(request: ListMirrorImages, caller: Caller) -> Result:
        if caller.actor is None:
            raise Unauthenticated("sign-in-needed", phrase("sign-in required: the request has no token"))
        access.authorize(caller.actor, request.action.permission)
        mirror, trusted = context.settings.image_mirror, context.settings.allowed_image_sources()
        found = await list_images(mirror, trusted=trusted) if mirror else ()
        items = [MirrorImage(name=image.name, version=image.version, size_bytes=image.size) for image in found]
        return Result(value=MirrorImages(items))

    return {
        **dict.fromkeys(authentication.REQUESTS, services.auth.handle),
        **dict.fromkeys(membership.REQUESTS, services.membership.handle),
        **dict.fromkeys(doctor.REQUESTS, _without_key(services.doctor.handle)),
        **dict.fromkeys(installation.REQUESTS, services.installation.handle),
        RecoverCluster: _without_key(services.recovery.handle),
        RestoreCenter: _without_key(services.restore.handle),
        ShowHealth: _without_key(show_health),
        ListMirrorImages: _without_key(show_mirror),
    }


def _without_key(handler: Callable[[Any, Caller], Awaitable[Result]]) -> Handler:
    """Adapt a handler that needs neither the idempotency key nor the reason."""

    async def handle(request: Any, caller: Caller, *, idempotency_key: str, reason: str) -> Result:
        return await handler(request, caller)

    return handle


class ApiBackend:
    """Implements ``http.backend.Backend`` for the agent of one node.

    ``cluster`` is the id of the cluster whose members may connect as nodes.
    """

    def __init__(
        self,
        executor: Executor,
        context: NodeContext,
        applied_index: AppliedIndex,
        leader_contact: LeaderContact,
        services: Services,
        uploads: ImageUploads,
        *,
        cluster: str,
    ) -> None:
        self._executor = executor
        self._context = context
        self._progress = OperationProgress(context)
        self._applied_index = applied_index
        self._leader_contact = leader_contact
        self._auth = services.auth
        self._membership = services.membership
        self._handlers = request_handlers(services, context)
        for kind, handler in (REGISTRY.handlers(AgentRequest) | explanations.HANDLERS).items():
            self._handlers[kind] = partial(self._run_feature_handler, handler)
        self._consoles = Consoles(context, executor.execute)
        self._handlers[CreateConsoleTicket] = _without_key(self._create_ticket)
        self._handlers[DownloadImage] = self._download_image
        self._uploads = uploads
        self._cluster = cluster
        self._deduplicator: RequestDeduplicator[Result] = RequestDeduplicator()

    async def command(
        self,
        command: Command,
        actor: Actor,
        *,
        idempotency_key: str,
        reason: str,
        precondition: Precondition | None = None,
    ) -> Result:
        """See ``Backend.command``."""
        if precondition is not None:
            check = precondition.check
            precondition = Precondition(precondition.query, lambda value: check(self._progress.add_to(value)))
        with self._removal_hint():
            result = await self._executor.execute(
                command, actor, idempotency_key=idempotency_key, reason=reason, precondition=precondition
            )
        if isinstance(command, PromoteCenter):
            await check_center_opened(self._context.read, self._applied_index, result.value["node"])
        if isinstance(result.value, dict) and result.value.get("operation"):
            result = await self._context.read(partial(with_clear_text_warnings, result=result))
        if isinstance(command, NEW_VM_COMMANDS):
            return await self._context.read(lambda reader: with_summary(reader, result))
        return with_duration_warnings(command, result)

    async def query(self, query: Query, actor: Actor, *, min_index: int, fresh: bool) -> Result:
        """See ``Backend.query``."""
        if fresh:
            await self._executor.read_barrier()
        if min_index > self._applied_index.index:
            await self._applied_index.wait_for(min_index, wait_s=_MIN_INDEX_WAIT_S)
        result = await self._executor.query(query, actor)
        if not isinstance(result.value, Operation | Operations):
            return with_duration_warnings(query, result)
        await self._progress.refresh(result.value, actor.reading_all())  # all users share what the nodes answer
        return msgspec.structs.replace(result, value=self._progress.add_to(result.value))

    async def handle(self, request: AgentRequest, caller: Caller, *, idempotency_key: str, reason: str) -> Result:
        """See ``Backend.handle``."""
        handler = self._handlers[type(request)]

        async def run() -> Result:
            result = await handler(request, caller, idempotency_key=idempotency_key, reason=reason)
            result = with_duration_warnings(request, result)
            is_outdated = request.action.method == "GET" and await self._leader_contact.is_cut_off()
            return msgspec.structs.replace(result, is_outdated=True) if is_outdated else result

        with self._removal_hint():
            if not idempotency_key or caller.actor is None:
                return await run()
            result, _ = await self._deduplicator.run_once(caller.actor.id, idempotency_key, request, run)
            return result

    async def authenticate(self, token: str, address: str) -> Caller:
        """See ``Backend.authenticate``."""
        return await self._auth.authenticate(token, address)

    async def authenticate_peer(self, certificate: Mapping[str, Any] | None) -> str:
        """See ``Backend.authenticate_peer``."""
        member = member_from_certificate(certificate, self._cluster)
        if not member or await self._context.read(lambda reader: membership_of(reader, member)) != "member":
            raise Forbidden(
                "peer-unknown", phrase("only members of the cluster may send this request, with their certificate")
            )
        return member

    async def authorize(self, request: AgentRequest, actor: Actor) -> AgentRequest:
        """See ``Backend.authorize``."""
        resolved: AgentRequest = await self._executor.authorize_and_resolve(request, actor)
        return resolved

    def authorize_action(self, actor: Actor, kind: type[Request]) -> None:
        """See ``Backend.authorize_action``."""
        authorize_action(actor, kind)

    def adapt_problem(self, problem: Problem, actor: Actor, kind: type[Request]) -> Problem:
        """See ``Backend.adapt_problem``."""
        return hints.for_team(problem, actor, kind)

    async def has_grant(self, actor: Actor, permission: str, vm: str) -> bool:
        """See ``Backend.has_grant``."""
        return await self._context.read(lambda reader: may_use(reader, actor, permission, vm))

    async def check_join_token(self, token: str) -> None:
        """See ``Backend.check_join_token``."""
        await self._context.read(lambda reader: check_token_still_valid(reader, hash_token(token)))

    async def leader_age_ms(self) -> int | None:
        """See ``Backend.leader_age_ms``."""
        return await self._leader_contact.age_ms()

    def reserve_upload_space(self, request: AgentRequest, size: int | None) -> tuple[Path, Callable[[int], None]]:
        """See ``Backend.reserve_upload_space``."""
        if isinstance(request, UploadBundle):
            return prepare_file(bundles.directory(self._context.settings), size, max_bytes=bundles.MAX_BYTES)
        if isinstance(request, UploadImportFile):
            directory = import_files.prepare_upload(self._context, request)
            return prepare_file(directory, size, max_bytes=import_files.MAX_FILE_BYTES)
        return self._uploads.prepare(size)

    async def store_upload(
        self, request: AgentRequest, actor: Actor, upload: Upload, *, idempotency_key: str, reason: str
    ) -> Result:
        """See ``Backend.store_upload``."""
        if isinstance(request, UploadBundle):
            return Result(value=await keep_upload(self._context, upload.path), status=201)
        if isinstance(request, UploadImportFile):
            return Result(value=await import_files.keep_upload(self._context, request, upload.path), status=201)
        return await self._uploads.store(request, actor, upload, idempotency_key=idempotency_key, reason=reason)

    async def open_output(self, request: AgentRequest, actor: Actor, *, forwarded: bool) -> AsyncIterator[bytes]:
        """See ``Backend.open_output``."""
        return await open_serial_output(self._context, request, actor, forwarded=forwarded)

    async def redeem_ticket(self, ticket: str) -> RedeemedTicket:
        """See ``Backend.redeem_ticket``."""
        return await self._consoles.redeem(ticket, self.authenticate)

    async def open_console(self, vm: str, kind: ConsoleKind, *, forwarded: bool) -> Channel:
        """See ``Backend.open_console``."""
        return await self._consoles.open(vm, kind, forwarded=forwarded)

    async def image_path(self, image: str) -> Path:
        """See ``Backend.image_path``."""
        name = await self._context.read(lambda reader: images.local_file(reader, image, self._context.node))
        if not name:
            raise NotFound("image-missing", phrase("image {image} is not on this node", image=image))
        return self._context.image_path(name)

    async def wait_for_operation(self, operation: str, actor: Actor, *, wait_s: float) -> Result | None:
        """See ``Backend.wait_for_operation``."""
        try:
            async with asyncio.timeout(wait_s):
                while True:
                    result = await self._executor.query(ShowOperation(operation=operation), actor)
                    if result.value.state != "running":
                        return result
                    await self._applied_index.wait_past(result.index)
        except TimeoutError:
            return None

    async def _create_ticket(self, request: CreateConsoleTicket, caller: Caller) -> Result:
        assert caller.actor is not None
        if caller.is_isolated:  # reads are refused earlier, and changes by the log
            detail = phrase(
                "no contact with a leader for a minute: this node cannot check whether you may still open a console"
            )
            raise Unavailable(
                "node-cut-off", detail, hint=phrase("run the command as root on this node"), retry_after_s=10
            )
        request = await self._executor.authorize_and_resolve(request, caller.actor)
        return Result(value=await self._consoles.create_ticket(request, caller))

    async def _download_image(self, request: Any, caller: Caller, *, idempotency_key: str, reason: str) -> Result:
        assert caller.actor is not None
        access.authorize(caller.actor, request.action.permission)
        await self._executor.read_barrier()  # without a quorum, the image could not be recorded
        return await download_image(self._context, self._uploads, request, caller.actor, reason=reason)

    async def _run_feature_handler(
        self, handler: Any, request: AgentRequest, caller: Caller, *, idempotency_key: str, reason: str
    ) -> Result:
        if (actor := caller.actor) is None:
            raise Unauthenticated("sign-in-needed", phrase("sign-in required: the request has no token"))

        async def propose(key: str, command: Command) -> Any:
            result = await self._executor.execute(
                command, actor.through_node(), idempotency_key=key, reason=reason, original=request
            )
            return result.value

        with handling_request(partial(propose, idempotency_key), partial(propose, "")):
            value = await handler(
                self._context, await self.authorize(request, actor), actor_for_handler(actor, request)
            )
        return Result(value=value, index=self._applied_index.index)

    @contextlib.contextmanager
    def _removal_hint(self) -> Iterator[None]:
        """Explain on a node that was removed from its cluster why it refuses changes: a retry would never succeed."""
        try:
            yield
        except (NoQuorum, Unavailable) as problem:
            if not (isinstance(problem, NoQuorum) or problem.code == "halted"):
                raise
            if self._membership.removed:
                detail = phrase("the request was refused: this node was removed from its cluster")
                raise Conflict("member-gone", detail, hint=membership.REJOIN_HINT) from problem
            if self._membership.notice:
                problem.set_hint(self._membership.notice)
            raise
