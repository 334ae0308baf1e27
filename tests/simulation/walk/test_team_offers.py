"""The team of the project "shop" begins to use only what is offered to that project."""

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.daemon.api.project_rights.admission import limit_reader
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.registry import REGISTRY
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import backups, with_destination
from tests.simulation.walk.test_devices import add_functions

CART = {"name": "cart", "image": "linux", "project": "shop", "plan": "small"}
OFFERS = {"images": "linux", "networks": "default", "pools": "default", "plans": "small", "destinations": "nas"}


class Team:
    """Is an operator of "shop" and "blog". All of ``OFFERS`` is offered to "shop", which has the VM "cart"."""

    @classmethod
    async def create(cls, run):
        team, request = cls(), run.audit.new_request("RecordToken")
        command = RecordToken(name="team", role="none", token_hash="a" * 64)
        token = (await run.cluster.execute(command, request.user.through_node(), reason=request.reason)).value["token"]
        team.run, team.actor = run, Actor("token", token, "team", Role.NONE, project_role=Role.OPERATOR)
        for project in ("shop", "blog"):
            await run.do("CreateProject", name=project)
            await run.do("GrantAccess", who="team", project=project, role="operator")
        await run.do("AddPlan", name="small", vcpu=1, memory_mb=256, disk_gb=1)
        await team.offer(**OFFERS)
        await step(run, "CreateVm", **CART)
        return team

    async def offer(self, action="AddOffers", project="shop", **objects):
        assert await self.run.do(action, projects=[project], **{kind: [name] for kind, name in objects.items()}) == ""

    async def refusal(self, action, /, **fields):
        with pytest.raises(Problem) as raised:
            await self.run.cluster.execute(msgspec.convert(fields, REGISTRY.commands[action]), self.actor)
        return raised.value

    async def lacks(self, action, /, **fields):
        """Return the kind and the name of the object for which a request is refused."""
        problem = await self.refusal(action, **fields)
        assert problem.code == "not-offered", (action, problem.detail)
        return problem.detail.partition(" is not offered")[0]

    async def do(self, action, /, **fields):
        """Carry out a request that has to be accepted. The audit knows it by the name of its user."""
        execute = self.run.cluster.execute

        async def as_team(command, actor, **options):
            return await execute(
                command, msgspec.structs.replace(self.actor, name=actor.name, address=actor.address), **options
            )

        self.run.cluster.execute = as_team
        code = await self.run.do(action, **fields)
        self.run.cluster.execute = execute
        assert code == "", action
        await self.run.settle()

    def names(self, query):
        reader = self.run.cluster.engine.reader
        limit_reader(reader, self.actor, "vm.read")
        return [item.name for item in REGISTRY.queries[query]().fetch(reader).items]


@with_destination
async def test_withdrawn_offer_stops_each_new_use_and_leaves_the_vm(run):
    team = await Team.create(run)
    await step(run, "RunVmBackup", vm="cart")
    new_vms = [
        ("CreateVm", CART | {"name": "new", "network": "default", "pool": "default"}),
        ("CloneVm", {"vm": "cart", "name": "new"}),
        ("RestoreBackup", {"backup": backups(run)[0].id, "name": "new"}),
    ]
    ways = {
        "pools": [*new_vms, ("AddDisk", {"vm": "cart", "size_gb": 1})],
        "networks": [
            *new_vms,
            ("AddInterface", {"vm": "cart", "network": "default"}),
            ("AddVmAddress", {"vm": "cart"}),
        ],
        "plans": new_vms,
        "images": new_vms[:1],
        "destinations": [("RunVmBackup", {"vm": "cart", "destination": "nas"})],
    }
    for kind, name in OFFERS.items():
        await team.offer("RemoveOffers", **{kind: name})
        for action, fields in ways[kind]:
            assert await team.lacks(action, **fields) == f"{kind[:-1]} {name}"
        await team.offer(**{kind: name})
    await team.offer("RemoveOffers", **OFFERS)
    assert (await team.refusal("RunVmBackup", vm="cart")).code == "not-offered"
    await team.do("ChangeVm", vm="cart", plan="small", project="shop")
    await team.do("RestoreBackup", backup=backups(run)[0].id, replace=True, start=True)
    await team.do("RebuildVm", vm="cart", image="linux", confirm=True)
    assert run.find_vm("cart").state == "running"


