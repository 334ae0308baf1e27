"""Reads the fingerprint of the cluster key, with which a node checks its own key."""

from __future__ import annotations

from girginosvm.state.reader import Reader


def key_fingerprint(reader: Reader) -> str:
    """Return the fingerprint of the cluster key that encrypts the secrets; "" before it is recorded."""
    return reader.value("SELECT mark FROM cluster_key") or ""
