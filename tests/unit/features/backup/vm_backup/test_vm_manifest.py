"""``vm.json`` stays readable for later releases, and is refused if it is damaged, too new, or of another backup."""

import json

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.backup.vm_backup.manifest import check_manifest, decode_manifest, encode_manifest

BACKUP, VM = "11111111-2222-4333-8444-555555555555", "66666666-2222-4333-8444-555555555555"
# As release 0.3.0 writes it. Never change it.
SPEC = {
    "id": VM,
    "name": "web",
    "project": "default",
    "vcpu": 2,
    "memory_bytes": 2**30,
    "firmware": "bios",
    "disks": [{"number": 0, "size_bytes": 2**33, "pool": "default"}],
}
FILE = {
    "format": 1,
    "backup": BACKUP,
    "cluster": "c",
    "release": "0.3.0",
    "taken_at_ms": 1000,
    "consistency": "frozen",
    "vm": SPEC,
    "user_data": "",
}


def encoded(**changes: object) -> bytes:
    return json.dumps(FILE | changes).encode()


def test_first_format_is_read_also_with_fields_of_a_later_release() -> None:
    manifest = check_manifest(encoded(later=1, vm=SPEC | {"gpu": True}), backup=BACKUP, vm=VM, taken_at_ms=1000)
    assert json.loads(encode_manifest(manifest)) == FILE


@pytest.mark.parametrize(
    "content",
    [b"", b"\xff", encoded()[:-9], encoded(format=2)]
    + [encoded(vm=SPEC | wrong) for wrong in ({"id": "web"}, {"name": "Web 1"}, {"vcpu": 0}, {"disks": []})],
    ids=range(8),
)
def test_unusable_file_is_refused(content: bytes) -> None:
    with pytest.raises(Invalid) as caught:
        decode_manifest(content)
    assert caught.value.code == "backup-unusable"


@pytest.mark.parametrize("changes", [{"backup": VM}, {"taken_at_ms": 999}, {"vm": SPEC | {"id": BACKUP}}])
def test_file_of_another_backup_is_refused(changes: dict[str, object]) -> None:
    with pytest.raises(Invalid, match="another backup"):
        check_manifest(encoded(**changes), backup=BACKUP, vm=VM, taken_at_ms=1000)
