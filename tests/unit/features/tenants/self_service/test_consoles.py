"""The console of a tenant is in the events, and ends when its VM is suspended."""

from __future__ import annotations

import asyncio

import msgspec

from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.tenants.suspension.commands import SuspendVm
from girginosvm.http.tenants import streams
from tests.support.self_service import Hosting


class EchoChannel(asyncio.Queue):
    receive, send = asyncio.Queue.get, asyncio.Queue.put

    async def close(self) -> None:
        pass


async def test_console_is_logged_and_ends_while_the_suspended_guest_still_runs(hosting: Hosting, monkeypatch) -> None:
    async def open_console(*_: object, **__: object) -> EchoChannel:
        return EchoChannel()

    monkeypatch.setattr(streams, "_RECHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(hosting.portal.api, "open_console", open_console)
    socket = await hosting.ada.connect("/v1/vms/acme-vm/console")
    await socket.send_bytes(b"ping")
    assert await socket.receive_bytes(timeout=10) == b"ping"
    shown = (await hosting.get("/v1/events"))["items"][0]
    assert (shown["kind"], shown["actor"]) == ("vm.console-opened", hosting.own["user"])
    (stored,) = ListEvents(filter="kind=vm.console-opened").fetch(hosting.engine.reader).items
    assert stored.text.startswith(f"acme/{hosting.own['user']} opened")
    hosting.run(SuspendVm(vm=hosting.vm))
    assert msgspec.json.decode(await socket.receive_str(timeout=5))["code"] == "vm-suspended"
