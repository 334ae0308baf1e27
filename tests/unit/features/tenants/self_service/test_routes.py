"""What the routes of tenants do with ordinary and with wrong input. ``tests/integration`` has the whole way of a VM."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB
from girginosvm.daemon.tenants.call import Call
from girginosvm.features.access.customer.project_commands import CreateProject
from girginosvm.features.administration.licence.commands import DisableModule
from girginosvm.features.monitoring.metrics.requests import LoadHistory
from girginosvm.features.network.network.vpc import RemoveVpc
from girginosvm.features.storage.pool.commands import AddPool, RemovePool, ReportPool
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.tenants.self_service.offer_queries import ListOffers
from girginosvm.features.vm.hardware.commands import ChangeVm
from tests.support.feature_engine import NODE
from tests.support.self_service import Hosting

ORDER = {"name": "new", "plan": "acme-plan", "image": "acme-image"}


async def names_of_vms(hosting: Hosting, query: str) -> list[str]:
    return [vm["name"] for vm in (await hosting.get(f"/v1/vms?{query}"))["items"]]


async def test_vms_are_found_by_a_part_of_the_name_or_address(hosting: Hosting) -> None:
    hosting.add_vm("mail")
    assert await names_of_vms(hosting, "search=%20MAİL") == ["mail"]
    assert await names_of_vms(hosting, f"search={hosting.own['address']}") == ["acme-vm"]
    assert await names_of_vms(hosting, "search=%25") == []
    assert await names_of_vms(hosting, f"cursor={(await hosting.get('/v1/vms?limit=1'))['next']}") == ["mail"]


async def test_name_is_ambiguous_only_within_the_customer(hosting: Hosting) -> None:
    hosting.add_vm("acme-vm", "beta")
    assert (await hosting.get("/v1/vms/ACME-VM"))["id"] == hosting.vm
    hosting.run(CreateProject(name="staging", customer=hosting.acme))
    hosting.add_vm("acme-vm", "staging")
    assert (await hosting.ada.send("POST", "/v1/vms/acme-vm/stop", {})).code == "vm-ambiguous"
    assert (await hosting.get(f"/v1/vms/{hosting.vm}"))["project"] == "acme"


async def test_new_vm_is_in_the_pool_that_is_offered_to_its_customer(hosting: Hosting) -> None:
    async def pool_of_new_vm(name: str) -> str:
        await hosting.ada.send("POST", "/v1/vms", ORDER | {"name": name})
        return str(hosting.engine.rows("SELECT pool FROM vm_disk WHERE vm = ?", hosting.id("vm", name))[0]["pool"])

    space = {"capacity_bytes": 100 * GIB, "free_bytes": 100 * GIB, "allocated_bytes": 0}
    for name, customer in (("theirs", hosting.beta), ("shared", ""), ("fast", hosting.acme), ("gone", "")):
        pool = hosting.run(AddPool(name=name, path=f"/srv/{name}"))["pool"]
        hosting.run(ReportPool(pool=pool, node=NODE, **space))
        hosting.run(AddOffers(pools=(pool,), customer=customer))
        if name != "gone":
            assert await pool_of_new_vm(name) == hosting.id("pool", "default" if name == "theirs" else name)
    hosting.run(RemovePool(pool=pool))
    offers = ListOffers(customer=hosting.acme).fetch(hosting.engine.reader).items
    assert {offer.name for offer in offers if offer.kind == "pool"} == {"shared", "fast"}


async def test_tenant_is_not_told_of_modules_and_licences(hosting: Hosting) -> None:
    for vpc in (hosting.own["vpc-id"], hosting.foreign["vpc-id"]):
        hosting.run(RemoveVpc(vpc=vpc))
    hosting.run(DisableModule(module="vpc"))
    answer = await hosting.ada.send("POST", "/v1/vpcs", {"name": "inner", "cidr": "10.0.0.0/24"})
    assert (answer.code, answer.json["family"]) == ("provider-only", "Forbidden")


async def test_wrong_input_is_refused_with_its_field(hosting: Hosting) -> None:
    for path, body, pointer in [
        ("/v1/vms", ORDER | {"name": "acme-vm"}, "/name"),
        ("/v1/vms", ORDER | {"ssh_keys": "-----BEGIN OPENSSH PRIVATE KEY-----"}, "/ssh_keys"),
        ("/v1/vms", ORDER | {"node": "secret"}, "/node"),
        ("/v1/vms/acme-vm/ssh-keys", {"ssh_keys": " \n"}, "/ssh_keys"),
        ("/v1/vms/acme-vm/snapshots", {"name": "acme-snapshot"}, "/name"),
        ("/v1/vpcs", {"name": "acme-vpc", "cidr": "10.0.0.0/24"}, "/name"),
        ("/v1/vpcs", {"name": "a" * 55, "cidr": "10.0.0.0/24"}, "/name"),
        *(("/v1/vpcs", {"name": "a", "cidr": cidr}, "/cidr") for cidr in ("10.0.0.0/8", "192.0.2.0/24", "10.0.0.1/24")),
    ]:
        answer = await hosting.ada.send("POST", path, body)
        assert [error["pointer"] for error in answer.json.get("errors", ())] == [pointer], (body, answer.text)


async def test_user_data_over_a_limit_is_refused_before_it_is_expanded(hosting: Hosting) -> None:
    aliases = "a0: &a0 [x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 20))
    for text, code, reason in [
        (aliases, "user-data-invalid", "aliases"),
        ("a: " + "[" * 100 + "]" * 100, "user-data-invalid", "64 levels"),
        ("#" * 64 * 1024, "body-invalid", "user_data"),
    ]:
        answer = await hosting.ada.send("POST", "/v1/vms", ORDER | {"user_data": f"#cloud-config\n{text}"})
        assert (answer.code, reason in answer.text) == (code, True), answer.text
    assert await names_of_vms(hosting, "") == ["acme-vm"]


async def test_disk_image_and_iso_image_cannot_replace_each_other(hosting: Hosting) -> None:
    hosting.add_vm("mail")
    rebuild = await hosting.ada.send("POST", "/v1/vms/mail/rebuild", {"image": "acme-iso", "confirm": True})
    rescue = await hosting.ada.send("POST", "/v1/vms/mail/rescue", {"iso": "acme-image"})
    assert (rebuild.code, rescue.code) == ("disk-unsupported", "image-missing")


async def test_rescue_system_is_inserted_and_ejected(hosting: Hosting) -> None:
    for iso in ("acme-iso", ""):
        assert (await hosting.ada.send("POST", "/v1/vms/acme-vm/rescue", {"iso": iso})).status == 202
        if hosting.engine.rows("SELECT 1 FROM vm_task"):
            hosting.finish_task(hosting.vm)
        assert (await hosting.get("/v1/vms/acme-vm"))["iso"] == iso


async def test_deletion_can_be_repeated_and_followed_after_the_vm_is_gone(hosting: Hosting) -> None:
    request = ("DELETE", "/v1/vms/acme-vm", {}, {"Idempotency-Key": "delete-once"})
    accepted = (await hosting.ada.send(*request)).json
    hosting.report(hosting.vm, "gone")
    assert await names_of_vms(hosting, "") == []
    assert (await hosting.ada.send(*request)).json == accepted
    assert (await hosting.get(f"/v1/operations/{accepted['operation']}"))["state"] == "done"
    assert [backup["vm_exists"] for backup in (await hosting.get("/v1/backups"))["items"]] == [False]


async def test_graphs_begin_when_the_vm_has_come_to_the_customer(hosting: Hosting, monkeypatch) -> None:
    now_s = hosting.engine.now_ms // 1000
    loads = {name: [1.0] * 3 for name in LoadHistory.__struct_fields__}
    history = LoadHistory(**loads | {"step_s": 60, "times": [now_s - 120, now_s - 60, now_s]})

    async def ask_the_host(*_: object) -> LoadHistory:
        return history

    monkeypatch.setattr(Call, "ask", ask_the_host)
    hosting.run(ChangeVm(vm=hosting.foreign["vm-id"], project="acme"))
    assert (await hosting.get("/v1/vms/beta-vm/metrics"))["cpu_percent"] == [None, None, 1.0]
