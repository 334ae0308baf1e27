"""Every route is tried by an administrator of the project "shop", with the objects of the project "vault".

The requests go to a second node, so that those which need the host of the VMs are forwarded.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

import msgspec
import pytest

from girginosvm.core.access import Role, is_allowed
from girginosvm.core.action import Request
from girginosvm.features.access.grant.decision import OWNERS, resources_of
from girginosvm.features.access.grant.open_actions import OPEN_ACTIONS, open_fields
from girginosvm.features.registry import REGISTRY
from tests.integration.test_vm_backups import BackupNode
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import Node
from tests.support.portal import PortalAnswer
from tests.support.ports import free_port
from tests.support.project_teams import Client, furnish_project, new_token, raise_alerts, succeed

ROUTES = [
    kind for kind in REGISTRY.actions if not (kind.action.public or is_allowed(Role.NONE, kind.action.permission))
]
OPEN = [kind for kind in ROUTES if kind.action.name in OPEN_ACTIONS]
UNKNOWN_ID = "0badc0de-0000-4000-8000-000000000000"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ada"
# Values for the required fields whose type does not tell enough, and further fields without which a request is invalid.
SAMPLES: dict[str, Any] = {
    "who": "token:shop-ci",
    "snapshot": "first",
    "password": "correct horse battery",
    "keys": KEY,
    "public_key": KEY,
    "remote": "192.0.2.1",
    "email": "ada@example.org",
    "cron": "0 4 29 2 *",
}
FURTHER: dict[str, dict[str, Any]] = {
    "SetFirewall": {"default_in": "drop"},
    "ChangeVm": {"notes": "changed"},
    "ChangeInterface": {"connected": False},
    "RebuildVm": {"confirm": True},
    "CheckPacket": {"port": 22},
    "ShowQuota": {"project": "shop"},
    "CreateVm": {"project": "shop"},
    "ForeseePlacement": {"project": "shop"},
    "ShowVmDefaults": {"project": "shop"},
}


class Teams(NamedTuple):
    node: Node
    client: Client
    own: dict[str, str]
    other: dict[str, str]
    host: BackupNode


@pytest.fixture(scope="module")
def teams(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Teams]:
    root = tmp_path_factory.mktemp("projects")
    settings = {"GIRGINOSVM_ADDRESS": "127.0.0.1", "GIRGINOSVM_RAFT_PORT": str(free_port())}
    with BackupNode(root / "n1", root / "share", **settings) as first, run_nodes(root) as start_node:
        first.set_up()
        own, other = furnish_project(first, "shop", 1), furnish_project(first, "vault", 2, is_sold=True)
        first.finish("POST", "/v1/images", name="copied", vm=other["vm"])
        first.call("PATCH", "/v1/images/copied", {"customer": ""})
        other["address"], other["mac"] = (
            first.call("GET", "/v1/vms/vault-web")[key][0] for key in ("addresses", "macs")
        )
        for ids, name in ((own, "shop"), (other, "vault")):
            (disk,) = first.call("GET", f"/v1/disks?filter=vm={name}-old")["items"]
            ids |= {"disk": disk["id"], "disk-path": disk["path"]}
        raise_alerts(first, own, other)
        second = start_node("n2").ready()
        join(second, first, "n2")
        second.wait_for("/v1/load", lambda answer: len(answer["items"]) == 4)
        yield Teams(second, new_token(second, "team", shop="admin"), own, other, first)


def sample(kind: Any) -> Any:
    match kind:
        case msgspec.inspect.Metadata():
            return sample(kind.type)
        case msgspec.inspect.UnionType():
            return sample(kind.types[0])
        case msgspec.inspect.LiteralType():
            return kind.values[-1]
        case msgspec.inspect.IntType():
            return max(kind.ge or 0, 1)
        case msgspec.inspect.BoolType():
            return True
        case msgspec.inspect.VarTupleType() | msgspec.inspect.ListType():
            return [sample(kind.item_type)]
    return "a" * (getattr(kind, "min_length", None) or 1)


def ask(client: Client, kind: type[Request], ids: dict[str, str], /, **chosen: Any) -> PortalAnswer:
    """Send a valid request about the objects ``ids``. ``chosen`` has other objects, or further fields."""
    values = dict(FURTHER.get(kind.action.name, {}))
    for field in msgspec.structs.fields(kind):
        if field.required or field.name in chosen:
            usual = sample(msgspec.inspect.type_info(field.type))
            value = chosen.get(field.name) or ids.get(resources_of(kind)[field.name]) or SAMPLES.get(field.name, usual)
            values[field.encode_name] = [value] if isinstance(usual, list) and isinstance(value, str) else value
    path = kind.action.path.format(**{name: quote(str(values.pop(name)), safe="") for name in kind.action.path_fields})
    if kind.action.method == "GET" or getattr(kind, "is_upload", False):
        return client.send(kind.action.method, f"{path}?{urlencode(values, doseq=True)}")
    return client.send(kind.action.method, path, values)


def references(ids: dict[str, str]) -> Iterator[tuple[type[Request], str, str]]:
    """Yield action, name and resource of each open field that can name an object of a project."""
    for kind in OPEN:
        for name in open_fields(kind):
            if (resource := "project" if name == "project" else resources_of(kind)[name]) in ids:
                yield kind, name, resource


def disclosed(teams: Teams, answer: PortalAnswer) -> list[str]:
    return [text for text in ("vault", *teams.other.values()) if text.encode() in answer.body]


def test_closed_routes_are_refused_for_the_objects_of_both_projects(teams: Teams) -> None:
    answers = [
        (kind.action.name, ask(teams.client, kind, ids))
        for kind in ROUTES
        if kind not in OPEN
        for ids in ((teams.other, teams.own) if is_allowed(Role.OPERATOR, kind.action.permission) else (teams.other,))
    ]
    assert len(answers) > 500
    assert {name: answer.body[-250:] for name, answer in answers if b"permission-missing" not in answer.body} == {}


def test_selector_finds_and_counts_only_the_vms_of_the_own_project(teams: Teams) -> None:
    own = teams.client.names("/v1/vms", "name")
    node = teams.node.call("GET", "/v1/nodes")["items"][0]["name"]
    for query in ("projects=shop,vault", f"nodes={node}", f"projects=shop&vms=vault-web,{teams.other['vm']}"):
        answer = json.loads(teams.client.send("GET", f"/v1/vms?{query}").body)
        assert (sorted(vm["name"] for vm in answer["items"]), answer["selected_vms"]) == (sorted(own), len(own))
        assert "vault-web" not in answer["selection"]


def test_token_without_a_grant_can_use_no_open_route(teams: Teams) -> None:
    client = new_token(teams.node, "nobody")
    assert [kind.action.name for kind in OPEN if ask(client, kind, teams.own).status != 403] == []


def test_object_of_another_project_is_answered_like_one_that_does_not_exist(teams: Teams) -> None:
    names = {"vm": "vault-web", "project": "vault", "image": "vault-image", "network": "vault-net"}
    names["disk"] = teams.other["disk-path"]
    wrong = {}
    for kind, name, resource in references(teams.other):
        pairs = [(teams.other[resource], UNKNOWN_ID), (teams.other[resource][:30], UNKNOWN_ID[:30])]
        for text, unknown in [*pairs, *([(names[resource], "nothing-else")] if resource in names else [])]:
            answer, expected = (ask(teams.client, kind, teams.own, **{name: each}) for each in (text, unknown))
            body = answer.body.replace(text.encode(), unknown.encode())
            body = body.replace(quote(text, safe="").encode(), unknown.encode())  # a path as a part of the address
            if answer.status not in (403, 404) or body != expected.body:
                wrong[kind.action.name, name] = answer.body[-300:]
    assert wrong == {}


@pytest.mark.parametrize(("role", "roles"), [("none", {"vault": "viewer"}), ("viewer", {})])
def test_viewer_of_the_other_project_can_only_read_it(teams: Teams, role: str, roles: dict[str, str]) -> None:
    client = new_token(teams.node, f"reader-{role}", role, shop="admin", **roles)
    assert client.send("GET", "/v1/vms/vault-web").status == 200
    statuses = {
        (kind.action.name, name): ask(client, kind, teams.own, **{name: teams.other[resource]}).status
        for kind, name, resource in references(teams.other)
        if resource in (*OWNERS, "operation") and not is_allowed(Role.VIEWER, kind.action.permission)
    }
    assert {key: status for key, status in statuses.items() if status != 403} == {}
    assert set(client.names("/v1/access", "project")) == {"shop"}


def test_answers_have_the_own_project_and_nothing_of_the_other(teams: Teams) -> None:
    """The other team asks first, so that its answer is in the cache."""
    neighbour = new_token(teams.node, "neighbour", vault="admin")
    # The backup is one of an empty disk and was not tested, and the operation is not a batch.
    failing = {"ListBackupFiles", "DownloadBackupFile", "ShowRestoreTestScreenshot", "ListBatchResults"}
    wrong, empty = {}, set()
    for kind in OPEN:
        name = kind.action.name
        if kind.action.method == "GET" and name not in ("FollowEvents", *failing):
            whole = {"limit": 200} if "limit" in kind.__struct_fields__ else {}
            ask(neighbour, kind, teams.other, **whole)
            answer = ask(teams.client, kind, teams.own, **whole)
            if answer.status != 200 or disclosed(teams, answer):
                wrong[name] = (disclosed(teams, answer), answer.body[:300])
            if b'"items":[]' in answer.body:
                empty.add(name)
    assert (wrong, empty) == ({}, {"ListSavedKeys"})
    assert teams.client.send("GET", "/v1/vms/shop-web/firewall").json["state"] == "active"  # the other node says so
    tiny = teams.client.send("GET", "/v1/images/tiny").json
    assert (tiny["vms"], tiny["retained_disks"]) == (2, 1)


@pytest.mark.parametrize(
    "path",
    [
        *("vms?filter=project=vault", "vms?filter=name~vault&foreign=true", "vm-backups?vm=vault-web"),
        *("events?filter=search~vault", "operations?filter=search~vault", "leases?filter=vm~vault"),
        "disks?filter=vm~vault",
    ],
)
def test_search_finds_nothing_of_the_other_project(teams: Teams, path: str) -> None:
    assert teams.node.call("GET", f"/v1/{path}")["items"]
    assert teams.client.send("GET", f"/v1/{path}").json["items"] == []


def test_lists_of_pools_and_destinations_do_not_say_where_these_are(teams: Teams) -> None:
    for path in ("/v1/pools", "/v1/backup-destinations"):
        stored, answer = teams.node.call("GET", path)["items"][0], teams.client.send("GET", path)
        assert (answer.json["items"][0]["name"], stored["path"].encode() in answer.body) == (stored["name"], False)
        assert [teams.client.send("GET", f"{path}?{each}").status for each in ("filter=path~/", "sort=path")] == [
            422
        ] * 2


def test_quota_of_the_only_project_needs_no_name(teams: Teams) -> None:
    assert teams.client.send("GET", "/v1/quota").json == teams.node.call("GET", "/v1/quota?project=shop")
    answer = new_token(teams.node, "both", shop="viewer", vault="viewer").send("GET", "/v1/quota")
    assert answer.json["detail"] == "name one of your projects: shop, vault"


@pytest.mark.parametrize(
    ("action", "fields"),
    [
        *(("CreateVm", each) for each in ({"node": "n2"}, {"address": "10.1.0.9"}, {"external_id": "7"})),
        *(("ChangeInterface", each) for each in ({"vlans": "10"}, {"mac": "52:54:00:00:00:01"})),
        *(("SetFirewall", each) for each in ({"groups": ["web"]}, {"document": json.dumps({"groups": ["web"]})})),
        ("ChangeVm", {"disk_iops": 100000}),
        ("RestoreBackup", {"other_customer": True}),
        ("AddSchedule", {"what": "drill"}),
        ("CancelOperation", {}),
    ],
)
def test_value_that_reaches_beyond_the_project_is_refused(teams: Teams, action: str, fields: dict[str, Any]) -> None:
    answer = ask(teams.client, REGISTRY.commands[action], teams.own, **fields)
    assert (answer.status, "a role in a project" in answer.json["detail"]) == (403, True)


def test_image_of_a_vm_is_withheld_until_it_is_offered(teams: Teams) -> None:
    viewer, creation = new_token(teams.node, "onlooker", "viewer", shop="operator"), REGISTRY.commands["CreateVm"]
    assert [ask(each, creation, teams.own, image="copied").status for each in (teams.client, viewer)] == [404, 403]
    succeed(teams.node, "POST", "/v1/offers", {"images": ["copied"]})
    answer = teams.client.send("GET", "/v1/images/copied")
    assert (answer.status, disclosed(teams, answer)) == (200, [])


def test_routes_about_oneself_and_those_of_nodes_tell_nothing(teams: Teams) -> None:
    own = [kind for kind in REGISTRY.actions if kind not in ROUTES and kind.action.method == "GET"]
    assert [kind for kind in own if disclosed(teams, ask(teams.client, kind, teams.other))] == []
    for path in (f"images/{teams.other['image']}", f"consoles/{teams.other['vm']}/serial"):
        assert teams.client.send("GET", f"/v1/peer/{path}").status == 403
    assert teams.client.send("GET", "/v1/access/explanation?who=admin@local&vm=shop-web").status == 404


def test_restore_does_not_know_the_network_of_the_other_project(teams: Teams) -> None:
    answer = ask(teams.client, REGISTRY.commands["RestoreBackup"], teams.own, name="copy", networks="default=vault-net")
    assert answer.json["detail"] == "there is no network vault-net"


def test_changes_of_the_own_project_are_admitted(teams: Teams) -> None:
    """So the refusals above are due to the project. A change may conflict with the one before; this comes last."""
    changes = [kind for kind in OPEN if kind.action.method != "GET" and kind.action.name != "CancelOperation"]
    # An attached disk is no longer retained, so the deletion needs another one.
    teams.host.finish("DELETE", f"/v1/vms/{teams.host.create_vm('shop-spare', project='shop')}", force=True)
    (spare,) = teams.host.call("GET", "/v1/disks?filter=vm=shop-spare")["items"]
    # The batch deletes another VM, too. Otherwise the VM may be gone when the single deletion arrives or is applied.
    doomed = teams.host.create_vm("shop-doomed", project="shop")
    teams.host.finish("POST", f"/v1/vms/{doomed}/stop", force=True)
    spares = {"DeleteDisk": {"disk": spare["id"]}, "DeleteVms": {"vm": doomed}}
    wrong = {}
    for kind in sorted(
        changes, key=lambda kind: (kind.action.permission == "vm.delete", kind.action.method == "DELETE")
    ):
        ids = teams.own | spares.get(kind.action.name, {})
        answer = ask(teams.client, kind, ids)
        owned = OWNERS.keys() - ({"disk"} - set(resources_of(kind).values()))  # a VM lacks a disk with the same code
        is_hidden = answer.status == 404 and answer.json["code"].removesuffix("-missing") in owned
        if answer.status in (400, 401, 403, 500) or is_hidden or disclosed(teams, answer):
            wrong[kind.action.name] = answer.body
    assert wrong == {}
    assert {"vm.created", "vm.stop-asked"} <= set(teams.client.names("/v1/events?filter=actor=team", "kind"))
