"""What the tenants of a customer may choose from."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.customer.commands import CreateCustomer, RemoveCustomer
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.tenants.self_service.offer_commands import AddOffers, RemoveOffers
from girginosvm.features.tenants.self_service.offer_queries import ListOffers
from girginosvm.features.tenants.self_service.offer_service import is_offered, offered
from girginosvm.features.vm.hardware.plan_commands import AddPlan, RemovePlan


def create_customers(engine):
    return [engine.run(CreateCustomer(name=name, email=f"it@{name}.example"))["id"] for name in ("acme", "other")]


def test_offer_to_one_customer_outlasts_the_offer_to_all(engine):
    image, (acme, other) = engine.furnish(), create_customers(engine)
    assert not is_offered(engine.reader, "image", image, acme)
    for customer in (acme, "", ""):
        engine.run(AddOffers(images=(image,), customer=customer))
    assert [offered(engine.reader, "image", customer) for customer in (acme, other)] == [[image], [image]]
    engine.run(RemoveOffers(images=(image,)))
    assert [offered(engine.reader, "image", customer) for customer in (acme, other)] == [[image], []]
    assert ListOffers(customer=other).fetch(engine.reader).items == []
    with pytest.raises(Problem, match="not offered to all customers"):
        engine.run(RemoveOffers(images=(image,)))


def test_offer_ends_with_its_object_or_customer(engine):
    image, (acme, _) = engine.furnish(), create_customers(engine)
    network = engine.rows("SELECT id FROM network")[0]["id"]
    engine.run(AddPlan(name="small", vcpu=1, memory_mb=512, disk_gb=10))
    engine.run(AddOffers(images=(image,), plans=("small",)))
    engine.run(AddOffers(networks=(network,), customer=acme))
    assert {offer.name for offer in ListOffers().fetch(engine.reader).items} == {"tiny", "small", "default"}
    for command in (RemovePlan(plan="small"), RemoveImage(image=image), RemoveCustomer(customer=acme)):
        engine.run(command)
    assert engine.rows("SELECT * FROM offer") == []


def test_network_of_a_project_cannot_be_offered(engine):
    engine.furnish()
    engine.run(CreateVpc(name="inner", cidr="10.9.0.0/24"))
    with pytest.raises(Problem, match="only the project default may use it"):
        engine.run(AddOffers(networks=(engine.rows("SELECT id FROM network WHERE name = 'inner'")[0]["id"],)))
