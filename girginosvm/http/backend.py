"""Interface between the HTTP layer and the daemon."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest, Command, Precondition, Query, Request
from girginosvm.core.errors import Problem
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.http.etags import TaggedJson, tagged_json


class Result(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """The result of a request.

    ``value`` is a struct or plain data, which is encoded as JSON; None is an empty body. The result is at least as new
    as the applied ``index``. ``replayed`` marks the recorded result of an earlier request with the same
    Idempotency-Key. ``status`` 0 stands for the status that the action declares. ``is_outdated``: the node that
    answers gets no changes from the cluster.
    """

    value: Any = None
    index: int = 0
    replayed: bool = False
    status: int = 0
    is_outdated: bool = False

    @cached_property
    def json(self) -> TaggedJson:
        """The value as JSON with its ETag. Equal queries share a result until the next commit, and so share this."""
        return tagged_json(self.value)


class Caller(msgspec.Struct, frozen=True, kw_only=True):
    """The client of a request. ``actor`` is None before sign-in. ``token`` is the bearer token, which is never
    logged."""

    actor: Actor | None = None
    token: str = ""
    address: str = ""
    # An administrator set the password: the user may only change it.
    must_change_password: bool = False
    # The user's role requires a second factor: the user may only set it up.
    must_enable_second_factor: bool = False
    # This node has had no contact with a leader for so long that the token may be revoked, or the user disabled.
    is_isolated: bool = False
    # Another node forwards the request in the name of ``actor``.
    forwarded: bool = False
    # The time until the session or API token expires, if it does.
    expires_in_s: float | None = None


class RedeemedTicket(NamedTuple):
    """The console that a ticket was created for, and its user."""

    caller: Caller
    vm: str
    kind: ConsoleKind


class Upload(msgspec.Struct, frozen=True, kw_only=True):
    """A request body that was written to ``path``. Who receives it moves or deletes the file."""

    path: Path
    size_bytes: int


class Backend(Protocol):
    """What the HTTP layer needs from the daemon.

    Methods raise Problem for errors that the client should see. Any other exception is logged and answered with 500.
    """

    async def command(
        self,
        command: Command,
        actor: Actor,
        *,
        idempotency_key: str,
        reason: str,
        precondition: Precondition | None = None,
    ) -> Result:
        """Run a command and return its result once it is applied on this node.

        The key is empty if the client sent none. The command fails if ``precondition`` does not hold now, or when it
        is applied.
        """
        ...

    async def query(self, query: Query, actor: Actor, *, min_index: int, fresh: bool) -> Result:
        """Run a query on the local database once it has applied ``min_index``.

        With ``fresh`` the read is linearizable: it sees every write that any node acknowledged before the call.
        """
        ...

    async def leader_age_ms(self) -> int | None:
        """Return the time since this node's last contact with a leader: its data may be that old.

        About 0 on the leader. None if there was no contact since the Raft process started.
        """
        ...

    async def handle(self, request: AgentRequest, caller: Caller, *, idempotency_key: str, reason: str) -> Result:
        """Answer a request that the agent handles itself, such as sign-in. Checks the caller's permission.

        ``idempotency_key`` is only set for requests that are ``idempotent``. If the first result had a secret, which is
        not stored, a repeated request raises Conflict ``secret-shown-once``.
        """
        ...

    async def authenticate(self, token: str, address: str) -> Caller:
        """Return the owner of a bearer token.

        Raises Unauthenticated ``token-invalid`` if it is unknown, expired or revoked, or its user is disabled. The
        error and its timing do not reveal which.
        """
        ...

    async def check_join_token(self, token: str) -> None:
        """Raise Unauthenticated ``join-token`` unless a node may join with this token."""
        ...

    async def authorize(self, request: AgentRequest, actor: Actor) -> AgentRequest:
        """Check the permission for a streaming request, and return it with ids in place of names."""
        ...

    def authorize_action(self, actor: Actor, kind: type[Request]) -> None:
        """Raise Forbidden if the actor may not use an action on any object."""
        ...

    def adapt_problem(self, problem: Problem, actor: Actor, kind: type[Request]) -> Problem:
        """Return the error of a request as a user of single projects gets it, with a hint that this user can follow."""
        ...

    async def has_grant(self, actor: Actor, permission: str, vm: str) -> bool:
        """Return whether a grant gives the actor a permission for a VM, or without a VM in any project."""
        ...

    async def store_upload(
        self, request: AgentRequest, actor: Actor, upload: Upload, *, idempotency_key: str, reason: str
    ) -> Result:
        """Store an uploaded file. The same upload with the same Idempotency-Key returns the first result."""
        ...

    def reserve_upload_space(self, request: AgentRequest, size: int | None) -> tuple[Path, Callable[[int], None]]:
        """Return the path for an upload, and a function to call before the file there grows to a given size.

        ``size`` is the size that the client announced, if any. Both raise a Problem if the file is too large.
        """
        ...

    async def open_output(self, request: AgentRequest, actor: Actor, *, forwarded: bool) -> AsyncIterator[bytes]:
        """Return the output of a serial port: first the recorded end of it, then what follows.

        Output of a VM on another node is fetched from there, unless the request was already ``forwarded`` by a node.
        """
        ...

    async def redeem_ticket(self, ticket: str) -> RedeemedTicket:
        """Use the ticket for a console, if its user still has the permission. Raises Unauthenticated."""
        ...

    async def open_console(self, vm: str, kind: ConsoleKind, *, forwarded: bool) -> Channel:
        """Connect to a console, on another node unless the request was already ``forwarded`` by one."""
        ...

    async def authenticate_peer(self, certificate: Mapping[str, Any] | None) -> str:
        """Return the member that a verified certificate names.

        Raises Forbidden ``peer-unknown`` if it names none, or one that is no longer a member.
        """
        ...

    async def image_path(self, image: str) -> Path:
        """Return the file of an image on this node. Raises NotFound ``image-missing``."""
        ...

    async def wait_for_operation(self, operation: str, actor: Actor, *, wait_s: float) -> Result | None:
        """Return an operation once it has ended; None if it is still running after ``wait_s``."""
        ...
