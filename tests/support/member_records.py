"""Members of a cluster, and a VM that one of them imports, on the tables of the feature tests."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.vm.vm.desired_state import ImportedDisk, ImportedNic
from tests.support.feature_engine import FACTS, Engine

FIRST, SECOND, THIRD = (f"{digit * 8}-2222-7333-8444-555555555555" for digit in "123")
VM_ID = "33333333-2222-4333-8444-555555555555"
VM_MAC, VM_ADDRESS = "52:54:00:00:00:07", "192.168.196.77"


def add_member(engine: Engine, member: str, name: str, host: str = "") -> None:
    """Let a node report itself as a member. Its addresses follow from the first digit of its id."""
    host = host or f"192.0.2.{member[0]}"
    engine.run(ReportMember(member=member, name=name, address=f"{host}:1995", api=f"{host}:1996"), node=member)
    engine.run(ReportNode(node=member, name=name, facts=FACTS), node=member)


def import_vm(node: str) -> JoinVm:
    """The command that imports the running VM "shop" with its node."""
    return JoinVm(
        node=node,
        id=VM_ID,
        name="shop",
        project="default",
        generation=4,
        power="on",
        adopted=False,
        vcpu=2,
        memory_bytes=GIB,
        firmware="bios",
        image="",
        image_name="tiny",
        disks=(ImportedDisk("default", "/srv/shop-0.qcow2", "qcow2", GIB, "", "", full_copy=True),),
        nics=(ImportedNic("default", VM_MAC, VM_ADDRESS, "gvm7", ""),),
    )
