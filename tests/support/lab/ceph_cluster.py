"""Three nodes with a pool on real Ceph, for tests, the demo and the benchmark."""

from __future__ import annotations

import contextlib
from typing import Any

from tests.support.lab.ceph import Ceph
from tests.support.lab.guest_image import tiny_image
from tests.support.lab.shared_pool_cluster import SharedPoolCluster


class CephCluster(SharedPoolCluster):
    """The voters h1 to h3 with the pool ``ceph``."""

    pool = "ceph"

    def __init__(self, **ceph_options: Any) -> None:
        super().__init__()
        self._ceph_options = ceph_options
        self._servers = contextlib.ExitStack()

    def start(self) -> None:
        super().start()
        self.ceph = self._servers.enter_context(Ceph(self.switch, **self._ceph_options))
        self.start_nodes(tiny_image())
        self.join_all()
        self.nodes["h1"]("storage", "pool", "create", "ceph", *self.ceph.options())

    def stop(self) -> None:
        self._servers.close()
        super().stop()
