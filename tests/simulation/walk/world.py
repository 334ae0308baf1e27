"""What all clusters and hosts of one walk share: the virtual clock, the random source and the links between hosts."""

from __future__ import annotations

import asyncio
import io
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from random import Random
from unittest.mock import patch

from girginosvm.core.clock import new_request_id
from girginosvm.core.logger import Logger
from girginosvm.features.vm.migration.channel_process import ChannelProcess
from tests.simulation.failover.simulated_drivers import MemoryLink, MemoryState
from tests.simulation.walk.backups import Archive
from tests.simulation.walk.drivers import Channels
from tests.simulation.walk.imports import SourceHost
from tests.simulation.walk.loop import ProcessLoop
from tests.support.feature_engine import START_MS


class World:
    """Implements ``Clock`` and ``RandomSource``. ``succeeded`` has the names of the incidents that have happened, and
    of the commands that were accepted and whose operation, if they have one, is done."""

    def __init__(self, directory, seed):
        self.directory = Path(directory)
        self.root = f"/proc/self/root{directory}"  # of all hosts; a pool below /dev would be a volume group
        self.seed = seed
        self.skipped_ms = 0  # by which the clocks on the wall and of the log are ahead; no timer notices that
        self.further_reconcilers = ()  # the names of those that run although ``node.py`` leaves them out
        self.timing, self._bytes = Random(f"timing {seed}"), Random(f"bytes {seed}")
        self.blocked, self.resyncs_stall = [], False  # see ``incidents``
        self.links = defaultdict(self._new_link)
        self.clusters, self.nodes, self.succeeded = [], [], set()
        self.archive = Archive()
        self.source_host = SourceHost()
        self.output = io.StringIO()
        self.log = Logger(self.output, level="warning")
        self._loop = asyncio.get_running_loop()
        self.storage = MemoryState(now_s=self._loop.time)  # Ceph and NFS

    def _new_link(self):
        link = MemoryLink()
        link.read().blocked = self.blocked
        return link

    @property
    def now_s(self):
        return self._loop.time()

    def monotonic_ms(self):
        return int(self.now_s * 1000)

    def wall_ms(self):
        return START_MS + self.skipped_ms + self.monotonic_ms()

    def random_bytes(self, count):
        return self._bytes.randbytes(count)

    def new_id(self):
        return new_request_id(self, self)

    def find_host(self, root):
        return next(node.host for node in self.nodes if node.host.root == root)

    async def close(self):
        for node in self.nodes:
            node.lose_power()
        for cluster in self.clusters:
            cluster.close()
        await asyncio.sleep(1)  # the killed tasks end


def simulate(scenario, seed):
    """Run ``scenario(world)`` in virtual time, and return its result."""

    async def run():
        world = World(directory, seed)
        stack.enter_context(patch("girginosvm.hypervisor.fake.replicas._link", lambda spec: world.links[spec.vm]))
        try:
            return await scenario(world)
        finally:
            await world.close()

    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="gvm-", dir="/dev/shm"))
        stack.enter_context(patch("tempfile.tempdir", directory))
        stack.enter_context(patch("girginosvm.hypervisor.fake.replicas._POLL_S", 0.5))
        stack.enter_context(patch.object(ChannelProcess, "start", Channels().start))
        return stack.enter_context(asyncio.Runner(loop_factory=ProcessLoop)).run(run())
