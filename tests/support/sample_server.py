"""An HTTP server on loopback and on a Unix socket, with sample actions and a backend in memory."""

from __future__ import annotations

import asyncio
import io
import itertools
import json
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from typing import Annotated, Any, ClassVar

import aiohttp
import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import (
    AgentRequest,
    ChunkedQuery,
    Command,
    ListQuery,
    Precondition,
    Query,
    StreamingRequest,
    action,
)
from girginosvm.core.errors import Conflict, Forbidden, Invalid, NotFound, Unauthenticated, Unavailable
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.ids import member_from_certificate, member_uri
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Feature, Registry
from girginosvm.http.app import create_app
from girginosvm.http.backend import Caller, Result, Upload
from girginosvm.http.certificates.client_hello import is_node_hello
from girginosvm.http.certificates.tls import CertificateStore, bundle_key_and_certificate, create_csr, new_key
from girginosvm.http.events import EventHub
from girginosvm.http.listener import HttpListener


class Toy(msgspec.Struct, frozen=True, kw_only=True):
    id: str
    size: int
    state: str = "idle"


class Toys(msgspec.Struct, frozen=True):
    items: list[Toy]
    next: str
    applied_index: int


class Leg(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    length: Annotated[int, field("Length.", ge=1)]


@action("GET /v1/toys", permission="toy.read", summary="List", response=Toys, cli="toy list")
class ListToys(ListQuery, frozen=True, kw_only=True):
    pass


@action("GET /v1/toys/{toy}", permission="toy.read", summary="Show", response=Toy)
class ShowToy(Query, frozen=True, kw_only=True):
    toy: Annotated[NameOrId, field("Toy.", resource="toy")]


@action(
    "POST /v1/toys",
    permission="toy.create",
    summary="Make",
    response=dict[str, str],
    status=202,
    cli="toy create",
    audit="make {name}",
)
class MakeToy(Command, frozen=True, kw_only=True):
    name: Name
    size: Annotated[int, field("Size.", ge=1, le=9, unit="MiB")] = 1
    legs: list[Leg] = []
    secret: Annotated[str, field("Secret.", secret="hash")] = ""


@action("POST /v1/toys/{toy}/grow", permission="toy.grow", summary="Grow", response=Toy, audit="grow {toy}")
class GrowToy(Command, frozen=True, kw_only=True):
    toy: Annotated[NameOrId, field("Toy.", resource="toy")]


@action("POST /v1/toys/break", permission="toy.grow", summary="Break", audit="break")
class BreakToy(Command, frozen=True, kw_only=True):
    pass


@action("POST /v1/login", permission="self.login", summary="Sign in", response=dict[str, str], public=True)
class Login(AgentRequest, frozen=True, kw_only=True):
    email: str
    password: str


@action("POST /v1/admit", permission="self.login", summary="Join", response=dict[str, str], public=True)
class AskIn(AgentRequest, frozen=True, kw_only=True):
    max_bytes_with_token: ClassVar[int] = 200_000

    token: str
    brings: list[Leg] = []


@action("GET /v1/events/stream", permission="event.read", summary="Live")
class FollowEvents(StreamingRequest, frozen=True, kw_only=True):
    media_type: ClassVar[str] = "text/event-stream"

    since: str = ""


@action("GET /v1/events/verify", permission="event.read", summary="Count", response=dict[str, Any])
class VerifyEvents(ChunkedQuery, frozen=True, kw_only=True):
    """Three answers: 1, 2, 3."""


@action("POST /v1/images/upload/{name}", permission="image.create", summary="Upload", status=201)
class UploadImage(StreamingRequest, frozen=True, kw_only=True):
    idempotent: ClassVar[bool] = True
    is_upload: ClassVar[bool] = True

    name: Name


@action("GET /v1/vms/{vm}/serial", permission="vm.read", summary="Serial")
class SerialOutput(StreamingRequest, frozen=True, kw_only=True):
    vm: NameOrId
    follow: bool = False


REGISTRY = Registry(
    (
        Feature(
            "toy",
            actions=(
                ListToys,
                ShowToy,
                MakeToy,
                GrowToy,
                BreakToy,
                Login,
                AskIn,
                FollowEvents,
                UploadImage,
                SerialOutput,
                VerifyEvents,
            ),
        ),
    )
)
TOKENS = {"good": Role.ADMIN, "look": Role.VIEWER, "new": Role.ADMIN}
UPLOAD_LIMIT = 300_000
UNREADABLE_ENTRY = 66  # index of an entry whose history events cannot be loaded


class MemoryBackend:
    """The smallest implementation of the backend interface: toys in a dictionary."""

    def __init__(self, directory: Path) -> None:
        self.toys: dict[str, Toy] = {}
        self.index = 7
        self.leader_age: int | None = 42
        self.keys: dict[tuple[str, str], tuple[Command, Result]] = {}
        self.directory = directory
        self.callers: list[Caller] = []
        self.reasons: list[str] = []
        self.uploads: list[tuple[int, bytes]] = []
        self.upload_keys: list[str] = []
        self.revoked: set[str] = set()
        self.is_isolated = False
        self.output_closed = asyncio.Event()
        self.checked_tokens: list[str] = []
        self.numbers = itertools.count()
        self.members: set[str] = set()
        self.output_requests: list[tuple[str, bool]] = []

    async def command(
        self,
        command: Command,
        actor: Actor,
        *,
        idempotency_key: str,
        reason: str,
        precondition: Precondition | None = None,
    ) -> Result:
        access.authorize(actor, command.action.permission)
        previous = self.keys.get((actor.id, idempotency_key))
        if idempotency_key and previous:
            if previous[0] != command:
                raise Invalid("idempotency-mismatch", "another body")
            return msgspec.structs.replace(previous[1], replayed=True)
        if precondition:
            precondition.check((await self.query(precondition.query, actor, min_index=0, fresh=False)).value)
        self.reasons.append(reason)
        result = Result(value=self._do(command), index=self.index)
        self.keys[actor.id, idempotency_key] = (command, result)
        return result

    def _do(self, command: Command) -> Any:
        match command:
            case MakeToy(name=name, size=size):
                if name in self.toys:
                    raise Conflict("toy-exists", f"toy {name} is here already")
                self.index += 1
                self.toys[name] = Toy(id=name, size=size)
                return {"toy": name, "operation": f"op-{name}"}
            case GrowToy(toy=toy):
                self.index += 1
                self.toys[toy] = msgspec.structs.replace(self.toys[toy], size=self.toys[toy].size + 1)
                return self.toys[toy]
        raise RuntimeError("canary-secret in a bug")

    async def query(self, query: Query, actor: Actor, *, min_index: int, fresh: bool) -> Result:
        access.authorize(actor, query.action.permission)
        if isinstance(query, ShowToy):
            if query.toy not in self.toys:
                raise NotFound("toy-missing", f"there is no toy {query.toy}")
            return Result(value=self.toys[query.toy], index=max(self.index, min_index))
        if isinstance(query, VerifyEvents):
            events = int(query.after or 0) + 1
            return Result(value={"events": events, "next": str(events) if events < 3 else ""}, index=self.index)
        return Result(value=Toys(list(self.toys.values()), "", self.index), index=self.index + (1000 if fresh else 0))

    async def leader_age_ms(self) -> int | None:
        return self.leader_age

    async def handle(self, stream: AgentRequest, caller: Caller, *, idempotency_key: str, reason: str) -> Result:
        self.callers.append(caller)
        return Result(value={"token": "good"}, index=self.index)

    async def authenticate(self, token: str, address: str) -> Caller:
        role = TOKENS.get(token)
        if role is None or token in self.revoked:
            raise Unauthenticated("token-invalid", "invalid or expired token")
        caller = Caller(
            actor=Actor("token", token, token, role, address),
            token=token,
            address=address,
            must_change_password=token == "new",
            is_isolated=self.is_isolated,
        )
        self.callers.append(caller)
        return caller

    async def check_join_token(self, token: str) -> None:
        self.checked_tokens.append(token)
        if token != "join-good":
            raise Unauthenticated("join-token", "the join token is not valid")

    async def authorize(self, stream: AgentRequest, actor: Actor) -> AgentRequest:
        access.authorize(actor, stream.action.permission)
        return stream

    async def store_upload(
        self, stream: AgentRequest, actor: Actor, upload: Upload, *, idempotency_key: str, reason: str
    ) -> Result:
        self.upload_keys.append(idempotency_key)
        self.uploads.append((upload.size_bytes, upload.path.read_bytes()))
        return Result(value={"image": "i1"}, index=self.index)

    def reserve_upload_space(self, stream: AgentRequest, size: int | None) -> tuple[Path, Callable[[int], None]]:
        def grow(size: int) -> None:
            if size > UPLOAD_LIMIT:
                raise Invalid("body-too-large", f"{size} bytes; {UPLOAD_LIMIT} are accepted")

        grow(size or 0)
        return self.directory / f"upload-{next(self.numbers)}.part", grow

    async def open_output(self, stream: AgentRequest, actor: Actor, *, forwarded: bool) -> AsyncIterator[bytes]:
        self.output_requests.append((actor.name, forwarded))
        return self._output(stream)

    async def authenticate_peer(self, certificate: Mapping[str, Any] | None) -> str:
        member = member_from_certificate(certificate, "c1")
        if member not in self.members:
            raise Forbidden("peer-unknown", "this is for members of the cluster, by their certificates")
        return member

    async def image_path(self, image: str) -> Path:
        path = self.directory / f"{image}.qcow2"
        if not path.exists():
            raise NotFound("image-missing", f"this node does not have image {image}")
        return path

    async def _output(self, stream: AgentRequest) -> AsyncIterator[bytes]:
        yield b"boot "
        yield b"done\n"
        if getattr(stream, "vm", "") == "silent":
            try:
                await asyncio.Event().wait()
            finally:
                self.output_closed.set()

    async def wait_for_operation(self, operation: str, actor: Actor, *, wait_s: float) -> Result | None:
        if operation == "op-slow":
            return None
        return Result(value={"id": operation, "state": "done"}, index=self.index)


class SampleServer:
    """A running server, with clients for the tests."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.backend = MemoryBackend(directory)
        self.hub = EventHub("inc", 7, max_recent=8, queue_size=4, heartbeat_s=0.05, load_events=self._load_events)
        self.loaded_entries: list[int] = []  # entries whose history events were loaded
        self.log_output = io.StringIO()
        self.socket = directory / "run" / "agent.sock"
        self.certificates = CertificateStore(directory / "pki", uri=member_uri("c1", "n1"))
        self.accept_release_0_1 = False
        self.url = ""
        self.port = 0

    async def _load_events(self, index: int) -> tuple[Any, ...]:
        self.loaded_entries.append(index)
        if index == UNREADABLE_ENTRY:
            raise Unavailable("read-slow", "the read took over 5 s")
        return ({"text": f"entry {index}"},)

    def issue_certificate(self, member: str, cluster: str = "c1") -> CertificateStore:
        """Return the certificate files of another node, signed by the CA of this server."""
        directory = self.directory / f"pki-{member}-{cluster}"
        directory.mkdir()
        key = new_key()
        certificate = self.certificates.sign_csr(create_csr(key), ["n2"], member_uri(cluster, member))
        (directory / "ca.crt").write_bytes(self.certificates.ca_file.read_bytes())
        (directory / "server.pem").write_bytes(bundle_key_and_certificate(key, certificate))
        return CertificateStore(directory)

    async def start(self, **limits: Any) -> None:
        assets, docs = self.directory / "assets", self.directory / "docs"
        app = create_app(REGISTRY, self.backend, self.hub, Logger(self.log_output), assets=assets, docs=docs)
        self.listener = HttpListener(app, **limits)
        self.certificates.ensure_certificate(["node-1", "10.1.2.3"])
        nodes, others = (
            self.certificates.server_context(),
            self.certificates.server_context(request_client_certificate=False),
        )
        self.port = await self.listener.listen_tls(
            "127.0.0.1",
            0,
            lambda hello: nodes if is_node_hello(hello, accept_release_0_1=self.accept_release_0_1) else others,
        )
        await self.listener.listen_unix(self.socket)
        self.url = f"https://localhost:{self.port}"
        self.tls_context = ssl.create_default_context(cafile=str(self.certificates.ca_file))
        self.client = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=self.tls_context))
        self.unix_client = aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(self.socket)))

    async def stop(self) -> None:
        await self.client.close()
        await self.unix_client.close()
        await self.listener.close()

    async def request(
        self, method: str, path: str, token: str = "good", body: Any = None, **headers: str
    ) -> tuple[int, Any, Any]:
        """Send a request and return status, decoded body and headers."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        if token:
            named["Authorization"] = f"Bearer {token}"
        data = body if isinstance(body, bytes) or body is None else json.dumps(body).encode()
        if data is not None:
            named.setdefault("Content-Type", "application/json")
        async with self.client.request(
            method, self.url + path, data=io.BytesIO(data) if data else data, headers=named
        ) as response:
            text = await response.read()
            is_json = "json" in response.content_type
            return response.status, json.loads(text) if is_json and text else text, response.headers

    async def send_raw(self, data: bytes, *, wait_s: float = 5.0) -> bytes:
        """Send these bytes and return everything that the server sends until it closes the connection."""
        reader, writer = await asyncio.open_connection("localhost", self.port, ssl=self.tls_context)
        writer.write(data)
        try:
            async with asyncio.timeout(wait_s):
                return await reader.read()
        except ConnectionError:
            return b""
        finally:
            writer.close()
