"""The first network of a new cluster, on a host that already uses some of the address ranges."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import pytest

from girginosvm.core import settings
from girginosvm.core.action import Command
from girginosvm.core.logger import Logger
from girginosvm.daemon.agent.bootstrap import ClusterBootstrap
from girginosvm.features.administration.cluster.commands import InitCluster
from girginosvm.hypervisor.fake.host import FakeHost


class ExistingUsers:
    """An AuthService whose cluster already has users."""

    on_password_changed: Any = None

    async def create_first_admin(self, email: str, password: Any) -> bool:
        return False


@pytest.mark.parametrize(
    ("used", "cidr"),
    [
        ((), "192.168.196.0/24"),
        (("192.168.196.128/25",), "192.168.197.0/24"),
        (("192.168.196.0/24", "192.168.197.0/24"), "192.168.198.0/24"),
        (("192.168.0.0/16",), "172.29.196.0/24"),
        (("192.168.0.0/16", "172.16.0.0/12"), "10.196.196.0/24"),
        # All are used: the default one, whose status shows the conflict.
        (("192.168.0.0/16", "172.16.0.0/12", "10.0.0.0/8"), "192.168.196.0/24"),
    ],
)
async def test_first_network_avoids_networks_of_the_host(tmp_path: Path, used: tuple[str, ...], cidr: str) -> None:
    host = FakeHost(tmp_path / "host.json")
    with host.state.edit("uses") as uses:
        uses["networks"] = [{"cidr": network, "device": "eth0"} for network in used]
    proposed: list[Command] = []

    async def propose(command: Command) -> Any:
        proposed.append(command)

    bootstrap = ClusterBootstrap(
        settings.load(str(tmp_path), {}),
        cast(Any, ExistingUsers()),
        cast(Any, None),
        host=host,
        query_database=cast(Any, None),
        propose=cast(Any, propose),
        log=Logger(level="error"),
    )
    await bootstrap.run("")
    (init_cluster,) = proposed
    assert isinstance(init_cluster, InitCluster)
    assert (init_cluster.nat_cidr, init_cluster.nat_gateway) == (cidr, cidr.replace(".0/24", ".1"))
