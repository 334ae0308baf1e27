"""Snapshots and the serial console of a small guest, beside qemu-img, virsh and QEMU's own socket."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from girginosvm.hypervisor.libvirt.consoles import SocketChannel
from tests.benchmarks.result_table import format_range, print_row
from tests.support import consoles
from tests.support.lab import guest_image
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.node_processes import LocalApi

RUNS = 5
KEYS = 200


def _duration_ms(work: Callable[..., object], *arguments: str) -> float:
    began = time.perf_counter()
    work(*arguments)
    return 1000 * (time.perf_counter() - began)


async def _echo_ms(api: LocalApi, vm: str, *, direct: bool) -> list[float]:
    if direct:
        channel = SocketChannel(*await asyncio.open_unix_connection(api.root / f"run/girginosvm/vm/{vm}.serial"))
    else:
        channel = await consoles.connect(api, consoles.create_ticket(api, vm))
    durations_ms = []
    for _ in range(KEYS + 1):
        began = time.perf_counter()
        await channel.send(b"~")
        while b"~" not in (echo := await channel.receive()):  # at the end of a line, more follows the key
            assert echo, "the console has ended"
        durations_ms.append(1000 * (time.perf_counter() - began))
    await channel.send(b"\x03")
    await channel.close()
    return durations_ms[1:]


def measure() -> None:
    with LabHost() as host:
        node, api = LabNode(host), LocalApi(host.root)
        node.write_settings({"tiny": guest_image.tiny_image()})
        node.start()
        node("image", "pull", "tiny")
        node("net", "pool", "add", *NETWORK_OPTIONS)
        node("vm", "create", "web", "--image", "tiny", "--network", "lab", "--memory", "256")
        wait_until(lambda: "TINY READY" in node.run_text("vm", "serial", "web"), 180, "the boot")
        shown = node("vm", "show", "web")
        vm, disk = shown["id"], str(host.root / shown["disks"][0]["path"].lstrip("/"))
        plain, ours = (format_range(asyncio.run(_echo_ms(api, vm, direct=each)), "ms") for each in (True, False))
        print_row("echo of a key on the serial console", ours, f"QEMU's socket: {plain}")

        def compare(what: str, ours: tuple[str, ...], plain: tuple[str, ...]) -> None:
            """``{}`` in a command is the number of the run."""
            ours_ms = [_duration_ms(node, *(word.format(n) for word in ours)) for n in range(RUNS)]
            plain_ms = [_duration_ms(host.run, *(word.format(n) for word in plain)) for n in range(RUNS)]
            print_row(what, format_range(ours_ms, "ms"), f"{' '.join(plain[:2])}: {format_range(plain_ms, 'ms')}")

        create, revert = (("vm", "snapshot", verb, "web", "--name") for verb in ("create", "revert"))
        compare("snapshot with memory", (*create, "m{}", "--memory"), ("virsh", "snapshot-create-as", vm, "v{}"))
        compare("revert with memory", (*revert, "m{}"), ("virsh", "snapshot-revert", vm, "v{}"))
        node("vm", "stop", "web", "--force")
        compare("snapshot of a stopped VM", (*create, "s{}"), ("qemu-img", "snapshot", "-c", "q{}", disk))
        compare("revert of a stopped VM", (*revert, "s{}"), ("qemu-img", "snapshot", "-a", "q{}", disk))
