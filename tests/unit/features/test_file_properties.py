"""Any rule file or network file gives a result or a refusal, never another exception, and needs little memory."""

import ipaddress
import json
import tracemalloc

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.rule_fields import RULE_KEYS
from girginosvm.features.network.firewall.rule_file import parse_rule_file
from girginosvm.features.network.firewall.rules import FirewallRule, normalize
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.network_file import parse_networks

RULE = {"protocol": "tcp", "ports": "22,80-90", "source": ["10.0.0.1-10.0.0.9", "group:a"], "comment": "ssh"}
NETWORK = {"name": "a", "bridge": "br0", "cidr": "10.0.0.0/24", "gateway": "10.0.0.1", "dns": ["10.0.0.2"]}
KEYS = (*RULE_KEYS, *AddNetwork.__struct_fields__, "rules", "groups", "policy", "revision", "id", "range", "start")
WORDS = (
    "",
    " ",
    "out",
    "any",
    "routed",
    "nat",
    "0",
    "-1",
    "9" * 5000,
    "::/0",
    "::1-::9",
    "10.0.0.9/32",
    "\ud800",
    "\0",
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=8) | st.sampled_from(WORDS),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(KEYS), inner, max_size=3),
    max_leaves=4,
)
PIECES = st.sampled_from([*"{}[]:,-\n\t\"'#&*!|>?%\\\0\ud800", "", "null", "\n---\n", "\\ud800", "!!binary ", "<<: "])


def read_rules(text):
    policy = parse_rule_file(text)
    return msgspec.structs.replace(policy, rules=normalize(policy.rules))


def read_networks(text):
    return parse_networks(text, set(), {})


READERS = pytest.mark.parametrize(
    ("read", "entry"), [(read_rules, RULE), (read_networks, NETWORK)], ids=["rules", "nets"]
)


def check(read, text):
    """A result can be read again from the log, and is a file for the same result. A refusal is short."""
    try:
        result = read(text)
    except Invalid as refusal:
        result = refusal
    if isinstance(result, Invalid):
        assert len(result.detail.encode()) < 700
        return
    result_type = list[AddNetwork] if isinstance(result, list) else type(result)
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(result), type=result_type) == result
    if read is read_rules:
        assert read(msgspec.json.encode(result).decode()) == result


@READERS
@settings(max_examples=100)
@given(changes=st.dictionaries(st.sampled_from(KEYS), VALUES, max_size=2))
def test_any_value_at_any_key(read, entry, changes):
    """Fails if a file with arbitrary values raises anything but a short `Invalid`, or gives a result that changes when
    it is encoded and read again."""
    for document in ([entry | changes], changes):
        check(read, json.dumps(document))


@READERS
@settings(max_examples=100)
@given(edits=st.lists(st.tuples(st.integers(0, 120), st.integers(0, 9), PIECES), max_size=3), is_json=st.booleans())
def test_damaged_text(read, entry, edits, is_json):
    """Fails if a file with random edits raises anything but a short `Invalid`, or gives a result that changes when it
    is encoded and read again."""
    text = json.dumps([entry]) if is_json else "-\n" + "".join(f"  {key}: {value}\n" for key, value in entry.items())
    for position, length, piece in edits:
        text = text[:position] + piece + text[position + length :]
    check(read, text)


@settings(max_examples=50)
@given(first=st.integers(0, 2**32 - 1), last=st.integers(0, 2**32 - 1))
def test_range_becomes_networks_without_gap_or_excess(first, last):
    first, last = map(ipaddress.IPv4Address, sorted((first, last)))
    networks = [ipaddress.ip_network(text) for text in normalize([FirewallRule(source=f"{first}-{last}")])[0].remote]
    assert (networks[0][0], networks[-1][-1]) == (first, last)
    assert sum(network.num_addresses for network in networks) == int(last) - int(first) + 1


@pytest.mark.parametrize(
    ("start", "unit", "end"),
    [
        ("", "[", ""),
        ("", "- ", ""),
        ("[", "{},", "{}]"),
        ("[", "a,", "]"),
        ("- source: ", "::1-f::e ", ""),
        ("a: &a b\n", "- *a\n", ""),
    ],
)
def test_largest_file_is_refused_in_bounded_memory(start, unit, end):
    text = start + unit * (512 * 1024 // len(unit)) + end
    tracemalloc.start()
    try:
        with pytest.raises(Invalid):
            read_rules(text)
        assert tracemalloc.get_traced_memory()[1] < 24 * 2**20
    finally:
        tracemalloc.stop()
