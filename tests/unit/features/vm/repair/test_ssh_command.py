"""The `ssh` command of a VM is shown only if it fits the VM's user, networks and firewall."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.network.ipam.port_forward_commands import AddForward
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.storage.image.ownership import ChangeImage
from girginosvm.features.vm.repair.access import AddSshKeys
from girginosvm.features.vm.repair.ssh_command import ShowSshCommand, default_login, describe_command
from girginosvm.features.vm.repair.ssh_command_handlers import login_with_user_data, show_ssh_command
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import ADMIN, FACTS, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.incident_records import lose
from tests.support.node_records import create_vm
from tests.support.replica_records import create_members, report_vm, run_vm
from tests.support.self_service import SSH_KEY


@pytest.fixture
def image(engine: Engine) -> str:
    image = engine.furnish()
    engine.run(ReportNode(node=NODE, name="h1", facts=msgspec.structs.replace(FACTS, addresses=("192.0.2.1",))))
    engine.run(ChangeImage(image=image, login="debian"))
    return image


@pytest.fixture
def show(engine: Engine, tmp_path: Path, image: str) -> Any:
    context = ReconcilerHarness(engine, tmp_path).context

    async def command_or_obstacle(vm: str) -> str:
        found = await show_ssh_command(context, ShowSshCommand(vm=vm), ADMIN)
        return found.command or found.obstacle

    return command_or_obstacle


def new_vm(engine: Engine, name: str, **fields: Any) -> str:
    return str(create_vm(engine, name, **{"ssh_keys": (SSH_KEY,), **fields})["vm"])


async def test_command_needs_a_user_with_a_key_an_address_and_an_open_port(engine: Engine, image: str, show) -> None:
    lan = engine.run(AddNetwork(name="lan", bridge="br0", cidr="203.0.113.0/24"))["network"]
    plain = engine.run(AddNetwork(name="plain", bridge="br1"))["network"]
    vm = new_vm(engine, "web", network=lan, address="203.0.113.9", firewall="ssh-only")
    assert await show(vm) == "ssh debian@203.0.113.9"
    own_user = new_vm(engine, "own", network=lan, address="203.0.113.8", user_data="#cloud-config\nusers: [ada]")
    assert await show(own_user) == "ssh ada@203.0.113.8"
    assert await show(new_vm(engine, "closed", network=lan, firewall="web")) == "firewall"
    assert await show(new_vm(engine, "keyless", network=lan, ssh_keys=())) == "no-key"
    assert await show(new_vm(engine, "dhcp", network=plain)) == "no-address"
    assert await show(new_vm(engine, "windows", network=lan, os="windows")) == "not-set-up"
    engine.run(ChangeImage(image=image, login=""))
    assert await show(vm) == "no-login"


async def test_vm_without_a_key_gets_the_command_of_the_user_who_gets_one_later(engine: Engine, show) -> None:
    lan = engine.run(AddNetwork(name="lan", bridge="br0", cidr="203.0.113.0/24"))["network"]
    vm = new_vm(engine, "keyless", network=lan, address="203.0.113.9", firewall="ssh-only", ssh_keys=())
    report_vm(engine, vm, agent=True)
    engine.run(AddSshKeys(vm=vm, keys=SSH_KEY, user="ada"))
    assert await show(vm) == "no-key"
    (task,) = engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
    engine.run(ReportTask(vm=vm, node=NODE, task=task["created_index"], result={}))
    assert await show(vm) == "ssh ada@203.0.113.9"


def test_vm_that_has_lost_its_image_has_the_login_that_belongs_to_the_name(engine: Engine, image: str) -> None:
    vm = get_vm(engine.reader, new_vm(engine, "web"))

    def user(image_name: str) -> str:
        return default_login(engine.reader, msgspec.structs.replace(vm, image="", image_name=image_name)).user

    names = (vm.image_name, "rocky-9", "rocky-9-20270115-2", "rocky-9-custom", "")
    assert [user(name) for name in names] == ["debian", "rocky", "rocky", "", ""]
    engine.run(ChangeImage(image=image, name="rocky-9"))
    assert user("rocky-9") == "debian"
    engine.run(CreateCustomer(name="other", email="a@example.org"))
    other = engine.rows("SELECT id FROM customer")[0]["id"]
    engine.run(ChangeImage(image=image, customer=other))
    assert user("rocky-9") == "rocky"


async def test_private_address_is_reached_over_the_node_or_a_forwarded_port(engine: Engine, show) -> None:
    vpc = engine.run(CreateVpc(name="inner", cidr="10.0.0.0/24"))["network"]
    in_nat, in_vpc = new_vm(engine, "nat", address="192.168.196.9"), new_vm(engine, "vpc", network=vpc)
    assert [await show(in_nat), await show(in_vpc)] == ["ssh -J root@192.0.2.1 debian@192.168.196.9", "no-forward"]

    def for_tenant(vm: str, host: str) -> str:
        row = get_vm(engine.reader, vm)
        return describe_command(engine.reader, row, default_login(engine.reader, row), forward_host=host).command

    engine.run(AddForward(vm=in_vpc, port=2220, vm_port=20, count=5))
    assert await show(in_vpc) == "ssh -p 2222 debian@192.0.2.1"
    assert for_tenant(in_vpc, "nat.example.net") == "ssh -p 2222 debian@nat.example.net"
    assert [for_tenant(in_vpc, ""), for_tenant(in_nat, "nat.example.net")] == ["", ""]


@pytest.mark.parametrize(
    ("user_data", "has_keys", "expected"),
    [
        ("#!/bin/sh\ntrue", True, "debian"),
        ("#cloud-config\nusers: [ada, default]", True, "debian"),
        ("#cloud-config\nuser: {name: ada}", True, "ada"),
        ("#cloud-config\nusers: [{name: svc, shell: /bin/false}, {name: ada}]", True, "ada"),
        ("#cloud-config\nssh_authorized_keys: [k]", False, "debian"),
        ("#cloud-config\nusers: [default, bob, {name: ada, ssh_authorized_keys: [k]}]", False, "ada"),
        ("#cloud-config\npackages: [vim]", False, ""),
        ("#cloud-config\nuser: '-oProxyCommand=x'", True, ""),
        ("#include\nhttps://config.example/users", True, ""),
    ],
)
def test_user_data_decides_who_has_the_key(user_data: str, has_keys: bool, expected: str) -> None:
    assert login_with_user_data(user_data, "debian", has_keys=has_keys).user == expected


async def test_note_names_an_unreachable_node_and_the_image_without_a_login(tmp_path: Path) -> None:
    with closing(Engine()) as engine:
        create_members(engine)
        vm = get_vm(engine.reader, run_vm(engine, "web", ssh_keys=(SSH_KEY,)))
        lose(engine)
        found = await show_ssh_command(ReconcilerHarness(engine, tmp_path).context, ShowSshCommand(vm=vm.id), ADMIN)
    assert found.note.startswith("its node first is unreachable")
    assert found.note.endswith(f"image set {vm.image_name} --login USER")
