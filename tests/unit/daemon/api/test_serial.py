"""Serial console output of VMs on other nodes."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest

from girginosvm.core.access import Actor
from girginosvm.core.errors import Unavailable
from girginosvm.daemon.api.serial import open_serial_output
from girginosvm.features.vm.vm.queries import SerialOutput
from tests.support.feature_engine import Engine
from tests.support.node_records import create_vm


async def test_error_names_unreachable_node(request: pytest.FixtureRequest) -> None:
    engine = Engine()
    request.addfinalizer(engine.close)
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]

    @asynccontextmanager
    async def forward(node: str, forwarded: object) -> AsyncIterator[AsyncIterator[bytes]]:
        raise Unavailable("node-unreachable", "cannot connect to 192.0.2.2:1996: [Errno 111]")
        yield

    async def read(query: Callable[[Any], object]) -> object:
        return query(engine.reader)

    context = SimpleNamespace(node="another", read=read, peers=SimpleNamespace(forward=forward))
    with pytest.raises(Unavailable, match="node h1, which has the VM, is unreachable") as error:
        await open_serial_output(cast("Any", context), SerialOutput(vm=vm), cast("Actor", None), forwarded=False)
    assert error.value.code == "node-unreachable"
