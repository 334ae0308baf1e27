"""A node joins while the cluster replaces its CA."""

import pytest

from tests.support.node_cluster import StartNode, create_join_token, join, membership, request_join


@pytest.mark.soak
def test_join_works_between_the_new_ca_and_the_new_certificate(start_node: StartNode) -> None:
    """A node stores the new CA first, and its own certificate a moment later. Here it cannot write that one."""
    first, second, third = (start_node(name) for name in ("n1", "n2", "n3"))
    join(second.ready(), first.ready(), "n2")
    pki = first.root / "var/lib/girginosvm/pki"
    old_key = (pki / "ca.key").read_text()
    (pki / "server.pem.new").mkdir()
    (removed,) = [member["id"] for member in membership(first)["members"] if member["name"] == "n2"]
    first.call("DELETE", f"/v1/membership/members/{removed}", {})
    first.wait_until(lambda: (pki / "ca.key").read_text() != old_key and "reconcile.failed" in first.log_tail(), "CA 2")

    status, answer = request_join(third.ready(), first, create_join_token(first), rehearse=True)
    assert status == 200, answer

    (pki / "server.pem.new").rmdir()
    join(third, first, "n3")
