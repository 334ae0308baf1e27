"""The messages of WebAuthn: options for a browser, and its answers, which the library ``fido2`` verifies.

The library is imported only for a verification, so an agent whose users have no passkeys never loads it.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.passkeys.challenges import DURATION_MS

if TYPE_CHECKING:
    from fido2.server import Fido2Server

_ALGORITHMS: Final = (-7, -8, -257)  # ES256, EdDSA, RS256
_MAX_ID_BYTES: Final = 1023  # the limit of WebAuthn
_MAX_KEY_BYTES: Final = 600  # enough for RSA with 4096 bits


class Answer(NamedTuple):
    """What a browser has sent. None of it is verified yet."""

    credential_id: str
    challenge: bytes
    origin: str
    user_handle: bytes
    json: dict[str, Any]


class Registered(NamedTuple):
    """A new credential, in base64url."""

    credential_id: str
    public_key: str
    sign_count: int
    is_user_verified: bool


class Signed(NamedTuple):
    """What a device has stated in a correct signature."""

    sign_count: int
    is_user_verified: bool


class _ClientData(msgspec.Struct):
    challenge: str
    origin: str


def encode(data: bytes) -> str:
    """Return bytes in base64url without padding."""
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decode(text: str) -> bytes:
    """Return the bytes of a text in base64url. Raises ValueError."""
    return base64.urlsafe_b64decode(text + "==")


def request_options(host: str, challenge: bytes) -> dict[str, Any]:
    """Return the options with which a browser asks for a signature. They say nothing about any user."""
    return {"rpId": host, "challenge": encode(challenge), "timeout": DURATION_MS, "userVerification": "required"}


def creation_options(host: str, challenge: bytes, user: str, label: str, present: list[str]) -> dict[str, Any]:
    """Return the options for a new passkey, which its device lists as ``label``. ``present`` are credential IDs."""
    return {
        "rp": {"id": host, "name": host},
        "user": {"id": encode(user.encode()), "name": label, "displayName": label},
        "challenge": encode(challenge),
        "timeout": DURATION_MS,
        "pubKeyCredParams": [{"type": "public-key", "alg": algorithm} for algorithm in _ALGORITHMS],
        "excludeCredentials": [{"type": "public-key", "id": credential} for credential in present],
        # A security key that can do neither still serves as a second factor.
        "authenticatorSelection": {"residentKey": "preferred", "userVerification": "preferred"},
        "attestation": "none",
    }


def parse(text: str) -> Answer:
    """Return the parts of a ``PublicKeyCredential`` in JSON. Raises Invalid."""
    try:
        json = msgspec.json.decode(text, type=dict[str, Any])
        client = msgspec.json.decode(decode(json["response"]["clientDataJSON"]), type=_ClientData)
        user_handle = decode(json["response"].get("userHandle") or "")
        return Answer(encode(decode(json["rawId"])), decode(client.challenge), client.origin, user_handle, json)
    except msgspec.DecodeError, ValueError, TypeError, KeyError, RecursionError:
        raise unreadable() from None


def unreadable() -> Invalid:
    """Return the error for an answer that no browser with a supported device sends."""
    detail = phrase("the answer of the passkey is not valid WebAuthn; try another browser or device")
    return Invalid("body-invalid", detail)


def verify_creation(answer: Answer, host: str) -> Registered | None:
    """Return the new credential, or None if the answer is invalid. The caller has checked challenge and origin."""
    from fido2 import cbor

    server = _server(answer, host)
    try:
        data = server.register_complete(_state(answer), answer.json)
        assert data.credential_data is not None
        credential_id, key = data.credential_data.credential_id, cbor.encode(data.credential_data.public_key)
    except Exception:  # the library's parsers raise many kinds for malformed data
        return None
    if not 0 < len(credential_id) <= _MAX_ID_BYTES or len(key) > _MAX_KEY_BYTES:
        return None
    return Registered(encode(credential_id), encode(key), data.counter, data.is_user_verified())


def verify_signature(answer: Answer, host: str, public_key: str) -> Signed | None:
    """Return what the device has signed, or None if that is invalid. The caller has checked challenge and origin."""
    from fido2 import cbor
    from fido2.webauthn import Aaguid, AttestedCredentialData, AuthenticationResponse

    server = _server(answer, host)
    try:
        key, _ = cbor.decode_from(decode(public_key))
        credential = AttestedCredentialData.create(Aaguid.NONE, decode(answer.credential_id), key)
        parsed = AuthenticationResponse.from_dict(answer.json)
        server.authenticate_complete(_state(answer), [credential], parsed)
    except Exception:  # the library's parsers raise many kinds for malformed data
        return None
    data = parsed.response.authenticator_data
    return Signed(data.counter, data.is_user_verified())


def _server(answer: Answer, host: str) -> Fido2Server:
    from fido2.server import Fido2Server, reject_cross_origin
    from fido2.webauthn import PublicKeyCredentialRpEntity

    return Fido2Server(
        PublicKeyCredentialRpEntity(name=host, id=host),
        verify_origin=lambda origin: origin == answer.origin,
        verify_top_origin=reject_cross_origin,
        allowed_algorithms=_ALGORITHMS,
    )


def _state(answer: Answer) -> dict[str, Any]:
    return {"challenge": encode(answer.challenge), "user_verification": None}
