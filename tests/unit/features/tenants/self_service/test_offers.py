"""What the tenants of a customer and the team of a project may choose from."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.customer.commands import CreateCustomer, RemoveCustomer
from girginosvm.features.access.customer.project_commands import CreateProject, RemoveProject
from girginosvm.features.access.grant.commands import GrantAccess
from girginosvm.features.access.grant.offered import usable
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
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


def create_projects(engine, *names, customer=""):
    return tuple(engine.run(CreateProject(name=name, customer=customer))["id"] for name in names)


def test_one_offer_names_several_projects_and_customers(engine):
    image, (acme, other) = engine.furnish(), create_customers(engine)
    shop, blog, _ = create_projects(engine, "shop", "blog", "wiki")

    def reached():
        return [name for name in ("shop", "blog", "wiki", "acme", "other") if usable(engine.reader, "image", name)]

    assert engine.run(AddOffers(images=(image,), projects=(shop, blog), customers=(acme, other))) == {"added": 4}
    assert reached() == ["shop", "blog", "acme", "other"]
    assert [(each.project, each.customer) for each in ListOffers(project=shop).fetch(engine.reader).items] == [
        ("shop", "")
    ]
    assert [each.customer for each in ListOffers(customer=acme).fetch(engine.reader).items] == ["acme"]
    assert engine.run(RemoveOffers(images=(image,), projects=(blog,), customer=other)) == {"removed": 2}
    assert reached() == ["shop", "acme"]
    with pytest.raises(Problem, match="no offer of its own for project blog"):
        engine.run(RemoveOffers(images=(image,), projects=(blog,)))
    with pytest.raises(Problem, match="is empty"):
        AddOffers(images=(image,), customers=("",)).validate()


def test_later_project_or_plan_of_the_same_name_gets_no_offer(engine):
    image, (shop, blog) = engine.furnish(), create_projects(engine, "shop", "blog")
    engine.run(AddPlan(name="small", vcpu=1, memory_mb=512, disk_gb=10))
    engine.run(AddOffers(plans=("vds-1",), projects=(shop,)))
    engine.run(AddOffers(plans=("small",), images=(image,), projects=(blog,)))
    for command in (RemoveProject(project=shop), RemovePlan(plan="small"), RemoveImage(image=image)):
        engine.run(command)
    assert engine.rows("SELECT * FROM project_offer") == []


def test_first_grant_says_what_its_team_reaches(engine):
    image, (shop, blog) = engine.furnish(), create_projects(engine, "shop", "blog")
    engine.run(RecordToken(name="ci", role="none", token_hash="a" * 64))
    engine.run(AddOffers(images=(image,), projects=(shop,)))

    def grant(project):
        return engine.run(GrantAccess(who="token:ci", project=project, role="operator"))

    first = grant(shop)
    assert (first["reach"], first["reaches"]["image"], first["reaches"]["network"]) == ("offered", ["tiny"], [])
    assert "reach" not in grant(shop)
    engine.run(SetSafeguard(safeguard="team-offers", enabled=False))
    first = grant(blog)
    assert (first["reach"], first["reaches"]["network"]) == ("all", ["default"])
