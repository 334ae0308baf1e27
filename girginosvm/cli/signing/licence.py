"""`cluster module sign`: writes a licence file. It is for the vendor."""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.cli.errors import usage_error
from girginosvm.cli.signing.keys import load_key, public_path
from girginosvm.core import licences


def write_licence(values: Mapping[str, Any]) -> dict[str, Any]:
    """Sign a licence with the terms of the command line. An existing file is never overwritten."""
    terms = {
        "cluster": values["cluster"].strip().lower(),
        "module": values["module"],
        "licensee": values.get("licensee", ""),
        "starts": values.get("starts") or datetime.datetime.now(datetime.UTC).date().isoformat(),
        "expires": values["expires"],
        "nodes": values.get("nodes", 0),
    }
    try:
        checked = msgspec.convert(terms, licences.Terms)
    except msgspec.ValidationError as error:
        raise usage_error(f"cannot sign these terms: {error}", "write days as 2027-12-31") from error
    key_path = Path(values["signing_key"]).expanduser()
    path = Path(values.get("file") or f"{checked.module}.lic").expanduser()
    try:
        text = licences.sign(checked, load_key(key_path))
        with open(path, "x", encoding="utf-8") as file:
            file.write(text)
    except OSError as error:
        raise usage_error(f"cannot use {error.filename}: {error.strerror}") from error
    return {"file": str(path), "public_key": str(public_path(key_path)), **terms}
