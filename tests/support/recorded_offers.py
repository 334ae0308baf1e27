"""The part of the recorded log about modules, offers, enforced security groups and reverse DNS."""

from __future__ import annotations

from girginosvm.features.access.customer.commands import CreateCustomer, RemoveCustomer
from girginosvm.features.administration.licence import commands as modules
from girginosvm.features.network.firewall.enforcement import EnforceGroup, ReleaseGroup
from girginosvm.features.network.firewall.groups import RemoveGroup, SetGroup
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.tenants.self_service.offer_commands import AddOffers, RemoveOffers
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from tests.support.feature_engine import NODE
from tests.support.licences import PUBLIC_KEY, licence_file
from tests.support.log_recorder import LogRecorder


def record_offers(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    log.run(modules.SetVendorKey(document=PUBLIC_KEY))
    log.run(modules.SetLicence(module="vpc", document=licence_file("vpc", expires="2099-12-31")))
    log.expect_refusal("licence-foreign", modules.SetLicence(module="dcim", document=licence_file("vpc")))
    log.run(modules.SetLicence(module="vpc", remove=True))
    log.run(modules.RemoveVendorKey())
    log.run(modules.DisableModule(module="converter"))
    log.run(modules.EnableModule(module="converter"))

    customer = log.run(CreateCustomer(name="florist", email="it@florist.example"))["id"]
    image = log.id("image", "tiny")
    log.run(AddNetwork(name="mail", bridge="br-mail", cidr="198.18.7.0/24", gateway="198.18.7.1"))
    network = log.id("network", "mail")
    log.run(AddOffers(images=(image,), networks=(network,)))
    log.run(AddOffers(images=(image,), customer=customer))
    log.run(RemoveOffers(images=(image,), networks=(network,)))

    if log.engine.reader.level >= 5:
        to_several = {"networks": (network,), "customers": (customer,), "projects": (log.id("project", "default"),)}
        log.run(AddOffers(**to_several))
        log.run(RemoveOffers(**to_several))

    group = log.run(SetGroup(name="no-mail", rules=()))["group"]
    log.run(EnforceGroup(group=group, exempt=(customer,)))
    log.expect_refusal("group-in-use", RemoveGroup(group=group))
    log.run(ReleaseGroup(group=group))
    log.run(RemoveGroup(group=group))
    log.run(RemoveCustomer(customer=customer))

    names = {"image": image, "network": network, "pool": log.id("pool", "default")}
    vm = log.run(CreateVm(name="mailer", node=NODE, memory_mb=64, **names))["vm"]
    log.run(SetReverseName(vm=vm, name="mail.example.com"))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    log.report_vm(vm, "gone", observed_generation=2)
