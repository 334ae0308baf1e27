"""The files of a signing key."""

from __future__ import annotations

import os
from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from girginosvm.cli.errors import usage_error
from girginosvm.core.system import path_checks


def public_path(key_path: Path) -> Path:
    """Return the file of the public key."""
    return key_path.with_name(f"{key_path.name.removesuffix('.key')}.pub")


def load_key(path: Path) -> Ed25519PrivateKey:
    """Create the key if it is missing, and write its public key beside it."""
    pem = serialization.Encoding.PEM
    if not path_checks.exists(path):
        new = Ed25519PrivateKey.generate()
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(new.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
    try:
        key = serialization.load_pem_private_key(path.read_bytes(), None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, Ed25519PrivateKey):
        raise usage_error(
            f"{path} is not an unencrypted Ed25519 key in PEM format",
            "to create a key, name a file that does not exist yet",
        )
    public_path(path).write_bytes(key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo))
    return key
