"""Guests on Ceph start after a restart of virtsecretd, and a host that cannot store the key says so.

Debian has no modular daemons, so these tests imitate virtqemud 11.3. After the restart the key is gone, and each
connection that has used secrets before gets "client socket is closed" for them from then on. New connections work.
"""

from __future__ import annotations

import threading
from typing import Any

import libvirt
import pytest

from girginosvm.hypervisor.shared_storage.ceph import host_setup
from tests.drivers.test_ceph_guests import host, lab  # noqa: F401 - fixtures
from tests.support.lab.ceph_guests import POOL, CephHost

pytestmark = pytest.mark.lab


async def test_guest_starts_after_a_restart_of_virtsecretd(host: CephHost, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    define_secret = host_setup.define_secret
    used: list[Any] = []
    broken: list[Any] = []

    def through_virtqemud(connection: Any, usage: str, key: str) -> None:
        if connection in broken:
            raise libvirt.libvirtError("internal error: client socket is closed")
        used.append(connection)
        define_secret(connection, usage, key)

    monkeypatch.setattr(host_setup, "define_secret", through_virtqemud)
    spec = host.spec(await host.new_disk(counts=True))
    await host.shared_pools.probe(POOL)

    broken += used
    host.lab_host.run("sh", "-c", "virsh -q secret-list | while read -r id _; do virsh secret-undefine $id; done")

    assert (await host.shared_pools.probe(POOL)).key_problem == ""
    await host.run_guest(spec)


async def test_secret_daemon_that_hangs_is_named_and_occupies_one_call(
    host: CephHost,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    released, calls = threading.Event(), []

    def hang(connection: Any, usage: str, key: str) -> None:
        calls.append(usage)
        released.wait()

    monkeypatch.setattr(host_setup, "define_secret", hang)
    try:
        problems = [(await host.shared_pools.probe(POOL)).key_problem for _ in range(3)]
    finally:
        released.set()
    assert all(problem.startswith("storing the key of Ceph") for problem in problems)
    assert len(calls) == 1
