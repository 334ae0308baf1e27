"""The tenant portal as a process beside a node on a fake host."""

from __future__ import annotations

import base64
from collections.abc import Iterator

import pytest

from tests.support.portal import PortalNode, promote_center, run_portal

LOGO = b"\x89PNG\r\n\x1a\n" + bytes(64)
PORTAL_FAILPOINTS = tuple(
    f"agent/portal.{file}:{side}" for file in ("certificate", "config") for side in ("before", "after")
)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PortalNode]:
    with run_portal(tmp_path_factory.mktemp("portal")) as started:
        yield started


def test_portal_passes_tenant_routes_and_has_no_others(node):
    assert node.send("GET", "/v1/auth/whoami").status == 401
    for path in ("/v1/nodes", "/v1/portal", "/metrics", "/pages/routes.js", "/shared_files.txt"):
        assert node.send("GET", path).status == 404, path


def test_doctor_lists_the_port_of_the_portal(node):
    (check,) = (check for check in node.call("GET", "/v1/doctor")["checks"] if check["name"] == "ports")
    assert check["state"] == "ok"
    assert f"{node.portal_port} (tenant portal)" in str(check)


def test_changed_brand_is_served_without_a_restart(node):
    brand = {"name": "Örnek <Bulut>", "colour": "#07E", "support": "help@example.net"}
    node.call("PATCH", "/v1/portal", brand | {"logo": base64.b64encode(LOGO).decode()})
    node.wait_until(lambda: node.send("GET", "/v1/brand").json["name"] == brand["name"], "the new name")
    served = node.send("GET", "/v1/brand").json
    assert (served["colour"], served["support_url"]) == ("#0077ee", "mailto:help@example.net")
    logo = node.send("GET", served["logo_url"])
    assert (logo.body, logo.headers["Content-Type"]) == (LOGO, "image/png")


@pytest.mark.parametrize("point", PORTAL_FAILPOINTS)
def test_portal_serves_after_a_kill_while_its_files_are_written(tmp_path, point):
    with PortalNode(tmp_path, GIRGINOSVM_POINTS_FUSE=str(tmp_path / "fuse")) as node:
        promote_center(node.ready())
        (node.root / "fuse").write_text(point)
        node.call("POST", "/v1/portal/enable", {"public_url": node.url})
        node.wait_until(lambda: node.killed, f"a kill at {point}")
        node.start_process()
        assert node.send("GET", "/v1/auth/whoami").status == 401
