"""The sign-in service on a real database, and a fixture with one user."""

from __future__ import annotations

import io
from collections.abc import Callable
from typing import Any

import msgspec
import pytest
from argon2 import PasswordHasher

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.clock import SystemRandomSource
from girginosvm.core.errors import NoQuorum, Problem
from girginosvm.core.logger import Logger
from girginosvm.daemon.api.authentication import AuthService
from girginosvm.daemon.secrets import Keyring
from girginosvm.features.access.auth import commands, responses, sessions
from girginosvm.features.access.auth.records import Account
from girginosvm.http.backend import Caller, Result
from tests.support.feature_engine import Engine

FAST_HASHER = PasswordHasher(time_cost=1, memory_cost=64, parallelism=1)
PASSWORD = "correct horse battery"
ADDRESS = "192.0.2.1"


class SignIn:
    """The sign-in service above a database, without the executor and without Raft. It is also the service's clock."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.proposed: list[str] = []
        self.log_output = io.StringIO()
        self.has_leader = True
        self.is_isolated = False  # the node knows that it has no leader
        self.clock_offset_ms = 0  # error of the wall clock
        self.service = AuthService(
            query_database=self.read,
            propose=self.propose,
            decrypt=str,
            mac=Keyring(bytes(32), random_source=SystemRandomSource()).digest,
            is_isolated=self._is_isolated,
            clock=self,
            random_source=SystemRandomSource(),
            hash_time_cost=1,
            log=Logger(self.log_output),
        )

    async def _is_isolated(self) -> bool:
        return self.is_isolated

    def wall_ms(self) -> int:
        return self.monotonic_ms() + self.clock_offset_ms

    def monotonic_ms(self) -> int:
        return 1_800_000_000_500 + self.engine.ahead_ms

    async def read(self, fetch: Callable[[Any], Any], *, cache_key: object = None) -> Any:
        return fetch(self.engine.reader)

    async def propose(self, command: Command, actor: Actor, **_: object) -> Result:
        if not self.has_leader:
            raise NoQuorum("no-leader", "the cluster has no leader")
        self.proposed.append(type(command).action.name)
        if "password" in command.__struct_fields__:
            command = msgspec.structs.replace(command, password=FAST_HASHER.hash(command.password))
        return Result(value=self.engine.run(command, actor=actor))

    async def login(self, email: str, password: str = PASSWORD, address: str = ADDRESS) -> responses.Session:
        request = sessions.Login(email=email, password=password)
        return (await self.service.handle(request, Caller(address=address))).value

    async def send_as(self, token: str, request: Any) -> Any:
        return (await self.service.handle(request, await self.service.authenticate(token, ADDRESS))).value

    def change_during_password_check(self, *changes: Command) -> None:
        """Apply these commands while the next correct password is being checked."""
        verifier = self.service._password_verifier
        original = verifier.verify

        async def verify(account: Account | None, password: str, address: str) -> bool:
            is_correct = await original(account, password, address)
            if is_correct:
                verifier.verify = original
                for change in changes:
                    self.engine.run(change)
            return is_correct

        verifier.verify = verify

    async def error_code(self, response: Any) -> str:
        with pytest.raises(Problem) as caught:
            await response
        return caught.value.code


@pytest.fixture
def sign_in(engine: Engine) -> SignIn:
    """Return the sign-in service with the user jo@example.net."""
    engine.run(commands.CreateUser(email="Jo@Example.net", password=FAST_HASHER.hash(PASSWORD), must_change=False))
    return SignIn(engine)
