"""Functions of the cluster feature for other features."""

from __future__ import annotations

from girginosvm.state.reader import Reader


def key_fingerprint(reader: Reader) -> str:
    """The fingerprint of the cluster key that encrypts the secrets; "" before it is recorded."""
    return reader.value("SELECT mark FROM cluster_key") or ""
