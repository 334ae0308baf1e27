"""The guard acts on a datagram only if it is exactly what the other host has signed."""

import tempfile
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from girginosvm.core.clock import SystemClock
from girginosvm.core.host.leases import LeaseSpec
from girginosvm.core.logger import Logger
from girginosvm.hypervisor.fake.leases import FakeFrameFilter
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.guard import Guard, LeaseMessage, sign

SPEC = LeaseSpec(vm="vm", role="grant", address="", peer_address="", secret="secret", taps=(), wait_ms=20_000)
REQUEST = sign(LeaseMessage("request", "vm", "ab" * 16, 20_000), SPEC.secret)
JSON_PARTS = (b"[", b"]", b"{", b",", b'"request"', b'"vm"', b'"\\ud800"', b'"\xff"', b"9" * 30, b"1e999", b"null")


@pytest.fixture(scope="module")
def is_granted():
    """A function that gives a datagram to a guard, and says whether that has recorded a grant."""
    with tempfile.TemporaryDirectory() as folder:
        files, clock = LeaseFiles(Path(folder, "leases")), SystemClock()
        guard = Guard(files, FakeFrameFilter(FakeHostState(Path(folder, "host.json")), clock), clock, Logger())
        guard._specs = {SPEC.vm: SPEC}

        def receive(data):
            files.remove(SPEC.vm)
            files.write_spec(SPEC)
            guard.datagram_received(data, ("127.0.0.1", 1))
            return files.observe(SPEC).granted_until_ms > 0

        yield receive


@settings(max_examples=200)
@given(start=st.integers(0, len(REQUEST)), length=st.integers(0, 8), inserted=st.binary(max_size=8))
@example(start=0, length=0, inserted=b"")
@example(start=len(REQUEST), length=0, inserted=b" " * 60_000)
def test_request_counts_only_unchanged(is_granted, start, length, inserted):
    data = REQUEST[:start] + inserted + REQUEST[start + length :]
    assert is_granted(data) == (data == REQUEST)


@given(body=st.binary(max_size=300) | st.lists(st.sampled_from(JSON_PARTS), max_size=12).map(b"".join))
@example(body=b"[" * 60_000)
@example(body=b'["request","vm","",1,' + b"[" * 60_000)
@example(body=b'["request","vm","\\ud800",1]')
@example(body=b'["request","vm","",' + b"9" * 200 + b"]")
def test_other_bytes_are_dropped(is_granted, body):
    assert not is_granted(body)
    assert not is_granted(REQUEST[:32] + body)
