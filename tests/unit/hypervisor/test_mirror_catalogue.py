"""Whose list of images is believed, and why one is not."""

from __future__ import annotations

import base64
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from girginosvm.core.errors import HostError, Invalid, SafetyCheckFailed
from girginosvm.hypervisor.storage.mirror_catalogue import find_image, list_images

DEBIAN = {"name": "debian", "file": "debian.qcow2", "sha256": "0" * 64, "size": 9}
INDEX = msgspec.json.encode({"images": [DEBIAN]})


def published(folder: Path, key: Ed25519PrivateKey, signed: bytes = INDEX) -> str:
    """A mirror in ``folder``; answers where the key's public half is."""
    (folder / "index.json").write_bytes(INDEX)
    (folder / "index.json.sig").write_bytes(base64.b64encode(key.sign(signed)))
    public = folder / "trust.pub"
    public.write_bytes(base64.b64encode(key.public_key().public_bytes_raw()))
    return str(public)


async def test_signed_catalogue_is_accepted(tmp_path: Path) -> None:
    trust = published(tmp_path, Ed25519PrivateKey.generate())
    found = await find_image(str(tmp_path), "debian", trust_key=trust, insecure=False)
    assert (found.source, found.signed) == (str(tmp_path / "debian.qcow2"), True)


async def test_trust_key_may_be_in_der(tmp_path: Path) -> None:
    key = Ed25519PrivateKey.generate()
    trust = published(tmp_path, key)
    Path(trust).write_bytes(key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    assert (await find_image(str(tmp_path), "debian", trust_key=trust, insecure=False)).signed


async def test_null_means_that_an_image_has_no_such_value(tmp_path: Path) -> None:
    nulls = dict.fromkeys(("virtual_size", "version", "format", "min_disk_gb", "firmware"))
    (tmp_path / "index.json").write_bytes(msgspec.json.encode({"images": [DEBIAN | nulls, DEBIAN]}))
    with_nulls, without = await list_images(str(tmp_path))
    assert with_nulls == without


async def test_all_images_are_listed(tmp_path: Path) -> None:
    published(tmp_path, Ed25519PrivateKey.generate())
    assert [image.name for image in await list_images(str(tmp_path))] == ["debian"]


@pytest.mark.parametrize(
    ("harm", "why"),
    [
        ("no key", "no key for checking"),
        ("other bytes", "the catalogue of .* was not signed with the key"),
        ("no signature", "the catalogue has no signature: .*index.json.sig: No such file"),
    ],
)
async def test_unsigned_catalogue_is_refused_unless_insecure(tmp_path: Path, harm: str, why: str) -> None:
    trust = published(tmp_path, Ed25519PrivateKey.generate(), INDEX + b" " if harm == "other bytes" else INDEX)
    if harm == "no signature":
        (tmp_path / "index.json.sig").unlink()
    trust = "" if harm == "no key" else trust
    with pytest.raises(SafetyCheckFailed, match=why) as refused:
        await find_image(str(tmp_path), "debian", trust_key=trust, insecure=False)
    assert refused.value.code == "image-unsigned"
    found = await find_image(str(tmp_path), "debian", trust_key=trust, insecure=True)
    assert not found.signed


async def test_unreadable_trust_key_is_an_error_even_if_insecure(tmp_path: Path) -> None:
    published(tmp_path, Ed25519PrivateKey.generate())
    with pytest.raises(HostError) as fault:
        await find_image(str(tmp_path), "debian", trust_key=str(tmp_path / "gone.pub"), insecure=True)
    assert fault.value.code == "trust-key-unreadable"


@pytest.mark.parametrize(
    "index",
    [b"\xef\xbb\xbf" + INDEX, INDEX.decode().encode("utf-16"), INDEX.replace(b"\n", b"\r\n")],
    ids=["byte-order mark", "UTF-16", "CRLF"],
)
async def test_catalogue_accepts_bom_and_utf16(tmp_path: Path, index: bytes) -> None:
    (tmp_path / "index.json").write_bytes(index)
    assert (await find_image(str(tmp_path), "debian", trust_key="", insecure=True)).image.size == 9


async def test_catalogue_in_old_code_page_is_refused(tmp_path: Path) -> None:
    (tmp_path / "index.json").write_bytes('{"images": [], "note": "Görüntü"}'.encode("cp1254"))
    with pytest.raises(Invalid) as refused:
        await find_image(str(tmp_path), "debian", trust_key="", insecure=True)
    assert refused.value.code == "catalogue-invalid"


@pytest.mark.parametrize("file", ["Büro Görüntü.bin", "DEBIAN.QCOW2", "a+b (1).qcow2"])
async def test_catalogue_accepts_units_and_letter_case(tmp_path: Path, file: str) -> None:
    image = DEBIAN | {
        "name": "ubuntu-24.04",
        "file": file,
        "size": "9",
        "virtual_size": "10 GB",
        "min_disk_gb": "10G",
        "format": "QCOW2",
        "sha256": "AB" * 32,
    }
    (tmp_path / "index.json").write_bytes(msgspec.json.encode({"images": [image]}))
    found = await find_image(str(tmp_path), "ubuntu-24.04", trust_key="", insecure=True)
    assert found.source == str(tmp_path / file)
    assert (found.image.virtual_size, found.image.min_disk_gb, found.image.sha256) == (10 << 30, 10, "ab" * 32)


@pytest.mark.parametrize("file", ["../a.qcow2", "a/b", "..", ".a", "a\\b", "a\nb", ""])
async def test_catalogue_refuses_paths_outside_its_directory(tmp_path: Path, file: str) -> None:
    (tmp_path / "index.json").write_bytes(msgspec.json.encode({"images": [DEBIAN | {"file": file}]}))
    with pytest.raises(Invalid):
        await find_image(str(tmp_path), "debian", trust_key="", insecure=True)
