"""Free ports for the processes that tests start."""

from __future__ import annotations

import os
import random
import socket

# Below the ports that the kernel gives to outgoing connections, so that a process can take its port again after a
# restart.
_FIRST, _COUNT = 10_000, 22_000
_WORKERS = 8
_given: set[int] = set()


def free_port() -> int:
    """Return a loopback port that is free and was not returned before. Parallel test workers have ranges of their
    own, and so have the files that `make soak` runs side by side."""
    name = os.environ.get("PYTEST_XDIST_WORKER") or os.environ.get("TEST_PORT_RANGE", "0")
    worker = int(name.removeprefix("gw")) % _WORKERS
    first = _FIRST + worker * (_COUNT // _WORKERS)
    while True:
        port = random.SystemRandom().randrange(first, first + _COUNT // _WORKERS)
        if port in _given:
            continue
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        _given.add(port)
        return port
