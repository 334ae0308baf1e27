"""Every tenant route is tried with every kind of object of another customer, and answers as if that did not exist.

A new route, or a new field of one, fails here until it is in ``CASES`` or ``PLAIN_FIELDS``.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

import aiohttp
import pytest

from girginosvm.core.tenant_actions import TenantRequest
from girginosvm.daemon.api.command_fields import fields_with
from girginosvm.features.registry import REGISTRY
from girginosvm.http.tenants.app import create_tenant_app
from tests.support.passkeys import RECOVERY_CODE, give_passkey
from tests.support.self_service import SSH_KEY, Hosting
from tests.support.tenant_api import ORIGIN, Answer, TenantClient

ROUTES = {f"{kind.action.method} {kind.action.path}": kind for kind in REGISTRY.tenant_actions}
# For each route a request of acme. A value with "$" names an object, by its kind in ``Hosting.own``.
VM = {"vm": "$vm"}
CASES: dict[str, dict[str, Any]] = {
    "GET /v1/vms": {"search": "$vm"},
    "GET /v1/vms/{vm}": VM,
    "POST /v1/vms/{vm}/start": VM,
    "POST /v1/vms/{vm}/stop": VM,
    "POST /v1/vms/{vm}/reboot": VM,
    "POST /v1/vms/{vm}/pause": VM,
    "POST /v1/vms/{vm}/resume": VM,
    "POST /v1/vms/{vm}/hibernate": VM,
    "GET /v1/vms/{vm}/console": VM,
    "GET /v1/vms/{vm}/metrics": VM,
    "GET /v1/vms/{vm}/traffic": VM,
    "GET /v1/vms/{vm}/availability": VM,
    "POST /v1/vms/{vm}/rebuild": VM | {"image": "$image", "saved_keys": "$key", "confirm": True},
    "POST /v1/vms/{vm}/password": VM | {"password": "a new password"},
    "POST /v1/vms/{vm}/ssh-keys": VM | {"ssh_keys": SSH_KEY, "saved_keys": "$key"},
    "POST /v1/vms/{vm}/rename": VM | {"name": "new"},
    "GET /v1/ssh-keys": {},
    "POST /v1/ssh-keys": {"public_key": SSH_KEY, "name": "new"},
    "PATCH /v1/ssh-keys/{key}": {"key": "$key", "name": "new"},
    "DELETE /v1/ssh-keys/{key}": {"key": "$key"},
    "GET /v1/vms/{vm}/port-forwards": {"vm": "$nat-vm"},
    "POST /v1/vms/{vm}/port-forwards": {"vm": "$nat-vm"},
    "PATCH /v1/port-forwards/{forward}": {"forward": "$forward", "vm_port": 22},
    "DELETE /v1/port-forwards/{forward}": {"forward": "$forward"},
    "POST /v1/vms/{vm}/rescue": VM | {"iso": "$iso"},
    "GET /v1/vms/{vm}/reverse-dns": VM,
    "POST /v1/vms/{vm}/reverse-dns": VM | {"address": "$address", "name": "mail.example.com"},
    "POST /v1/vms": {
        "name": "new",
        "plan": "$plan",
        "image": "$image",
        "network": "$network",
        "project": "$project",
        "saved_keys": "$key",
    },
    "POST /v1/vms/{vm}/resize": VM | {"plan": "$plan"},
    "POST /v1/vms/{vm}/grow-disk": VM,
    "DELETE /v1/vms/{vm}": VM,
    "GET /v1/vms/{vm}/snapshots": VM,
    "POST /v1/vms/{vm}/snapshots": VM,
    "POST /v1/vms/{vm}/snapshots/{snapshot}/revert": VM | {"snapshot": "$snapshot", "confirm": True},
    "DELETE /v1/vms/{vm}/snapshots/{snapshot}": VM | {"snapshot": "$snapshot"},
    "GET /v1/backups": VM,
    "POST /v1/vms/{vm}/backups": VM,
    "POST /v1/backups/{backup}/restore": {"backup": "$backup", "confirm": True},
    "DELETE /v1/backups/{backup}": {"backup": "$backup"},
    "GET /v1/vms/{vm}/firewall": VM,
    "POST /v1/vms/{vm}/firewall": VM | {"rules": []},
    "GET /v1/vpcs": {},
    "POST /v1/vpcs": {"name": "new", "cidr": "10.0.0.0/24", "isolated": True, "project": "$project"},
    "DELETE /v1/vpcs/{vpc}": {"vpc": "$vpc"},
    "POST /v1/vms/{vm}/vpcs": VM | {"vpc": "$vpc"},
    "DELETE /v1/vms/{vm}/vpcs/{vpc}": VM | {"vpc": "$vpc"},
    "GET /v1/offers": {},
    "GET /v1/vm-defaults": {"plan": "$plan", "network": "$network", "project": "$project"},
    "GET /v1/quota": {},
    "GET /v1/availability": {},
    "GET /v1/operations": VM,
    "GET /v1/operations/{operation}": {"operation": "$operation"},
    "GET /v1/events": VM,
    "POST /v1/auth/login": {"email": "nobody@example.org", "password": "not the password", "customer": "$project"},
    "POST /v1/auth/link": {"secret": "$user-id"},
    "POST /v1/auth/logout": {},
    "GET /v1/auth/reset": {},
    "POST /v1/auth/reset": {"email": "beta-user@example.org"},
    "GET /v1/mail": {},
    "POST /v1/mail/language": {"language": "tr"},
    "POST /v1/mail/customer-language": {"language": "tr"},
    "GET /v1/maintenance": {},
    "GET /v1/auth/whoami": {},
    "POST /v1/auth/password": {"new": "a new long password"},
    "POST /v1/auth/totp": {"code": RECOVERY_CODE},
    "POST /v1/auth/totp/confirm": {"code": "000000"},
    "POST /v1/auth/totp/disable": {"code": "000000"},
    "POST /v1/auth/confirm": {"code": "000000"},
    "POST /v1/auth/passkeys/challenge": {"origin": "https://elsewhere.example"},
    "POST /v1/auth/passkeys/login": {"assertion": "{}"},
    "POST /v1/auth/passkeys/options": {"origin": ORIGIN, "name": "new", "code": RECOVERY_CODE},
    "POST /v1/auth/passkeys": {"attestation": "{}", "name": "new"},
    "GET /v1/auth/passkeys": {},
    "PATCH /v1/auth/passkeys/{passkey}": {"passkey": "$passkey", "name": "new"},
    "DELETE /v1/auth/passkeys/{passkey}": {"passkey": "$passkey", "code": RECOVERY_CODE},
    "POST /v1/auth/passkeys/recovery-codes": {"code": RECOVERY_CODE},
    "GET /v1/sessions": {},
    "DELETE /v1/sessions/{session}": {"session": "$session"},
    "GET /v1/account-events": {},
    "GET /v1/users": {},
    "POST /v1/users": {"email": "new@example.org"},
    "POST /v1/users/{user}/invitation": {"user": "$user"},
    "PATCH /v1/users/{user}": {"user": "$user", "role": "owner"},
    "DELETE /v1/users/{user}": {"user": "$user"},
    "GET /v1/tokens": {},
    "POST /v1/tokens": {"name": "new"},
    "DELETE /v1/tokens/{token}": {"token": "$token"},
}
# Fields that name no existing object. Tests below cover the names of new objects, cursors, filters and rules.
PLAIN_FIELDS = {
    "month",
    "discard_memory",
    *("assertion", "attestation", "origin"),  # test_tenant_passkeys.py tries those of other users
    "language",
    *("count", "firewall", "location", "nic", "port", "protocol", "public_key", "vm_port"),
    *("cidr", "code", "confirm", "current", "cursor", "days", "default_in", "default_out", "email", "fields", "filter"),
    *("force", "isolated", "kind", "limit", "name", "new", "note", "password", "range", "revision", "role", "rules"),
    "location",  # test_sold.py shows that an unknown one is answered like a hidden one
    *("sort", "ssh_keys", "user_data"),
}
GUEST_USERS = {"POST /v1/vms/{vm}/password", "POST /v1/vms/{vm}/ssh-keys"}  # their ``user`` is one in the guest
# They need a host, which these tests do not have, to answer for an own VM.
ASK_THE_HOST = {"GET /v1/vms/{vm}/console", "GET /v1/vms/{vm}/metrics"}
# The errors for the requests of ``CASES``. All others succeed.
REFUSED = {
    "POST /v1/auth/confirm": "code-wrong",
    "POST /v1/auth/link": "link-invalid",
    "POST /v1/auth/login": "sign-in-failed",
    "POST /v1/auth/passkeys": "body-invalid",
    "POST /v1/auth/passkeys/challenge": "passkey-address",
    "POST /v1/auth/passkeys/login": "body-invalid",
    "POST /v1/auth/reset": "provider-only",
    "POST /v1/auth/totp/confirm": "second-factor-missing",
    "POST /v1/auth/totp/disable": "second-factor-missing",
    "POST /v1/users/{user}/invitation": "invitation-own",
    "DELETE /v1/users/{user}": "last-owner",
    "POST /v1/vms/{vm}/grow-disk": "body-invalid",
    "DELETE /v1/vms/{vm}/vpcs/{vpc}": "body-invalid",
}
READS = sorted(route for route in CASES.keys() - ASK_THE_HOST if route.startswith("GET "))
CHANGES = sorted(route for route in CASES if not route.startswith("GET "))


@pytest.fixture
def hosting(new_hosting: Hosting) -> Hosting:
    new_hosting.add_forwards_and_keys()
    new_hosting.own["passkey"] = give_passkey(new_hosting.engine, new_hosting.acme, new_hosting.ada.user, "own")
    new_hosting.foreign["passkey"] = give_passkey(new_hosting.engine, new_hosting.beta, new_hosting.bob.user, "beta")
    return new_hosting


def references(route: str) -> list[str]:
    return [name for name, value in CASES[route].items() if str(value).startswith("$")]


def own_request(hosting: Hosting, route: str) -> dict[str, Any]:
    return CASES[route] | {name: hosting.own[CASES[route][name][1:]] for name in references(route)}


async def send(client: TenantClient, kind: type[TenantRequest], values: dict[str, Any]) -> Answer:
    action = kind.action
    path = action.path.format(**{name: quote(values[name], safe="") for name in action.path_fields})
    rest = {
        name: [value] if name == "saved_keys" else value
        for name, value in values.items()
        if name not in action.path_fields
    }
    if action.method == "GET":
        return await client.send("GET", f"{path}?{urlencode(rest)}")
    return await client.send(action.method, path, rest)


def unused_like(text: str) -> str:
    """Return a name, ID or address of the same form that no object has."""
    if re.fullmatch(r"[0-9a-f-]{36}", text):
        return text[:-12] + "f" * 12
    return text.replace("beta", "zeta").replace("198.18.2.", "198.18.9.").replace("tcp-109", "tcp-108")


def comparable(answer: Answer, value: str) -> tuple[int, list[str], str]:
    """Return the status, the names of the headers, and the body without what the request itself has caused."""
    body = answer.json and {name: item for name, item in answer.json.items() if name not in ("instance", "request_id")}
    return answer.status, sorted(answer.headers), str(body).replace(value, "VALUE")


def objects(hosting: Hosting) -> list[Any]:
    tables = ("vm", "vm_nic", "operation", "network", "snapshot", "vm_backup", "tenant_user", "tenant_token")
    return [hosting.engine.rows(f"SELECT * FROM {table}") for table in (*tables, "ssh_key", "port_forward_range")]


def test_every_route_has_a_case_with_all_fields_that_name_objects() -> None:
    assert sorted(CASES) == sorted(ROUTES)
    for route, kind in ROUTES.items():
        plain = PLAIN_FIELDS | ({"user"} if route in GUEST_USERS else set())
        assert set(kind.__struct_fields__) - plain - set(references(route)) == set(), route
        assert {name for name, _ in fields_with("ref", kind)} <= set(references(route)), route


async def test_the_socket_of_tenants_has_no_other_routes(hosting: Hosting) -> None:
    app = create_tenant_app(REGISTRY, hosting.portal.backend, hosting.portal.harness.context.log)
    served = {f"{route.method} {route.resource.canonical}" for route in app.router.routes()}
    assert served - CASES.keys() == {"GET /v1/openapi.json", "HEAD /v1/openapi.json"}


async def test_objects_of_another_customer_are_answered_like_those_that_do_not_exist(hosting: Hosting) -> None:
    before = objects(hosting)
    for route in sorted(CASES.keys() - {"POST /v1/auth/login"}):
        request = own_request(hosting, route)
        for name in references(route):
            for kind, foreign in hosting.foreign.items():
                case, unused = f"{route}: {name} = {kind}", unused_like(foreign)
                found, missing = [
                    comparable(await send(hosting.ada, ROUTES[route], request | {name: value}), value)
                    for value in (foreign, unused)
                ]
                assert foreign != unused, case
                assert found == missing, case
                assert found[0] in (401, 404, 422) or name == "search", case
                assert hosting.secrets_in(found[2]) == [], case
    assert objects(hosting) == before


async def test_sign_in_does_not_tell_whether_a_customer_exists(hosting: Hosting) -> None:
    route, visitor = "POST /v1/auth/login", hosting.portal.visitor()
    answers = [await send(visitor, ROUTES[route], CASES[route] | {"customer": name}) for name in ("beta", "zeta")]
    assert comparable(answers[0], "beta") == comparable(answers[1], "zeta")


async def test_reads_of_own_objects_name_no_node_and_no_other_customer(hosting: Hosting) -> None:
    """Lists are read with their filter, and without."""
    for route in READS:
        whole = {name: hosting.own[name] for name in ROUTES[route].action.path_fields}
        for request in (own_request(hosting, route), whole):
            answer = await send(hosting.ada, ROUTES[route], request)
            assert (answer.status, hosting.secrets_in(answer.text)) == (200, []), route
    assert (await hosting.get("/v1/users?filter=email~beta"))["items"] == []


@pytest.mark.parametrize("route", CHANGES)
async def test_change_of_own_objects_names_no_node_and_no_other_customer(route: str, hosting: Hosting) -> None:
    """It also shows that the requests above were refused for their foreign object, and not for another reason."""
    answer = await send(hosting.ada, ROUTES[route], own_request(hosting, route))
    assert (answer.code, hosting.secrets_in(answer.text)) == (REFUSED.get(route, ""), []), answer.text
    paths = ("/v1/operations", "/v1/events", "/v1/account-events")
    history = [(await hosting.ada.send("GET", path)).text for path in paths]
    assert hosting.secrets_in(str(history)) == []


async def test_cursor_of_another_customer_shows_only_own_rows(hosting: Hosting) -> None:
    hosting.back_up(hosting.add_vm("beta-second", "beta"))
    hosting.portal.tenant(hosting.beta, email="beta-second@example.org")
    for path in ("/v1/vms", "/v1/backups", "/v1/operations", "/v1/events", "/v1/users"):
        cursor = (await hosting.bob.send("GET", f"{path}?limit=1")).json["next"]
        assert cursor, path
        assert hosting.secrets_in(str((await hosting.get(f"{path}?cursor={cursor}"))["items"])) == [], path


async def test_names_of_another_customer_are_free_for_new_objects(hosting: Hosting) -> None:
    for route, name, kind in [
        ("POST /v1/vms", "name", "vm"),
        ("POST /v1/vms/{vm}/snapshots", "name", "snapshot"),
        ("POST /v1/ssh-keys", "name", "key"),
        ("POST /v1/users", "email", "user"),
        ("POST /v1/tokens", "name", "token"),
        *(("POST /v1/vpcs", "name", each) for each in ("vpc", "stored-vpc", "network")),
    ]:
        request = own_request(hosting, route) | {name: hosting.foreign[kind]}
        assert (await send(hosting.ada, ROUTES[route], request)).code == "", (route, kind)


async def test_idempotency_key_of_another_customer_does_not_repeat_its_answer(hosting: Hosting) -> None:
    request = ("POST", "/v1/vms/beta-vm/stop", {}, {"Idempotency-Key": "the-same-key"})
    assert [(await client.send(*request)).code for client in (hosting.bob, hosting.ada)] == ["", "vm-missing"]


async def test_console_of_another_customer_is_refused_in_the_handshake(hosting: Hosting) -> None:
    with pytest.raises(aiohttp.WSServerHandshakeError) as caught:
        await hosting.ada.connect(f"/v1/vms/{hosting.foreign['vm-id']}/console")
    assert caught.value.status == 404


async def test_readers_change_nothing(hosting: Hosting) -> None:
    reader = hosting.portal.tenant(hosting.acme, role="reader")
    for route, kind in ROUTES.items():
        if kind.acts() and ".self_service." in kind.__module__:
            assert (await send(reader, kind, own_request(hosting, route))).code == "tenant-role-low", route


def test_the_manual_has_every_route_about_vms() -> None:
    manual = (Path(__file__).parents[5] / "docs/automate/portal-api.md").read_text(encoding="utf-8")
    own = {
        route for route, kind in ROUTES.items() if re.search(r"\.(self_service|availability|mail)\.", kind.__module__)
    }
    assert set(re.findall(r"`([A-Z]+ /v1/[a-z{}/-]+)`", manual)) == own
