"""Seeds read back as a guest would read them."""

from __future__ import annotations

from email import message_from_bytes
from pathlib import Path

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.core.host.host_types import SeedSpec
from girginosvm.hypervisor.cloud_init_iso import CloudInitIso, read_iso


def spec(path: Path, keys: tuple[str, ...] = (), user_data: str = "") -> SeedSpec:
    return SeedSpec(
        machine="m-1",
        hostname="web01",
        path=str(path),
        ssh_keys=keys,
        user_data=user_data,
        network_config='{"version": 2}',
    )


async def test_seed_has_identity_network_and_mode(tmp_path: Path) -> None:
    path = tmp_path / "s.iso"
    await CloudInitIso().ensure(spec(path))
    found = read_iso(path)
    assert found["meta-data"] == b"instance-id: m-1\nlocal-hostname: web01\n"
    assert found["network-config"] == b'{"version": 2}'
    assert path.stat().st_mode & 0o777 == 0o640
    assert b"cidata" in path.read_bytes()[32768:34816]


async def test_script_with_ssh_keys_becomes_mime_part(tmp_path: Path) -> None:
    script, path = "#!/bin/sh\necho iyi günler\n", tmp_path / "s.iso"
    await CloudInitIso().ensure(spec(path, user_data=script))
    assert read_iso(path)["user-data"].decode() == script
    await CloudInitIso().ensure(spec(path, ("ssh-ed25519 AAAA",), script))
    parts = message_from_bytes(read_iso(path)["user-data"]).get_payload()
    kinds = [(part.get_content_type(), part.get_payload(decode=True).decode()) for part in parts]
    assert [kind for kind, _ in kinds] == ["text/x-shellscript", "text/cloud-config"]
    assert kinds[0][1] == script
    assert "ssh-ed25519 AAAA" in kinds[1][1]
    assert parts[1]["Merge-Type"] == "dict(no_replace,recurse_list)+list(append)+str()"  # the operator's words stand


async def test_unchanged_seed_is_not_rewritten(tmp_path: Path) -> None:
    path = tmp_path / "s.iso"
    await CloudInitIso().ensure(spec(path))
    before = path.stat()
    await CloudInitIso().ensure(spec(path))
    assert (path.stat().st_ino, path.stat().st_mtime_ns) == (before.st_ino, before.st_mtime_ns)
    await CloudInitIso().ensure(spec(path, ("ssh-ed25519 AAAA",)))
    assert path.stat().st_ino != before.st_ino


async def test_unknown_user_data_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Invalid):
        await CloudInitIso().ensure(spec(tmp_path / "s.iso", user_data="hello"))


async def test_removing_seed_deletes_partial_file(tmp_path: Path) -> None:
    (tmp_path / ".s.iso.part").write_bytes(b"secrets")
    await CloudInitIso().remove(str(tmp_path / "s.iso"))
    assert not list(tmp_path.iterdir())
