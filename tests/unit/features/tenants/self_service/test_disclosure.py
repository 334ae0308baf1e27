"""No answer, error, event or operation tells a tenant of a node, a pool, an operator or another customer."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from girginosvm.core.errors import Conflict, field_error
from girginosvm.core.texts.messages import MESSAGES
from girginosvm.features.access.customer.project_commands import ChangeProject
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.enforcement import EnforceGroup
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service import errors, events
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.http.tenants import openapi
from tests.support.self_service import NODE_NAME, Hosting

ALL_CODES = [page.stem for page in (Path(__file__).parents[5] / "assets/problems").glob("*.md")]
FAULT = f"cannot open /var/lib/girginosvm/storage/beta-vm.qcow2 on {NODE_NAME}"


def test_no_type_has_a_field_about_the_cluster() -> None:
    schemas = openapi.document(REGISTRY)["components"]["schemas"]
    fields = [f"{name}.{field}" for name, schema in schemas.items() for field in schema.get("properties", ())]
    assert "Vm.state" in fields
    found = [each for each in fields if re.search(r"\..*(node|pool|path|host|bridge|destination|standby)", each)]
    assert found == ["FirewallRule.destination", "PasskeyInfo.host"]  # that of a connection; the name of the portal


def test_error_of_a_command_loses_its_text_unless_its_code_is_safe() -> None:
    codes = set(ALL_CODES) - errors.SAFE_CODES
    assert len(codes) > 200
    for code in codes:
        shown = errors.for_tenant(Conflict(code, FAULT, hint=FAULT, errors=(field_error("/vm", FAULT),)))
        assert NODE_NAME not in repr(shown.body()), code


def test_texts_of_shown_events_need_only_the_shown_values() -> None:
    for kind in events.UNCHANGED_KINDS:
        texts = [text for code, text in MESSAGES.items() if f"{code}.".startswith(f"event.{kind}.")]
        assert texts, kind
        assert set(re.findall(r"\{(\w+)\}", str(texts))) <= set(events.SHOWN_VALUES), kind


@pytest.mark.parametrize(
    ("size", "resizes"),
    [({"memory_mb": 65536}, True), ({"vcpu": 64}, True), ({"disk_gb": 5000}, False)],
    ids=["memory", "processors", "disk"],
)
async def test_lack_of_capacity_names_no_node(hosting: Hosting, size: dict, resizes: bool) -> None:
    hosting.run(AddPlan(name="huge", **{"vcpu": 1, "memory_mb": 1024, "disk_gb": 2, **size}))
    hosting.run(AddOffers(plans=("huge",)))
    answers = [await hosting.ada.send("POST", "/v1/vms/acme-vm/resize", {"plan": "huge"})] if resizes else []
    if "vcpu" not in size:  # a new VM may have more vCPUs than its host
        answers.append(await hosting.ada.send("POST", "/v1/vms", {"name": "a", "plan": "huge", "image": "acme-image"}))
    for answer in answers:
        assert (answer.code, hosting.secrets_in(answer.text)) == ("capacity-short", []), answer.text


@pytest.mark.parametrize(("code", "shown"), [("volume-failed", "request-failed"), ("pool-full", "capacity-short")])
async def test_failure_on_the_host_is_shown_without_its_text(hosting: Hosting, code: str, shown: str) -> None:
    operation = (await hosting.ada.send("POST", "/v1/vms/acme-vm/stop", {})).json["operation"]
    generation = hosting.row(hosting.vm)["generation"]
    hosting.report_vm(
        hosting.vm, "crashed", reason=FAULT, problem_code=code, problem=FAULT, failed_generation=generation
    )
    assert (await hosting.get(f"/v1/operations/{operation}"))["problem"]["code"] == shown
    for path in ("/v1/vms", "/v1/vms/acme-vm", "/v1/operations", f"/v1/operations/{operation}", "/v1/events"):
        assert hosting.secrets_in(str(await hosting.get(path))) == [], path


async def test_operator_is_shown_as_the_provider_and_without_the_reason(hosting: Hosting) -> None:
    hosting.run(StopVm(vm=hosting.vm), reason="beta needs the memory")
    await hosting.ada.send("POST", "/v1/vms/acme-vm/start", {})
    for path in ("/v1/operations", "/v1/events"):
        items = (await hosting.get(path))["items"]
        actors = [(item["actor_kind"], item["actor"]) for item in items[:2]]
        assert actors == [("tenant", hosting.own["user"]), ("provider", "")], path
        assert hosting.secrets_in(str(items)) == [], path


@pytest.mark.parametrize("whole_project", [False, True])
async def test_vm_from_another_customer_comes_without_its_history(hosting: Hosting, whole_project: bool) -> None:
    vm = hosting.add_vm("gift", "beta")
    operation = (await hosting.bob.send("POST", "/v1/vms/gift/stop", {})).json["operation"]
    hosting.report(vm, "stopped")
    if whole_project:
        hosting.run(ChangeProject(project=hosting.foreign["project-id"], customer=hosting.acme))
    else:
        hosting.run(ChangeVm(vm=vm, project="acme"))
    assert (await hosting.get("/v1/operations?vm=gift"))["items"] == []
    assert {event["kind"] for event in (await hosting.get("/v1/events?vm=gift"))["items"]} <= {"vm.changed"}
    for client in (hosting.ada, hosting.bob):
        assert (await client.send("GET", f"/v1/operations/{operation}")).code == "operation-missing"
    await hosting.ada.send("POST", "/v1/vms/gift/start", {})
    assert vm not in "".join([(await hosting.bob.send("GET", path)).text for path in ("/v1/events", "/v1/operations")])


async def test_security_groups_have_no_names_and_cannot_be_probed(hosting: Hosting) -> None:
    smtp = FirewallRule(direction="out", action="drop", protocol="tcp", ports="25", comment="beta has sent spam")
    hosting.run(SetGroup(name="beta-group", rules=(smtp,)))
    hosting.run(EnforceGroup(group=hosting.id("security_group", "beta-group")))
    from_group = FirewallRule(direction="in", action="accept").with_remote(["group:beta-group"])
    hosting.run(SetFirewall(vm=hosting.vm, rules=(from_group,), groups=("beta-group",)))
    path = "/v1/vms/acme-vm/firewall"
    assert (await hosting.ada.send("POST", path, {"rules": [], "default_in": "drop"})).status == 202
    shown = await hosting.get(path)
    assert [len(shown[name]) for name in ("provider_rules", "rules", "later_provider_rules")] == [2, 0, 1]
    assert hosting.secrets_in(str(shown)) == []
    rule = {"direction": "in", "action": "accept"}
    answers = [
        await hosting.ada.send("POST", path, {"rules": [rule | {"source": f"group:{name}"}]})
        for name in ("beta-group", "zeta-group")
    ]
    assert [answer.code for answer in answers] == ["rules-invalid"] * 2
    assert answers[0].json["detail"] == answers[1].json["detail"]


async def test_events_have_neither_the_rules_of_the_provider_nor_their_digest(hosting: Hosting) -> None:
    rule = FirewallRule(source="group:beta-group", comment="beta has sent spam")
    hosting.run(SetGroup(name="beta-group", rules=()))
    hosting.run(SetFirewall(vm=hosting.vm, rules=(rule,), groups=("beta-group",)))
    assert (await hosting.ada.send("POST", "/v1/vms/acme-vm/firewall", {"rules": []})).status == 202
    stored = str([dict(row) for row in hosting.engine.rows("SELECT * FROM event WHERE kind = 'vm.firewall-set'")])
    (digest,) = re.findall(r"[0-9a-f]{64}", stored)
    assert rule.comment in stored
    shown = (await hosting.get("/v1/events"))["items"]
    assert [event["actor_kind"] for event in shown if event["kind"] == "vm.firewall-set"] == ["tenant", "provider"]
    assert [word for word in (digest, "policy", "beta") if word in str(shown)] == []
