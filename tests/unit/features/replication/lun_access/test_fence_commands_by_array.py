"""The commands that a fence sends. ``e2e/test_lun_failover.py`` has the real array that can hang in an abort."""

from types import SimpleNamespace

import pytest

from girginosvm.core.storage.lun import LunReservation
from girginosvm.features.replication.lun_access.fencing import fence_keys

OWN, OTHER = "0x000000000000000a", "0x000000000000000b"
LINUX, ANOTHER = "36001405" + "a" * 25, "3600a098" + "a" * 25


class SentCommands(list):
    async def preempt(self, wwid, own_key, key, *, aborts):
        self.append("preempt and abort" if aborts else "preempt")
        return True

    async def reset(self, wwid):
        self.append("reset")

    async def read_reservation(self, wwid):
        return LunReservation(type=7, keys=(OWN,))


@pytest.mark.parametrize(
    ("wwid", "trust_abort", "expected"),
    [
        (LINUX, False, ["preempt", "reset"]),
        (ANOTHER, False, ["preempt and abort", "reset"]),
        (LINUX, True, ["preempt and abort"]),
        (ANOTHER, True, ["preempt and abort"]),
    ],
)
async def test_only_linux_target_gets_no_abort_and_only_before_a_reset(wwid, trust_abort, expected):
    sent = SentCommands()
    access = SimpleNamespace(wwid=wwid, luns=sent, note_progress=lambda: None)
    await fence_keys(access, OWN, [OTHER], trust_abort=trust_abort)
    assert sent == expected
