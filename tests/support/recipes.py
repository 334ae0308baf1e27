"""Runs the recipes of the documentation as they are printed: the real parser, handlers and database, in one process."""

from __future__ import annotations

import argparse
import io
import re
import shlex
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.parsing import arguments
from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest, Command
from girginosvm.core.clock import LogClock, SystemClock, SystemRandomSource
from girginosvm.core.errors import Problem
from girginosvm.core.logger import Logger
from girginosvm.daemon.api.password_verifier import PasswordVerifier
from girginosvm.daemon.api.sign_in.codes import CodeChecker
from girginosvm.daemon.api.sign_in.context import SignInContext
from girginosvm.daemon.api.sign_in.password_sign_in import PasswordSignIn
from girginosvm.daemon.api.sign_in.providers import ProviderSignIn
from girginosvm.daemon.secrets import HashingLimiter
from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.access.identity_provider import handlers as providers
from girginosvm.features.monitoring.alert_channel import handlers as channels
from girginosvm.features.shared.user_commands import handling_request
from girginosvm.http.backend import Result
from tests.support.feature_engine import ADMIN, Engine
from tests.support.feature_reconciler import Clock, ReconcilerHarness
from tests.support.member_records import FIRST, add_member

DOCS = Path(__file__).parents[2] / "docs"
ORIGIN = "https://center.example.org:1997"
_HANDLERS: dict[Any, Any] = channels.HANDLERS | providers.HANDLERS


def section(page: str, heading: str) -> str:
    """Return the text below a heading of a page."""
    return (DOCS / f"{page}.md").read_text(encoding="utf-8").split(f"# {heading}\n")[1].partition("\n#")[0]


class Reader:
    """An administrator at a center, who follows the documentation in an empty folder.

    No name is resolved, except those that were given to ``imitate``. These lead to loopback.
    """

    def __init__(self, engine: Engine, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.engine, self.log = engine, io.StringIO()
        self._ports: dict[tuple[str, int], int] = {}
        monkeypatch.chdir(folder)
        monkeypatch.setenv("SSL_CERT_FILE", str(folder / "trusted.pem"))
        monkeypatch.setattr(socket, "getaddrinfo", self._resolve)
        add_member(engine, FIRST, "m1")
        engine.run(PromoteCenter(node=FIRST, public_url=ORIGIN))
        self.context = ReconcilerHarness(engine, folder).context
        random, log_clock = SystemRandomSource(), LogClock(Clock(engine))
        context = SignInContext(
            self.context.read, self._propose, self.context.decrypt, SystemClock(), log_clock, random, Logger(self.log)
        )
        self.providers = ProviderSignIn(context)
        verifier = PasswordVerifier(random, HashingLimiter(), time_cost=1)
        self.passwords = PasswordSignIn(context, verifier, CodeChecker(context), self.providers, None)

    def imitate(self, host: str, server: Any, port: int = 443) -> None:
        """Let a server on loopback stand for a public one, with a certificate that the host trusts."""
        self._ports[host, port] = server.port
        Path("trusted.pem").write_text(server.ca_cert)

    async def follow(self, recipe: str, replacements: Mapping[str, str] = {}) -> Any:
        """Run the commands in a section, with values for its placeholders. Return the last answer."""
        (block,) = re.findall(r"^```sh\n(.*?)^```", recipe, re.MULTILINE | re.DOTALL)
        for old, new in replacements.items():
            assert old in block
            block = block.replace(old, new)
        answers = [await self.run(line.removeprefix("girginosvm ")) for line in block.replace("\\\n", "").splitlines()]
        return answers[-1]

    async def run(self, line: str) -> Any:
        """Run one command, and return its answer."""
        command, length = commands.match_command(COMMANDS, words := shlex.split(line))
        values = arguments.parse(command, words[length:], "girginosvm", argparse.HelpFormatter).values
        (kind,) = (kind for kind in _HANDLERS if kind.action.cli == command["name"])
        request: AgentRequest = msgspec.convert(values, kind)

        async def propose(command: Command) -> Any:
            return self.engine.run(command)

        with handling_request(propose):
            return await _HANDLERS[kind](self.context, request, ADMIN)

    async def failure_of(self, *lines: str) -> str:
        """Run commands, of which only the last one fails, and return its error."""
        for line in lines[:-1]:
            await self.run(line)
        with pytest.raises(Problem) as failure:
            await self.run(lines[-1])
        return failure.value.detail

    async def _propose(self, command: Command, actor: Actor) -> Result:
        return Result(value=self.engine.run(command, actor=actor))

    def _resolve(self, host: str, port: int, *_: Any, **__: Any) -> list[Any]:
        if host != "127.0.0.1" and (host, port) not in self._ports:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", self._ports.get((host, port), port)))]
