"""Random operations on one node: user commands, driver errors, changes by other programs on the host, and restarts of
the agent.

Regularly all faults end. Five minutes later database and host must agree (`tests/support/node_audit.py`). `python -m
tests.simulation.random_operations SEED` replays a seed and prints its operations.
"""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.hypervisor.drivers import Domains
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.network_drivers import Bridges, PacketFilter
from girginosvm.hypervisor.storage_drivers import Volumes
from tests.simulation.simulated_node import Node, VirtualTimeLoop
from tests.support import node_audit
from tests.support.driver_failpoints import failpoint_names

DRIVERS = {"domains": Domains, "volumes": Volumes, "bridges": Bridges, "filter": PacketFilter}
DRIVER_METHODS = sorted(
    {point.partition(":")[0] for name, driver in DRIVERS.items() for point in failpoint_names(driver, name)}
)
OPERATION_COUNT = 36
CHECK_INTERVAL_OPERATIONS = 12
CONVERGENCE_TIME_S = 300.0


class RandomOperations:
    """The operations of one seed."""

    def __init__(
        self, seed: int, root: Path, loop: VirtualTimeLoop, report: Callable[[str], None] = lambda text: None
    ) -> None:
        self.rng = Random(seed)
        self.node = Node(root, self.rng, loop)
        self.report = report
        self._domains = FakeDomains(self.node.host.state)
        self._loop = loop
        self._count = 0
        self._deleted_volumes: dict[str, int] = {}  # size by path

    def _next_number(self) -> int:
        self._count += 1
        return self._count

    def _pick(self, sql: str) -> Any:
        rows = self.node.engine.rows(sql)
        return self.rng.choice(rows) if rows else None

    def _execute(self, command: Any) -> None:
        self.report(f"{command!r} -> {self.node.execute(command)}")

    # Commands of users.

    def create_vm(self) -> None:
        network = self._pick("SELECT id FROM network ORDER BY id")
        pool = self._pick("SELECT id FROM pool ORDER BY id")
        if network and pool:
            self._execute(
                CreateVm(
                    name=f"m{self._next_number()}",
                    image=self.node.image,
                    memory_mb=self.rng.choice((64, 4096)),
                    network=network["id"],
                    pool=pool["id"],
                    start=self.rng.random() < 0.8,
                )
            )

    def change_power(self) -> None:
        row = self._pick("SELECT id FROM vm ORDER BY id")
        if row:
            graceful = self.rng.random() < 0.5
            self._execute(
                self.rng.choice(
                    (
                        StartVm(vm=row["id"]),
                        RebootVm(vm=row["id"], force=graceful),
                        StopVm(vm=row["id"], force=not graceful),
                    )
                )
            )

    def destroy_vm(self) -> None:
        row = self._pick("SELECT id FROM vm ORDER BY id")
        if row:
            self._execute(DestroyVm(vm=row["id"], purge=self.rng.random() < 0.7, force=True))

    def adopt_vm(self) -> None:
        row = self._pick("SELECT id FROM vm_foreign ORDER BY id")
        if row:
            self._execute(AdoptVm(vm=row["id"]))

    def change_networks(self) -> None:
        row = self._pick("SELECT id FROM network WHERE name <> 'default' ORDER BY id")
        if row and self.rng.random() < 0.4:
            self._execute(RemoveNetwork(network=row["id"]))
        else:
            self._execute(
                AddNetwork(name=f"n{self._next_number()}", bridge=f"br{self._count}", cidr=f"10.{self._count}.0.0/29")
            )

    def change_pools(self) -> None:
        row = self._pick("SELECT id FROM pool WHERE name <> 'default' ORDER BY id")
        if row and self.rng.random() < 0.4:
            self._execute(RemovePool(pool=row["id"]))
        else:
            self._execute(AddPool(name=f"p{self._next_number()}", path=f"/srv/p{self._count}"))

    # Errors of the host, and changes by other programs.

    def fail_driver_calls(self) -> None:
        method, times = self.rng.choice(DRIVER_METHODS), self.rng.randint(1, 3)
        self.report(f"the next {times} {method} fail")
        self.node.host.state.fail(method, "host-odd", f"{method} was refused", times=times)

    def delay_driver_calls(self) -> None:
        method, delay_ms = self.rng.choice(DRIVER_METHODS), self.rng.choice((0, 50, 3000))
        self.report(f"{method} takes {delay_ms} ms")
        self.node.host.state.delay(method, delay_ms)

    def end_domain(self) -> None:
        domains = self.node.host.state.section("domains")
        running = sorted(domain for domain, record in domains.items() if record["live"])
        if running:
            domain = self.rng.choice(running)
            power, reason = self.rng.choice(
                ((PowerState.STOPPED, "destroyed"), (PowerState.CRASHED, "crashed"), (PowerState.STOPPED, "shutdown"))
            )
            self.report(f"{domain} ends: {reason}")
            self._domains.kill(domain, power=power, reason=reason)
            if self.rng.random() < 0.7:  # otherwise the event is lost
                self.node.wake("vm", "network")

    def define_foreign_domain(self) -> None:
        domain = f"{self._next_number():08x}-0000-4000-8000-000000000000"
        self.report(f"another program defines {domain}")
        self._domains.add_domain(
            ObservedDomain(
                id=domain, name=f"old{self._count}", managed=False, power=PowerState.RUNNING, memory_bytes=1 << 26
            )
        )
        self.node.wake("vm")

    def flush_packet_filter(self) -> None:
        self.report("another program flushes the packet filter")
        with self.node.host.state.edit("guards") as guards:
            guards["in_force"] = []

    def delete_bridge(self) -> None:
        with self.node.host.state.edit("bridges") as bridges:
            if bridges:
                name = self.rng.choice(sorted(bridges))
                self.report(f"another program deletes bridge {name}")
                del bridges[name]

    def undefine_domain(self) -> None:
        with self.node.host.state.edit("domains") as domains:
            stopped = sorted(
                domain for domain, record in domains.items() if not record["live"] and record["defined"]["ours"]
            )
            if stopped:
                domain = self.rng.choice(stopped)
                if not self.node.engine.rows("SELECT 1 FROM vm WHERE id = ? AND adopted = 1", domain):
                    self.report(f"another program undefines {domain}")
                    del domains[domain]

    def delete_volume(self) -> None:
        with self.node.host.state.edit("volumes") as volumes:
            if volumes:
                path = self.rng.choice(sorted(volumes))
                self.report(f"another program deletes {Path(path).name}")
                self._deleted_volumes[path] = volumes.pop(path)

    async def restart_agent(self) -> None:
        self.report("the agent is killed and restarted")
        await self.node.stop()
        await asyncio.sleep(self.rng.uniform(0, 5))
        self.node.start()

    OPERATIONS = (
        (create_vm, 6),
        (change_power, 6),
        (destroy_vm, 3),
        (adopt_vm, 1),
        (change_networks, 2),
        (change_pools, 1),
        (fail_driver_calls, 5),
        (delay_driver_calls, 2),
        (end_domain, 3),
        (define_foreign_domain, 1),
        (flush_packet_filter, 1),
        (delete_bridge, 1),
        (undefine_domain, 1),
        (delete_volume, 1),
        (restart_agent, 3),
    )

    async def run(self) -> list[str]:
        """Run the operations. Stops and returns the differences as soon as database and host differ after a repair."""
        self.node.start()
        operations, weights = zip(*self.OPERATIONS, strict=True)
        try:
            for number in range(1, OPERATION_COUNT + 1):
                (operation,) = self.rng.choices(operations, weights)
                coroutine = operation(self)
                if coroutine is not None:
                    await coroutine
                await asyncio.sleep(self.rng.choice((0, 0, 0.01, 0.5, 10)))
                if number % CHECK_INTERVAL_OPERATIONS == 0 and (differences := await self._repair_and_compare()):
                    return differences
            return []
        finally:
            await self.node.stop()
            self.node.engine.close()

    async def _repair_and_compare(self) -> list[str]:
        self.report(f"-- {self._loop.time():.1f} s: all faults end")
        self.node.log_is_unreliable = False
        with self.node.host.state.edit("faults") as faults:
            faults.clear()
        with self.node.host.state.edit("delays") as delays:
            delays.clear()
        self._restore_disks()
        await asyncio.sleep(CONVERGENCE_TIME_S)
        self.node.log_is_unreliable = True
        return node_audit.find_differences(self.node.root)

    def _restore_disks(self) -> None:
        """Restore deleted disks, as from a backup: without its disk a VM cannot reach its desired state."""
        sql = (
            "SELECT path FROM vm_disk JOIN vm ON vm.id = vm_disk.vm WHERE doomed <> 'purge' "
            "UNION SELECT path FROM disk_kept ORDER BY path"
        )
        wanted = {str(Path(self.node.root, row["path"].lstrip("/"))) for row in self.node.engine.rows(sql)}
        with self.node.host.state.edit("volumes") as volumes:
            volumes.update({path: size for path, size in self._deleted_volumes.items() if path in wanted})
        self._deleted_volumes.clear()


def run_random_operations(seed: int, report: Callable[[str], None] = lambda text: None) -> list[str]:
    """Run the operations of a seed. Returns the differences between database and host."""
    loop = VirtualTimeLoop()
    with tempfile.TemporaryDirectory(prefix="girginosvm-sim-") as root:
        try:
            return loop.run_until_complete(RandomOperations(seed, Path(root), loop, report).run())
        finally:
            loop.close()


if __name__ == "__main__":
    for seed in sys.argv[1:]:
        differences = run_random_operations(int(seed), lambda text: print(text.replace("\n", " "), flush=True))
        print(json.dumps({"seed": int(seed), "agrees": not differences, "differences": differences}))
