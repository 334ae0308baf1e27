"""A browser with a security key in software. It builds the messages of WebAuthn itself, apart from their CBOR."""

from __future__ import annotations

import json
import os
import struct
from hashlib import sha256
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from fido2 import cbor, cose
from fido2.utils import websafe_encode

from girginosvm.features.access.auth.second_factor import recovery_codes
from girginosvm.features.access.passkey.fields import Challenge, CheckedKey
from girginosvm.features.tenants.tenant.passkey_commands import RecordTenantPasskey
from tests.support.feature_engine import Engine

PRESENT, VERIFIED, _HAS_KEY = 0x01, 0x04, 0x40
RECOVERY_CODE = "a recovery code"
# How to make a key, and the further arguments of its method ``sign``.
ALGORITHMS: dict[str, Any] = {
    "ES256": (lambda: ec.generate_private_key(ec.SECP256R1()), (ec.ECDSA(SHA256()),)),
    "EdDSA": (ed25519.Ed25519PrivateKey.generate, ()),
    "RS256": (lambda: rsa.generate_private_key(65537, 2048), (padding.PKCS1v15(), SHA256())),
}


class Device:
    """It has one passkey. Tests change its attributes. ``step = 0`` makes a synchronized one, without a counter."""

    def __init__(self, origin: str, algorithm: str = "ES256") -> None:
        self.origin, self.algorithm, self.key = origin, algorithm, ALGORITHMS[algorithm][0]()
        self.id, self.flags, self.count, self.step = os.urandom(20), PRESENT | VERIFIED, 0, 0
        self.host = self.user_handle = ""
        self.client_data: dict[str, Any] = {}

    def create(self, options: dict[str, Any]) -> str:
        """Return the attestation for the options of ``navigator.credentials.create``."""
        self.host, self.user_handle = options["rp"]["id"], options["user"]["id"]
        key = cose.CoseKey.for_name(self.algorithm).from_cryptography_key(self.key.public_key())
        data = self._data(_HAS_KEY) + bytes(16) + struct.pack(">H", len(self.id)) + self.id + cbor.encode(key)
        attestation = cbor.encode({"fmt": "none", "attStmt": {}, "authData": data})
        return self._json(clientDataJSON=self._client("create", options), attestationObject=attestation)

    def get(self, options: dict[str, Any]) -> str:
        """Return the assertion for the options of ``navigator.credentials.get``."""
        client, data = self._client("get", options), self._data(0)
        signature = self.key.sign(data + sha256(client).digest(), *ALGORITHMS[self.algorithm][1])
        return self._json(clientDataJSON=client, authenticatorData=data, signature=signature)

    def _client(self, kind: str, options: dict[str, Any]) -> bytes:
        fields = {"type": f"webauthn.{kind}", "challenge": options["challenge"], "origin": self.origin}
        return json.dumps(fields | self.client_data).encode()

    def _data(self, flags: int) -> bytes:
        self.count += self.step
        return sha256(self.host.encode()).digest() + struct.pack(">BI", self.flags | flags, self.count)

    def _json(self, **parts: bytes) -> str:
        response = {name: websafe_encode(data) for name, data in parts.items()} | {"userHandle": self.user_handle}
        ids = dict.fromkeys(("id", "rawId"), websafe_encode(self.id))
        return json.dumps({**ids, "type": "public-key", "response": response})


def checked_key(name: str) -> CheckedKey:
    """Return a passkey for a command. No device has it."""
    challenge = Challenge(name, 2**53)
    return CheckedKey(challenge=challenge, host="portal.example", credential_id=name, public_key="a2V5", sign_count=1)


def give_passkey(engine: Engine, customer: str, user: str, name: str) -> str:
    """Give a passkey and ``RECOVERY_CODE`` to a tenant with one session, and return the passkey's ID."""
    session = engine.reader.value("SELECT id FROM tenant_session WHERE user = ?", (user,))
    fields = {"name": name, "key": checked_key(name), "hashes": (recovery_codes.digest(RECOVERY_CODE),)}
    return engine.run(RecordTenantPasskey(customer=customer, user=user, session=session, **fields))["id"]
