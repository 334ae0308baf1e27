"""Reads an image mirror's catalogue, ``index.json``, and its Ed25519 signature (RFC 8032), ``index.json.sig``."""

from __future__ import annotations

import asyncio
import base64
import binascii
import codecs
from pathlib import Path
from typing import Annotated, Any, Final, Literal
from urllib.parse import quote

import msgspec

from girginosvm.core.errors import HostError, Invalid, NotFound, SafetyCheckFailed
from girginosvm.core.fields import IMAGE_NAME_PATTERN
from girginosvm.core.parsing.text import is_der
from girginosvm.core.parsing.units import GIB, parse_size
from girginosvm.hypervisor.storage.mirror_client import (
    Response,
    http_response,
    is_url,
    open_regular_file,
    validate_source,
)

_MAX_BYTES: Final = 4 * 1024 * 1024


class CatalogueImage(msgspec.Struct, frozen=True, kw_only=True):
    """One image of a mirror. ``file`` is the name of a file in the directory of the catalogue."""

    name: Annotated[str, msgspec.Meta(pattern=IMAGE_NAME_PATTERN)]
    file: Annotated[str, msgspec.Meta(pattern=r"^[^./\\\x00-\x1f\x7f-][^/\\\x00-\x1f\x7f]{0,200}$")]
    sha256: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}$")]
    size: Annotated[int, msgspec.Meta(ge=1)]
    virtual_size: Annotated[int, msgspec.Meta(ge=0)] = 0
    version: Annotated[str, msgspec.Meta(max_length=64)] = ""
    format: Literal["qcow2"] = "qcow2"
    min_disk_gb: Annotated[int, msgspec.Meta(ge=0, le=65536)] = 0
    firmware: Literal["", "bios", "uefi"] = ""


class Catalogue(msgspec.Struct, frozen=True):
    """The content of ``index.json``."""

    images: tuple[CatalogueImage, ...]


class MirrorImage(msgspec.Struct, frozen=True):
    """An image of a mirror, the URL or path of its file, and whether the catalogue has a valid signature."""

    image: CatalogueImage
    source: str
    signed: bool


def is_signed(index: bytes, signature: bytes, key: bytes) -> bool:
    """Whether ``signature`` (base64) of ``index`` is by ``key`` (PEM, DER, or base64 of the 32 raw bytes)."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
    from cryptography.hazmat.primitives.serialization import load_der_public_key, load_pem_public_key

    try:
        is_pem = key.lstrip().startswith(b"-----BEGIN")
        if is_pem or is_der(key):
            public = load_pem_public_key(key) if is_pem else load_der_public_key(key)
            if not isinstance(public, Ed25519PublicKey):
                return False
        else:
            public = Ed25519PublicKey.from_public_bytes(base64.b64decode(key, validate=False))
        public.verify(base64.b64decode(signature, validate=False), index)
    except InvalidSignature, ValueError, binascii.Error:
        return False
    return True


async def find_image(
    mirror: str, name: str, *, trust_key: str, insecure: bool, trusted: tuple[str, ...] = ()
) -> MirrorImage:
    """Find the image ``name`` in the catalogue of ``mirror``, a directory or an http(s) URL.

    Raises SafetyCheckFailed ``image-unsigned`` when the signature is missing or wrong, unless ``insecure`` is set.
    """
    index = await _read_index(mirror, trusted)
    problem = await asyncio.to_thread(_signature_problem, mirror, index, trust_key, trusted)
    if problem and not insecure:
        raise SafetyCheckFailed("image-unsigned", problem, hint="--insecure accepts the image and marks it as unsigned")
    images = parse_index(mirror, index)
    for image in images:
        if image.name == name:
            return MirrorImage(image, _location(mirror, image.file), signed=not problem)
    names = ", ".join(image.name for image in images[:20])
    raise NotFound("image-not-offered", f"{mirror} has no image {name}; available: {names or 'none'}")


async def list_images(mirror: str, *, trusted: tuple[str, ...] = ()) -> tuple[CatalogueImage, ...]:
    """Return the images in the catalogue of ``mirror``. Its signature is checked only when one of them is fetched."""
    return parse_index(mirror, await _read_index(mirror, trusted))


async def _read_index(mirror: str, trusted: tuple[str, ...]) -> bytes:
    validate_source(mirror)
    return await asyncio.to_thread(_read_file, mirror, "index.json", trusted)


def parse_index(mirror: str, index: bytes) -> tuple[CatalogueImage, ...]:
    """Return the images in a catalogue. Raises Invalid ``catalogue-invalid``."""
    try:
        return msgspec.convert(_normalize(msgspec.json.decode(_decode(index))), Catalogue, strict=False).images
    except (msgspec.MsgspecError, ValueError) as error:
        raise Invalid("catalogue-invalid", f"{mirror}: {error}") from error


def _decode(data: bytes) -> str:
    """Decode UTF-8 or UTF-16, with or without a byte-order mark. Raises ValueError for other encodings."""
    utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if utf16 else "utf-8-sig")


def _normalize(catalogue: Any) -> Any:
    """Accept sizes with a unit, such as ``10 GB``, any letter case, and null for what an image does not have."""
    images = catalogue.get("images") if isinstance(catalogue, dict) else None
    for image in images if isinstance(images, list) else []:
        if not isinstance(image, dict):
            continue
        for name in [name for name, value in image.items() if value is None]:
            del image[name]
        for name in ("format", "firmware", "sha256"):
            if isinstance(image.get(name), str):
                image[name] = image[name].lower()
        for name, unit in (("virtual_size", 1), ("min_disk_gb", GIB)):
            if isinstance(image.get(name), str) and not image[name].isdecimal():
                image[name] = -(-parse_size(image[name], 1) // unit)
    return catalogue


def _signature_problem(mirror: str, index: bytes, trust_key: str, trusted: tuple[str, ...]) -> str:
    """Return why the signature is not valid, or an empty string."""
    if not trust_key:
        return "no key for checking the catalogue's signature is configured (image_trust_key)"
    try:
        key = Path(trust_key).read_bytes().removeprefix(codecs.BOM_UTF8)
    except OSError as error:
        raise HostError(
            "trust-key-unreadable", f"cannot read the image signing key {trust_key}: {error.strerror}"
        ) from error
    try:
        signature = _read_file(mirror, "index.json.sig", trusted)
    except HostError as error:
        return f"the catalogue has no signature: {error.detail}"
    return (
        "" if is_signed(index, signature, key) else f"the catalogue of {mirror} was not signed with the key {trust_key}"
    )


def _location(mirror: str, name: str) -> str:
    return f"{mirror.rstrip('/')}/{quote(name) if is_url(mirror) else name}"


def _read_body(answer: Response) -> bytes:
    """Read the whole body, or one byte more than allowed."""
    data = bytearray()
    while len(data) <= _MAX_BYTES and (chunk := answer.read(_MAX_BYTES + 1 - len(data))):
        data += chunk
    return bytes(data)


def _read_file(mirror: str, name: str, trusted: tuple[str, ...]) -> bytes:
    location = _location(mirror, name)
    if is_url(mirror):
        with http_response(location, {}, trusted=trusted) as answer:
            data = _read_body(answer)
    else:
        try:
            with open_regular_file(location) as file:
                data = file.read(_MAX_BYTES + 1)
        except OSError as error:
            raise HostError("mirror-away", f"cannot read {location}: {error.strerror}") from error
    if len(data) > _MAX_BYTES:
        raise Invalid("catalogue-invalid", f"{location} is larger than {_MAX_BYTES:,} bytes")
    return data
