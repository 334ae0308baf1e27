"""A pool that is not mounted on a node, and the acceptance of its new disk."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import expect

from tests.support.node_records import add_pool
from tests.support.sample_cluster import node_id
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web

PROBLEM = (
    "/srv/fast is not mounted, or has been emptied; mount it, or, if the disk was replaced, run: "
    "girginosvm storage pool accept POOL --node NODE"
)


def test_new_disk_is_accepted_for_the_node_that_lacks_the_pool(open_page: Any, daemon: Any, sent: SentRequests) -> None:
    pool = daemon.id_of("pool")
    add_pool(daemon.engine, node_id("n2"), free_gb=0, problem=PROBLEM, problem_code="pool-unavailable")
    page = open_page(f"#/storage/{pool}")
    expect(page.locator("#detail")).to_contain_text("Deletions wait until the pool is back")
    expect(page.get_by_role("button", name="Accept new disk on")).to_have_count(1)
    page.get_by_role("button", name="Accept new disk on n2").click()
    page.locator("dialog input[type=text], dialog input:not([type])").first.fill("default")
    page.locator("dialog").get_by_role("button", name="Accept new disk").click()
    expect(page.locator("dialog")).to_have_count(0)
    assert sent.last() == ("POST", f"/v1/pools/{pool}/accept", {"node": "n2"})
