"""A vendor's key, which is the same in every run, and licences that it has signed."""

from __future__ import annotations

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from girginosvm.core import licences

KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
OTHER_KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))


def public_pem(key: Ed25519PrivateKey) -> str:
    return (
        key.public_key()
        .public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
        .decode()
    )


PUBLIC_KEY = public_pem(KEY)


def licence_file(module: str, *, key: Ed25519PrivateKey = KEY, **terms) -> str:
    """The clock of ``Engine`` starts on 2027-01-15."""
    usual = {"cluster": "c1", "licensee": "Örnek A.Ş.", "starts": "2020-01-01", "expires": "2027-06-30", "nodes": 0}
    return licences.sign(licences.Terms(module=module, **usual | terms), key)
