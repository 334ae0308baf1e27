"""The part of the recorded log about routed networks, VPCs, firewalls, reservations and pins."""

from __future__ import annotations

from girginosvm.core.host.network_types import PinViolation
from girginosvm.features.network.arpguard.commands import PinGateway, ReportViolations, UnpinGateway
from girginosvm.features.network.firewall.commands import (
    ApplyFirewall,
    ConfirmFirewall,
    FirewallReport,
    ReportFirewalls,
    SetFirewall,
    SetPreset,
)
from girginosvm.features.network.firewall.groups import RemoveGroup, SetGroup
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.network.ipam.announcements import AnnounceVm, ReportAnnouncement
from girginosvm.features.network.ipam.differences import SeenAddress
from girginosvm.features.network.ipam.reservations import ReleaseAddress, ReserveAddress
from girginosvm.features.network.ipam.sync import CompareAddresses, RepairAddresses, SyncAddresses
from girginosvm.features.network.network.commands import AddNetwork, ChangeNetwork, ImportNetworks, RemoveNetwork
from girginosvm.features.network.network.vpc import CreateVpc, RemoveVpc
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.node_records import create_vm
from tests.support.recorded_port_forwards import record_port_forwards

MAC = "02:00:00:00:00:01"


def record_hosting_networks(log: LogRecorder) -> None:
    log.run(ImportNetworks(document='[{"name": "tagged", "bridge": "br-tagged", "vlan": 4001}]'))
    log.run(RemoveVpc(vpc=log.run(CreateVpc(name="private", cidr="10.0.0.0/24"))["network"]))
    network = log.run(AddNetwork(name="extra", bridge="br-extra", cidr="198.18.0.1/32", cidr6="2001:db8::/56"))[
        "network"
    ]
    log.run(ChangeNetwork(network=network, add_addresses=("198.18.0.5", "198.18.0.9")))
    log.run(ChangeNetwork(network=log.id("network", "default"), dns=("192.0.2.53",), range_end="", dhcp=False))
    log.run(ReserveAddress(network=network, address="198.18.0.1"))
    for command in (SyncAddresses(), RepairAddresses()):
        log.expect_refusal("not-looked-up", command)
    log.run(CompareAddresses(seen=(SeenAddress(network, "198.18.0.5", MAC),)))
    vm = create_vm(log.engine, "hosted", network=network, memory_mb=64)["vm"]
    log.run(CompareAddresses(repairs=True))
    log.run(ReleaseAddress(network=network, address="198.18.0.1"))
    log.run(AnnounceVm(vm=vm))
    log.run(ReportAnnouncement(vm=vm, node=NODE, requested=log.engine.log[-1].index))
    pin = log.run(PinGateway(bridge=network, ip="198.18.0.254", macs=(MAC,)))["pin"]
    log.run(ReportViolations(node=NODE, violations=(PinViolation(pin, "vnet0", "02:00:00:00:00:02"),)))
    log.run(UnpinGateway(bridge=network, ip="198.18.0.254"))
    group = log.run(SetGroup(name="admins", rules=(FirewallRule(source="group:admins"),)))["group"]
    log.run(SetFirewall(vm=vm, groups=("admins",), confirm_within="1m"))
    log.run(ConfirmFirewall(vm=vm))
    log.run(SetPreset(vm=vm, name="web", confirm_within="1s"))
    log.advance_time(1000)
    log.run(ReportFirewalls(node=NODE, firewalls=(FirewallReport(vm, 4, "no memory"),)))
    log.expect_refusal("group-in-use", RemoveGroup(group=group))
    log.run(ApplyFirewall(vm=vm, end_connections=True))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    log.report_vm(vm, "gone", observed_generation=2)
    log.run(RemoveGroup(group=group))
    log.run(RemoveNetwork(network=network))
    record_port_forwards(log)
