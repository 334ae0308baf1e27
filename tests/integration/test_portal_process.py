"""The tenant portal as a process beside a node on a fake host."""

from __future__ import annotations

import base64
from collections.abc import Iterator

import pytest

from tests.support.portal import PortalNode, run_portal

LOGO = b"\x89PNG\r\n\x1a\n" + bytes(64)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PortalNode]:
    with run_portal(tmp_path_factory.mktemp("portal")) as started:
        yield started


def test_portal_passes_tenant_routes_and_has_no_others(node):
    assert node.send("GET", "/v1/auth/whoami").status == 401
    for path in ("/v1/nodes", "/v1/portal", "/metrics", "/pages/routes.js", "/shared_files.txt"):
        assert node.send("GET", path).status == 404, path


def test_changed_brand_is_served_without_a_restart(node):
    brand = {"name": "Örnek <Bulut>", "colour": "#07E", "support": "help@example.net"}
    node.call("PATCH", "/v1/portal", brand | {"logo": base64.b64encode(LOGO).decode()})
    node.wait_until(lambda: node.send("GET", "/v1/brand").json["name"] == brand["name"], "the new name")
    served = node.send("GET", "/v1/brand").json
    assert (served["colour"], served["support_url"]) == ("#0077ee", "mailto:help@example.net")
    logo = node.send("GET", served["logo_url"])
    assert (logo.body, logo.headers["Content-Type"]) == (LOGO, "image/png")
