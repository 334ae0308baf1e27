"""A cluster of three nodes with one log, each with a fake host, reconcilers and an image directory of its own."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

from girginosvm.core.action import Command
from girginosvm.core.errors import Unavailable
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.stored_messages import decode_text
from girginosvm.daemon.agent.controllers import Controller
from girginosvm.features.administration.cluster.commands import InitCluster
from girginosvm.features.cluster.node.reconciler import NodeReconciler
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.storage.image.reconciler import ImageReconciler
from girginosvm.features.storage.image.service import file_name
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness

NODES = (NODE, "n2", "n3")
# A qcow2 header as qemu-img writes it, for a disk of 1 GiB, and nothing allocated.
QCOW2 = (
    struct.pack(
        ">4sIQIIQIIQQIIQQQQII",
        b"QFI\xfb",
        3,
        0,
        0,
        16,
        1 << 30,
        0,
        2,
        196608,
        65536,
        1,
        0,
        0,
        0,
        0,
        0,
        4,
        104,
    )
    + bytes(8)
).ljust(262144, b"\0")


class FakePeers:
    """The connection between the nodes, which copies images in chunks.

    ``break_after_bytes`` has the number of bytes after which each of the next transfers fails, and ``unreachable`` the
    nodes without a connection.
    """

    def __init__(self) -> None:
        self.harnesses: dict[str, ReconcilerHarness] = {}
        self.break_after_bytes: list[int] = []
        self.unreachable: set[str] = set()
        self.requests: list[tuple[str, int]] = []
        self.damage: Callable[[bytes], bytes] = lambda data: data
        self.may_continue = asyncio.Event()  # transfers wait for it after each chunk
        self.may_continue.set()

    async def fetch_image(
        self, node: str, image: str, target: Path, offset: int, on_progress: Callable[[int], None]
    ) -> None:
        self.requests.append((node, offset))
        if node in self.unreachable:
            raise Unavailable("node-unreachable", f"{node} is not reached: No route to host", retry_after_s=2)
        data = self.damage(self.harnesses[node].context.image_path(file_name(image, "qcow2")).read_bytes())[offset:]
        end = self.break_after_bytes.pop(0) if self.break_after_bytes else len(data)
        for start in range(0, end, 65536):
            chunk = data[start : min(start + 65536, end)]
            _append(target, chunk)
            on_progress(offset + start + len(chunk))
            await self.may_continue.wait()
        if end < len(data):
            raise Unavailable("node-unreachable", f"{node} is not reached: the line broke", retry_after_s=2)

    def forward(self, node: str, call: ForwardedRequest) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        raise AssertionError(f"nothing here asks {node} for {call.path}")


def _append(path: Path, chunk: bytes) -> None:
    with open(path, "ab") as file:
        file.write(chunk)


class ThreeNodes:
    """A cluster of the nodes ``NODES``."""

    def __init__(self, engine: Engine, root: Path) -> None:
        self.engine = engine
        self.peers = FakePeers()
        self.harnesses = {node: ReconcilerHarness(engine, root / node, node=node, peers=self.peers) for node in NODES}
        self.peers.harnesses = self.harnesses
        self._controllers: list[Controller] = []
        self._changed = asyncio.Event()
        engine.run(InitCluster(pool_path="/var/lib/girginosvm/storage"))

    @asynccontextmanager
    async def run_reconcilers(self) -> AsyncIterator[ThreeNodes]:
        """Run all reconcilers of all nodes during the block. At its end all of their tasks have ended."""
        for harness in self.harnesses.values():
            harness.on_report = self.trigger
            name = "h1" if harness.node == NODE else harness.node
            self._controllers += [
                Controller(reconciler, harness.context.log)
                for reconciler in (
                    NodeReconciler(harness.context, name),
                    StorageReconciler(harness.context),
                    NetworkReconciler(harness.context),
                    FirewallReconciler(harness.context),
                    ImageReconciler(harness.context),
                    VmReconciler(harness.context),
                )
            ]
        tasks = [asyncio.create_task(controller.run()) for controller in self._controllers]
        try:
            await self.wait_for(lambda: len(self.engine.rows("SELECT 1 FROM pool_found")) == len(NODES), "the pools")
            yield self
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            self._controllers = []
            assert asyncio.all_tasks() == {asyncio.current_task()}

    def trigger(self) -> None:
        """Start a round of all reconcilers."""
        self._changed.set()
        for controller in self._controllers:
            controller.trigger()

    def run(self, command: Command, *, node: str = NODE) -> Any:
        """Run a user's command on a node."""
        value = self.engine.run(command, node=node)
        self.trigger()
        return value

    def upload(self, node: str = NODE, name: str = "tiny") -> str:
        """Add an image with a file on this node. Returns its id."""
        record = RecordImage(
            name=name,
            node=node,
            source="upload",
            sha256=hashlib.sha256(QCOW2).hexdigest(),
            size_bytes=len(QCOW2),
            virtual_bytes=1 << 30,
            format="qcow2",
            state="ready",
        )
        image = str(self.engine.run(record, node=node)["image"])
        path = self.image_file(node, image)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(QCOW2)
        self.trigger()
        return image

    def image_file(self, node: str, image: str) -> Path:
        """The path of an image on a node."""
        return self.harnesses[node].context.image_path(file_name(image, "qcow2"))

    def create(self, name: str, image: str, **fields: Any) -> dict[str, Any]:
        """Create a VM from an image. Returns the command's result."""
        ids = {table: self.engine.rows(f"SELECT id FROM {table}")[0]["id"] for table in ("network", "pool")}
        result: dict[str, Any] = self.run(CreateVm(name=name, image=image, memory_mb=128, **(ids | fields)))
        return result

    def row(self, sql: str, *params: Any) -> dict[str, Any] | None:
        """The first row of a query, or None."""
        return next(iter(self.engine.rows(sql, *params)), None)

    async def wait_for(self, condition: Callable[[], Any], description: str, *, seconds: float = 20) -> Any:
        """Wait until a condition is true and return its value. It is checked after each change and every 10 ms."""
        try:
            async with asyncio.timeout(seconds):
                while not (value := condition()):
                    self._changed.clear()
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(0.01):
                            await self._changed.wait()
        except TimeoutError:
            raise AssertionError(f"waited for {description}") from None
        return value

    def state(self, vm: str) -> str:
        """The reported state of a VM."""
        row = self.row("SELECT state FROM vm_found WHERE vm = ?", vm)
        return str(row["state"]) if row else ""

    def step(self, vm: str) -> str:
        """The step of a VM's running operation."""
        row = self.row("SELECT step FROM operation WHERE subject_id = ? AND state = 'running'", vm)
        return decode_text(row["step"], "step") if row else ""
