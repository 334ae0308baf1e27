"""A pool that is not mounted on a node, and the acceptance of its new disk."""

from __future__ import annotations

from typing import Any

from playwright.sync_api import expect

PROBLEM = (
    "/srv/fast is not mounted, or has been emptied; mount it, or, if the disk was replaced, run: "
    "girginosvm storage pool accept POOL --node NODE"
)


def unmount(daemon: Any) -> None:
    pool = daemon.fake.rows["pools"]["pool-1"]
    away = {"problem": PROBLEM, "problem_code": "pool-unavailable", "capacity_bytes": 0, "free_bytes": 0}
    daemon.put(
        "pools", "pool", pool | {"problem": f"n2: {PROBLEM}", "nodes": [pool["nodes"][0], pool["nodes"][1] | away]}
    )


def test_new_disk_is_accepted_for_the_node_that_lacks_the_pool(open_page: Any, daemon: Any) -> None:
    unmount(daemon)
    page = open_page("#/storage/pool-1")
    expect(page.locator("#detail")).to_contain_text("Deletions wait until it is back")
    expect(page.get_by_role("button", name="Accept the new disk on")).to_have_count(1)
    page.get_by_role("button", name="Accept the new disk on n2").click()
    page.locator("dialog input[type=text], dialog input:not([type])").first.fill("default")
    with page.expect_request("**/v1/pools/pool-1/accept") as request:
        page.locator("dialog").get_by_role("button", name="Accept new disk").click()
    assert (request.value.method, request.value.post_data_json) == ("POST", {"node": "n2"})
