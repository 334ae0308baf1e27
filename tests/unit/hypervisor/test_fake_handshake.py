"""The fake DRBD refuses what DRBD 8.4 or 9 refuses, and overwrites what one of them overwrites."""

import pytest

from girginosvm.hypervisor.fake.replica_link import MISSING, UP_TO_DATE, FakeCopy, FakeResource


def copy(history, **fields):
    """A copy whose content is the last letter of its history."""
    defaults = {"disk": UP_TO_DATE, "up": True, "link": "secret", "endpoints": "port", "content": history[-1]}
    return FakeCopy(history=list(history), **defaults | fields)


def meet(one, other, **options):
    resource = FakeResource(copies={"n1": one, "n2": other}, **options)
    resource.settle()
    return resource


@pytest.mark.parametrize(
    ("one", "other", "content"),
    [
        (copy("a"), copy("ab"), "b"),
        (copy("a"), copy("ab", discards=True), "a"),
        (copy("ab"), copy("ac", discards=True), "b"),
        (FakeCopy(up=True, link="secret"), copy("ab", discards=True), "b"),
        (copy("a", has_crashed=True), copy("a", content="old", has_lost_cache=True), "a"),
        (copy("a", has_crashed=True, discards=True), copy("a", content="old", has_lost_cache=True), "old"),
        (copy("a", content="unconfirmed", has_crashed=True), copy("a", has_met_peer=True), "a"),
    ],
    ids=["behind", "reversed", "split", "new copy", "both crashed", "both crashed, reversed", "one crashed"],
)
def test_copies_connect_and_get_the_same_content(one, other, content):
    assert meet(one, other).connected
    assert (one.content, other.content, one.discards, other.discards) == (content, content, False, False)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (copy("ab"), copy("ac")),
        (copy("a"), copy("x", discards=True)),
        (copy("ab", discards=True), copy("ac", discards=True)),
        (copy("a", primary=True), copy("ab")),
        (copy("a", primary=True), copy("a", primary=True)),
        (copy("a", two_primaries=True), copy("a")),
        (copy("a", link="other secret"), copy("a")),
        (copy("a", primary=True, disk=MISSING, exposed="a"), copy("ab")),
    ],
    ids=["split", "unrelated", "both discard", "primary behind", "two primaries", "options", "secret", "no disk"],
)
def test_copies_stay_apart_and_unchanged(one, other):
    before = one.content, other.content
    assert not meet(one, other).connected
    assert (one.connects, (one.content, other.content)) == (False, before)


def test_hosts_can_keep_trying_after_a_refusal():
    one, other = copy("a", primary=True), copy("ab")
    assert not meet(one, other, retries_conflicts=True).connected
    assert (one.connects, other.connects) == (True, True)
    meet(one, other, keep_trying=["n2"])
    assert (one.connects, other.connects) == (False, True)


def test_discard_outlasts_a_connection_to_a_host_without_a_disk():
    other = copy("a", discards=True)
    assert meet(copy("a", primary=True, disk=MISSING, exposed="a"), other).connected
    assert other.discards


def test_forgotten_copy_returns_as_a_split_brain():
    resource = meet(copy("abc"), copy("ab"), cut=True)
    resource.forget_peer("n1", "n2")
    resource.cut = False
    resource.settle()
    assert not resource.connected
