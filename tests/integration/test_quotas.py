"""Quotas on a real node, with requests that arrive at the same time."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

from tests.support.node_processes import Node, create_qcow2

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
        assert (lines["vcpu"]["used"], lines["vcpu"]["free"], lines["vms"]["limit"]) == (2, 0, None)
        usage = node.call("GET", "/v1/usage?customer=acme&from=2020-01-01")["items"]
        assert [row["customer"] for row in usage] == ["acme", "acme"]
