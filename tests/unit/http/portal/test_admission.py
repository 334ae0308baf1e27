"""The limits of the portal, and the address that they count by."""

import asyncio
import contextlib
from unittest.mock import Mock

import pytest
from aiohttp.test_utils import make_mocked_request

from girginosvm.core.errors import Unavailable
from girginosvm.http.portal import admission
from girginosvm.http.portal.admission import Admission, Budget, Rate
from girginosvm.http.portal.clients import TrustedProxies


def refusal_of(limits: Admission, address: str, credentials: str = "", *, is_read: bool = True) -> str:
    try:
        with limits.admit(address, credentials, is_read=is_read):
            return ""
    except Unavailable as refused:
        return refused.code


def test_budget_allows_a_burst_and_then_the_rate():
    now = [0.0]
    budget = Budget(Rate(2, 3), Rate(100, 100), lambda: now[0])
    for allowed in (3, 2):
        for _ in range(allowed):
            budget.spend("a")
        with pytest.raises(Unavailable, match="too many requests"):
            budget.spend("a")
        budget.spend("b")
        now[0] += 1


@pytest.mark.parametrize(("is_read", "addresses"), [(False, 5), (False, 200), (True, 5)])
def test_addresses_that_ask_all_the_time_keep_nobody_from_signing_in(is_read, addresses):
    now, refusals = [0.0], []
    limits = Admission(lambda: now[0])
    for second in range(40):
        for number in [*range(addresses)] * (12 if is_read else 1):
            refusals.append(refusal_of(limits, f"192.0.2.{number}", is_read=is_read))
        if second % 10 == 9:  # a customer sends the password, and then the code
            assert [refusal_of(limits, f"2001:db8:{second}::/64", is_read=is_read) for _ in range(2)] == ["", ""]
        now[0] += 1
    total = (admission.VISITOR_READS if is_read else admission.VISITOR_WRITES)[1]
    assert total.per_s * now[0] / 2 < refusals.count("") <= total.per_s * now[0] + total.burst


def test_earlier_requests_are_forgotten():
    now = [0.0]
    budget = Budget(Rate(1, 10), Rate(1, 10), lambda: now[0])
    for _ in range(5):
        budget.spend("a")
    with pytest.raises(Unavailable, match="busy"):
        budget.spend("a")
    now[0] += 3600
    for client in [*"bcdefghi", "a"]:
        budget.spend(client)


def test_visitors_who_keep_requests_open_leave_room_for_others():
    now = [0.0]
    limits = Admission(lambda: now[0])
    with contextlib.ExitStack() as requests:
        for number in [*range(12)] * admission.MAX_OPEN_PER_CLIENT:
            now[0] += 0.025
            with contextlib.suppress(Unavailable):
                requests.enter_context(limits.admit(f"192.0.2.{number}", "", is_read=True))
        assert refusal_of(limits, "198.51.100.7", is_read=False) == ""


def test_visitors_cannot_use_up_the_share_of_customers():
    limits = Admission(lambda: 0.0)
    limits.remember("session", "acme")
    refusals = [refusal_of(limits, f"192.0.2.{number}", f"unknown{number}") for number in range(200)]
    assert (refusals.count(""), refusals[-1]) == (admission.VISITOR_READS[1].burst, "portal-busy")
    assert refusal_of(limits, "192.0.2.1", "session") == ""
    limits.remember("session", "")  # it has ended
    assert refusal_of(limits, "192.0.2.1", "session") == "portal-busy"


def test_sessions_of_a_customer_share_its_open_requests():
    limits = Admission(lambda: 0.0)
    for session, customer in (("first", "acme"), ("second", "acme"), ("third", "shop")):
        limits.remember(session, customer)
    with contextlib.ExitStack() as requests:
        for _ in range(admission.MAX_OPEN_PER_CLIENT):
            requests.enter_context(limits.admit("192.0.2.1", "first", is_read=True))
        assert [refusal_of(limits, "192.0.2.2", session) for session in ("second", "third")] == ["too-many", ""]
    assert refusal_of(limits, "192.0.2.2", "second") == ""


async def test_requests_take_turns_and_one_that_waits_gives_its_turn_up():
    limits, entered, all_entered = Admission(), [], asyncio.Barrier(admission.MAX_AT_AGENT + 1)

    async def request() -> None:
        async with limits.turn():
            entered.append(True)
            await all_entered.wait()

    requests = [asyncio.create_task(request()) for _ in range(all_entered.parties)]
    await asyncio.sleep(0)
    assert len(entered) == admission.MAX_AT_AGENT
    await asyncio.gather(*requests)


@pytest.mark.parametrize(
    ("peer", "forwarded_for", "client"),
    [
        ("198.51.100.7", "203.0.113.1", "198.51.100.7"),
        ("192.0.2.10", "203.0.113.1, 198.51.100.7", "198.51.100.7"),
        ("192.0.2.10", "198.51.100.7:4711, 192.0.2.11", "198.51.100.7"),
        ("::ffff:192.0.2.10", "[2001:db8::7]:4711", "2001:db8::7"),
        ("192.0.2.10", "unknown", "192.0.2.10"),
    ],
)
def test_only_trusted_proxies_name_the_client(peer, forwarded_for, client):
    transport = Mock(get_extra_info={"peername": (peer, 4711)}.get)
    request = make_mocked_request("GET", "/", {"X-Forwarded-For": forwarded_for}, transport=transport)
    assert TrustedProxies(["192.0.2.0/24"]).client_address(request) == client
