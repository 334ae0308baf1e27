"""Mounts whose locks or writes cannot be trusted are refused."""

import socket
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import NfsSettings
from girginosvm.hypervisor.shared_storage.nfs import mount_table
from girginosvm.hypervisor.shared_storage.nfs.mount_table import source_of
from girginosvm.hypervisor.shared_storage.nfs.mounting import require_present_address, require_safe


@pytest.mark.parametrize("option", ["vers=3", "vers=4.0", "soft", "softerr", "nolock", "local_lock=posix"])
def test_unsafe_option_is_named(option: str) -> None:
    with pytest.raises(HostError, match=f"mounted with {option}, which"):
        require_safe("nas:/vms", {"rw", "proto=tcp", option})


@pytest.mark.parametrize("server", ["2001:db8::1", "[2001:db8::1]"])
def test_ipv6_server_is_in_brackets(server: str) -> None:
    assert source_of(NfsSettings(server=server, export="/vms")) == "[2001:db8::1]:/vms"


async def test_mount_at_a_former_address_of_its_server_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    addresses, settings = ["192.0.2.2", "192.0.2.1"], NfsSettings(server="nas", export="/vms")
    monkeypatch.setattr(mount_table, "options_of", lambda point: frozenset({"clientaddr=192.0.2.9", "addr=192.0.2.1"}))
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, port: [(0, 0, 0, "", (each, port)) for each in addresses])
    await require_present_address(settings, Path("/point"))
    addresses.pop()
    with pytest.raises(HostError, match=r"not answer at 192\.0\.2\.1, .* now leads to 192\.0\.2\.2; .* reboot"):
        await require_present_address(settings, Path("/point"))
