"""A node returns after all members that it knows were replaced."""

from __future__ import annotations

from tests.support.node_cluster import StartNode, create_join_token, is_member, join, request_join


def test_node_without_known_members_can_join_again(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    join(second, first, "n2")
    first.wait_for("/v1/membership", lambda answer: answer["voters"] == 2)  # one voter then shows the end of the drain
    first.call("POST", "/v1/membership/drain", {"node": "n2"})
    for node in (first, second):
        node.wait_for("/v1/membership", lambda answer: answer["voters"] == 1 and len(answer["members"]) == 2)
    second.stop()
    third = start_node("n3").ready()
    join(third, first, "n3")
    first.wait_for("/v1/membership", lambda answer: answer["voters"] == 2)
    first.call("POST", "/v1/membership/leave", {"confirm": True})
    third.wait_for("/v1/membership", lambda answer: answer["voters"] == 1 and answer["leader"] == "n3")
    first.stop()
    second = start_node("n2", again=True)
    quorum = second.wait_for("/v1/quorum", lambda answer: answer["code"] == "quorum.cut-off")
    assert "it has to join the cluster again" in quorum["says"]
    (second_id,) = [member["id"] for member in third.call("GET", "/v1/membership")["members"] if member["name"] == "n2"]
    third.call("DELETE", f"/v1/membership/members/{second_id}", {"lost": True})
    # The removal replaces the CA, and a token names the CA that was used when it was made.
    third.wait_until(lambda: request_join(second, third, create_join_token(third))[0] == 202, "the join")
    third.wait_until(lambda: is_member(third, "n2"), "n2 to join")
    assert is_member(third, "n2")
