"""Checks on this node before a command enters the log: user-data of new VMs, and new networks."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.host.network_types import BridgeSpec
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.handlers import check_network
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.user_data import check_user_data
from tests.support.feature_engine import ADMIN, Engine
from tests.support.feature_reconciler import ReconcilerHarness

SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f ada@desk"
USER_DATA = "#cloud-config\ntimezone: Europe/Istanbul\n"
JOINING_NODE = Actor(kind="node", id="node:n2", name="n2", role=Role.ADMIN)
NETWORK = AddNetwork(name="lab", kind="nat", bridge="br-lab", cidr="10.66.0.0/24", gateway="10.66.0.1")


async def check_vm(**fields: object) -> CreateVm:
    command = CreateVm(name="web", image="tiny", **fields)  # type: ignore[arg-type]
    command.validate()
    checked = await check_user_data(command, ADMIN)
    assert isinstance(checked, CreateVm)
    return checked


async def test_keys_and_user_data_are_normalized() -> None:
    vm = await check_vm(
        ssh_keys=(f"# keys\r\n  {SSH_KEY}\r\n{SSH_KEY}\r\n",), user_data=base64.b64encode(USER_DATA.encode()).decode()
    )
    assert (vm.ssh_keys, vm.user_data) == ((SSH_KEY,), USER_DATA)
    assert encode_for_level(vm, 1).version == 1


async def test_user_data_that_the_guest_would_ignore_is_rejected() -> None:
    with pytest.raises(Invalid, match="YAML"):
        await check_vm(user_data="#cloud-config\n\ta: 1\n")
    with pytest.raises(Invalid, match="no user could log in"):
        await check_vm(user_data="#cloud-config\nusers: []\n", ssh_keys=(SSH_KEY,))
    assert (await check_vm(user_data="#cloud-config\nusers: []\n")).user_data


async def test_key_options_need_a_newer_feature_level() -> None:
    vm = await check_vm(ssh_keys=(f"restrict {SSH_KEY}",))
    assert encode_for_level(vm, 2).version == 2
    with pytest.raises(Conflict) as caught:
        encode_for_level(vm, 1)
    assert caught.value.code == "level-low"


@pytest.fixture
def harness(tmp_path: Path) -> Iterator[ReconcilerHarness]:
    engine = Engine()
    engine.furnish()
    yield ReconcilerHarness(engine, tmp_path)
    engine.close()


def add_host_network(harness: ReconcilerHarness, cidr: str) -> None:
    with harness.host.state.edit("uses") as section:
        section |= {"devices": ["eth0"], "networks": [{"cidr": cidr, "device": "eth0"}]}


async def test_network_that_conflicts_with_this_host_is_rejected(harness: ReconcilerHarness) -> None:
    add_host_network(harness, "10.66.0.0/16")
    with pytest.raises(Conflict, match=r"10.66.0.0/24 overlaps 10.66.0.0/16, which the host uses on eth0"):
        await check_network(harness.context, NETWORK, ADMIN)
    with pytest.raises(Conflict, match="eth0 exists, but is not a bridge"):
        await check_network(harness.context, AddNetwork(name="lan", bridge="eth0"), ADMIN)
    host_network = AddNetwork(name="lan", bridge="br0", cidr="10.66.0.0/24")
    assert (
        await check_network(harness.context, host_network, ADMIN) == host_network
    )  # for VMs on the host's own network
    assert await check_network(harness.context, NETWORK, JOINING_NODE) == NETWORK  # it has the network already


async def test_network_may_replace_one_that_was_just_removed(harness: ReconcilerHarness) -> None:
    removed = harness.engine.run(NETWORK)["network"]
    await harness.host.bridges.ensure(BridgeSpec("br-lab", NETWORK.cidr, NETWORK.gateway, nat=True))
    harness.engine.run(RemoveNetwork(network=removed))
    replacement = msgspec.structs.replace(NETWORK, name="new", bridge="br-new")
    assert await check_network(harness.context, replacement, ADMIN) == replacement


async def test_address_range_is_normalized(harness: ReconcilerHarness) -> None:
    command = msgspec.structs.replace(NETWORK, cidr="10.66.0.0/255.255.255.0")
    assert await check_network(harness.context, command, ADMIN) == NETWORK
