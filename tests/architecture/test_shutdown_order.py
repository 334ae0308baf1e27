"""When a host shuts down, the servers on it that have the disks of guests work until the guests are off."""

import re
from pathlib import Path

import pytest

UNIT = Path(__file__).parents[2] / "packaging/rpm/girginosvm-guests.service"


@pytest.mark.parametrize("server", ["ceph.target", "nfs-server.service", "nfs-ganesha.service"])
def test_guests_stop_before_a_server_that_they_neither_start_nor_stop_with(server: str) -> None:
    assert re.findall(rf"(?m)^(\w+)=(?:.* )?{re.escape(server)}\b", UNIT.read_text()) == ["After"]
