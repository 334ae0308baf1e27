"""SELinux types of directories and sockets. Whether SELinux accepts them is not tested: no test machine has it."""

from __future__ import annotations

import os
import re
import socket
from pathlib import Path

import pytest

from girginosvm.hypervisor import selinux
from girginosvm.hypervisor.storage import pool_directory

POLICY_MODULE = Path(__file__).parents[3] / "packaging/rpm/girginosvm.cil"
CONTEXT = "system_u:object_r:default_t:s0"


@pytest.fixture
def attributes(monkeypatch: pytest.MonkeyPatch) -> dict[Path, bytes]:
    """The attributes of files on a host with SELinux."""
    attributes: dict[Path, bytes] = {}

    def read(path: Path, _: str) -> bytes:
        return attributes.get(path, f"{CONTEXT}\0".encode())

    monkeypatch.setattr(selinux, "is_enabled", lambda: True)
    monkeypatch.setattr(os, "getxattr", read)
    monkeypatch.setattr(os, "setxattr", lambda path, _, value: attributes.__setitem__(path, value))
    return attributes


def test_type_is_replaced_and_the_rest_of_the_context_stays() -> None:
    assert selinux.type_of(CONTEXT) == "default_t"
    assert selinux.with_type("staff_u:object_r:default_t:s0:c1,c2", "virt_image_t") == (
        "staff_u:object_r:virt_image_t:s0:c1,c2"
    )
    assert selinux.type_of("") == ""
    assert selinux.with_type("", "virt_image_t") == "system_u:object_r:virt_image_t:s0"


def test_new_pool_gets_its_type(attributes: dict[Path, bytes], tmp_path: Path) -> None:
    pool = tmp_path / "pool"
    pool_directory.ensure(pool)
    assert attributes == {pool: b"system_u:object_r:virt_image_t:s0\0"}


def test_existing_pool_keeps_its_type(attributes: dict[Path, bytes], tmp_path: Path) -> None:
    (tmp_path / ".girginosvm-pool").touch()
    pool_directory.ensure(tmp_path)
    assert attributes == {}


def test_pool_without_selinux_gets_no_attribute(
    attributes: dict[Path, bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(selinux, "is_enabled", lambda: False)
    pool_directory.ensure(tmp_path / "pool")
    assert attributes == {}


def test_only_types_that_do_not_work_are_reported(attributes: dict[Path, bytes]) -> None:
    attributes[Path("/nfs")] = b"system_u:object_r:nfs_t:s0\0"
    attributes[Path("/old")] = b""
    directories = [(Path(name), selinux.POOL_TYPE) for name in ("/nfs", "/old", "/srv/pool")]
    assert selinux.wrong_labels(directories) == (selinux.WrongLabel("/srv/pool", "default_t", "virt_image_t"),)


def test_only_the_socket_for_qemu_gets_its_type(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    setting, created = tmp_path / "sockcreate", []
    monkeypatch.setattr(selinux, "is_enabled", lambda: True)
    monkeypatch.setattr(selinux, "_NEW_SOCKETS", setting)
    monkeypatch.setattr(socket, "socket", lambda _: created.append(setting.read_bytes()))
    selinux.create_socket_for_qemu()
    assert created == [b"system_u:system_r:svirt_socket_t:s0"]
    assert setting.read_bytes() == b"\n"


def test_policy_module_has_the_same_types() -> None:
    rules = re.findall(
        r'^\(filecon "([^(]+)\(/\.\*\)\?" any \(system_u object_r (\w+)', POLICY_MODULE.read_text(), re.M
    )
    types = {f"/var/lib/girginosvm/{name}": type_ for name, type_ in selinux.DATA_TYPES.items()}
    types |= {
        f"{run}/girginosvm/{name}": type_
        for run in ("/run", "/var/run")
        for name, type_ in selinux.RUNTIME_TYPES.items()
    }
    assert dict(rules) == types | {"/var/lib/girginosvm/storage": selinux.POOL_TYPE}
