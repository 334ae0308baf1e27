"""`image catalogue`: writes and signs the catalogue of a mirror."""

from __future__ import annotations

import base64
import hashlib
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.cli.errors import CliError, usage_error
from girginosvm.cli.signing.keys import load_key, public_path
from girginosvm.core.errors import Problem
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.storage.mirror_catalogue import Catalogue, CatalogueImage, parse_index
from girginosvm.hypervisor.storage.qcow2 import read_header


def write_catalogue(directory: Path, key_path: Path) -> dict[str, Any]:
    """List the qcow2 files of a directory. What was added to the old catalogue by hand, such as firmware, stays."""
    index = directory / "index.json"
    if key_path.resolve().is_relative_to(directory.resolve()):
        raise usage_error("the key must not be in the directory of the mirror, where everybody can read it")
    if path_checks.exists(directory / "index.json.sig") and not path_checks.exists(key_path):
        detail = f"there is no key {key_path}, and the mirror is signed: nodes would refuse a new key"
        raise usage_error(detail, "name the key of the mirror; to replace it, delete index.json.sig first")
    try:
        before = (
            {image.file: image for image in parse_index(str(index), index.read_bytes())}
            if path_checks.exists(index)
            else {}
        )
        images = tuple(
            _describe(file, before.get(file.name)) for file in sorted(path_checks.glob(directory, "*.qcow2"))
        )
        if not images:
            raise usage_error(f"{directory} has no *.qcow2 file", "qemu-img convert -O qcow2 converts other formats")
        key, text = load_key(key_path), msgspec.json.format(msgspec.json.encode(Catalogue(images))) + b"\n"
        index.write_bytes(text)
        (directory / "index.json.sig").write_bytes(base64.b64encode(key.sign(text)))
    except OSError as error:
        raise usage_error(f"cannot use {error.filename}: {error.strerror}") from error
    except Problem as problem:
        raise CliError("Invalid", problem.code, problem.detail) from problem
    return {"images": [image.name for image in images], "image_trust_key": str(public_path(key_path))}


def _describe(path: Path, before: CatalogueImage | None) -> CatalogueImage:
    size = path.stat().st_size
    with open(path, "rb") as file:
        try:
            fields = {"name": path.stem} | (msgspec.structs.asdict(before) if before else {})
            fields |= {"file": path.name, "size": size, "virtual_size": read_header(file, size).virtual_bytes}
            file.seek(0)
            return msgspec.convert(fields | {"sha256": hashlib.file_digest(file, "sha256").hexdigest()}, CatalogueImage)
        except Problem as problem:
            raise CliError("Invalid", problem.code, f"{path.name}: {problem.detail}") from problem
        except msgspec.ValidationError as error:
            raise usage_error(f"{path.name}: the name of an image may have letters, digits and . _ -") from error