@with_destination
async def test_vm_gets_no_other_object_and_no_other_project_without_an_offer(run):
    team = await Team.create(run)
    await step(run, "upload_image", node="h1", name="secret")
    await step(run, "AddNetwork", name="databases", bridge="br20", cidr="10.20.0.0/24")
    await step(run, "AddPool", name="fast", path="/srv/fast")
    await step(run, "add_destination", name="vault")
    await run.do("AddPlan", name="large", vcpu=2, memory_mb=512, disk_gb=1)
    await team.do("RunVmBackup", vm="cart")  # only one of the destinations is offered
    backup = backups(run)[0].id
    await team.offer(project="blog", images="secret", networks="databases", plans="large")  # so the team sees them
    elsewhere = {"backup": backup, "name": "new", "networks": ["default=databases"]}
    assert (await team.refusal("RestoreBackup", **elsewhere)).code == "network-missing"
    for lacking, action, fields in (
        ("plan large", "ChangeVm", {"vm": "cart", "plan": "large"}),
        ("image secret", "ChangeVm", {"vm": "cart", "iso": "secret"}),
        ("image secret", "RebuildVm", {"vm": "cart", "image": "secret", "confirm": True}),
        ("network databases", "ChangeInterface", {"vm": "cart", "network": "databases"}),
        ("pool fast", "RestoreBackup", {"backup": backup, "replace": True, "pool": "fast"}),
        ("pool fast", "CloneVm", {"vm": "cart", "name": "new", "pool": "fast"}),
        ("pool default", "ChangeVm", {"vm": "cart", "project": "blog"}),
    ):
        assert await team.lacks(action, **fields) == lacking
    assert (await team.refusal("AddDisk", vm="cart", size_gb=1, pool="fast")).hint.endswith("one of these: default")
    await team.offer(project="blog", **OFFERS)
    await team.do("ChangeVm", vm="cart", project="blog")


@with_destination
async def test_plan_needs_the_offer_of_its_devices_which_ends_with_their_mapping(run):
    team = await Team.create(run)
    await add_functions(run, vlan=20)
    mapping = next(each for each in run.cluster.list("ListDeviceMappings") if each.name == "fast")
    await team.offer(devices="fast")
    assert await run.do("RemoveDeviceMapping", mapping="fast") == ""
    assert await run.do("CreateDeviceMapping", name="fast", hardware_id=mapping.hardware_id, network="direct") == ""
    await run.do("SetPlanContents", plan="small", devices=["fast"])
    assert await team.lacks("CreateVm", **CART | {"name": "new"}) == "device fast"
    assert await team.lacks("ChangeVm", vm="cart", plan="small") == "device fast"
    await team.offer(devices="fast")
    await team.do("CreateVm", **CART | {"name": "new"})


@with_destination
async def test_lists_have_what_is_offered_or_used_and_all_without_the_safeguard(run):
    team, lists = await Team.create(run), ("ListNetworks", "ListPlans", "ListImages")
    await step(run, "upload_image", node="h1", name="other")
    await step(run, "AddNetwork", name="databases", bridge="br20", cidr="10.20.0.0/24")
    await team.offer("RemoveOffers", **OFFERS)
    assert [team.names(each) for each in lists] == [["default"], ["small"], ["linux"]]
    await step(run, "DestroyVm", vm="cart", force=True, purge=True)
    await team.offer(project="blog", images="other")
    assert [team.names(each) for each in lists] == [[], [], ["other"]]
    await run.do("SetSafeguard", safeguard="team-offers", enabled=False)
    assert (team.names("ListNetworks"), "vds-1" in team.names("ListPlans")) == (["default", "databases"], True)
    await team.do("CreateVm", **CART)


@with_destination
async def test_retained_disk_goes_to_another_project_only_with_an_offer_of_its_pool(run):
    team = await Team.create(run)
    await step(run, "CreateVm", **CART | {"name": "news", "project": "blog", "node": run.find_vm("cart").node})
    for _ in range(2):
        await step(run, "AddDisk", vm="cart", size_gb=1)
        await step(run, "DetachDisk", vm="cart", number=1)
    first, second = run.cluster.list("ListDisks")
    await team.offer("RemoveOffers", pools="default")
    assert await team.lacks("AttachDisk", vm="news", disk=first.id) == "pool default"
    await team.do("AttachDisk", vm="cart", disk=first.id)
    await team.offer(project="blog", pools="default")
    await team.do("AttachDisk", vm="news", disk=second.id)
