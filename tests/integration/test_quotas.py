"""Quotas on a real node: with requests that arrive at the same time, and for the projects of release 0.2.0."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.parsing.units import GIB
from tests.integration.test_center_certificate import run_cli
from tests.support.crash_cases import run_operation
from tests.support.node_processes import Node, create_qcow2
from tests.support.old_release import RELEASES, unpack_old_release

REQUESTS = 200


def test_of_200_parallel_requests_at_the_limit_minus_one_exactly_one_succeeds(tmp_path):
    with Node(tmp_path) as node:
        node.ready().upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
        node.wait_for("/v1/pools", lambda reply: reply["items"][0]["nodes"])
        node.call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example"})
        node.call("PATCH", "/v1/customers/acme/quota", {"vcpu": 2})
        vm = {"image": "tiny", "project": "acme", "vcpu": 1, "memory_mb": 64, "disk_gb": 1}
        assert "vm" in node.call("POST", "/v1/vms", vm | {"name": "first"})
        all_ready = Barrier(REQUESTS)

        def create(number):
            all_ready.wait()
            return node.call("POST", "/v1/vms", vm | {"name": f"vm{number}"}, key=f"create-{number}")

        with ThreadPoolExecutor(REQUESTS) as threads:
            answers = list(threads.map(create, range(REQUESTS)))
        assert Counter((answer.get("family"), answer.get("code")) for answer in answers) == {
            (None, None): 1,
            ("OverQuota", "quota-exceeded"): REQUESTS - 1,
        }
        assert len(node.call("GET", "/v1/vms")["items"]) == 2
        lines = {line["resource"]: line for line in node.call("GET", "/v1/customers/acme/quota")["items"]}
        assert (lines["vcpu"]["used"], lines["vcpu"]["free"], lines["vms"]["limit"]) == (2, 0, 25)
        usage = node.call("GET", "/v1/usage?customer=acme&from=2020-01-01")["items"]
        assert [row["customer"] for row in usage] == ["acme", "acme"]


def test_free_text_project_of_0_2_0_becomes_one_that_a_customer_can_get(tmp_path):
    root, project = tmp_path / "node", "Müşteri 1"
    root.mkdir()
    vm = {"image": "tiny", "vcpu": 2, "memory_mb": 64, "disk_gb": 1}
    with Node(root, prefix=unpack_old_release(RELEASES["0.2.0"], tmp_path / "old")) as old:
        old.ready().upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
        assert old.call("GET", "/v1/membership")["level"] == 2
        for name, text in (("web", project), ("db", project), ("shop", "acme"), ("dns", "default")):
            run_operation(old, "POST", "/v1/vms", vm | {"name": name, "project": text})
    with Node(root) as node:
        node.wait_for("/v1/membership", lambda answer: answer.get("level") == HIGHEST_SUPPORTED)
        projects = {row["name"]: (row["customer"], row["vms"]) for row in node.call("GET", "/v1/projects")["items"]}
        assert projects == {project: ("", 2), "acme": ("", 1), "default": ("", 1)}
        same_name = node.call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example"})
        assert same_name["code"] == "project-exists"
        for arguments in (
            ("customer", "create", "--name", "first", "--email", "ops@first.example"),
            ("project", "set", project, "--customer", "first"),
            ("quota", "set", "--customer", "first", "--vcpu", "4", "--memory", "256GiB", "--disk", "4TiB"),
        ):
            assert (result := run_cli(node, *arguments)).returncode == 0, result.stderr
        assert {row["name"] for row in node.call("GET", "/v1/vms?customer=first")["items"]} == {"web", "db"}
        limits = {row["resource"]: (row["used"], row["limit"]) for row in node.call("GET", "/v1/quotas")["items"]}
        assert limits == {"vcpu": (4, 4), "memory": (GIB // 8, 256 * GIB), "disk": (2 * GIB, 4096 * GIB)}
        assert node.call("POST", "/v1/vms", vm | {"name": "third", "project": project})["code"] == "quota-exceeded"
