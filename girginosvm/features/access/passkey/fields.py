"""The fields that the requests and commands about passkeys share, for operators and tenants."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.fields import field

Origin = Annotated[str, field("Origin of the page in the browser, such as https://example.net:1997.", max_length=300)]
Assertion = Annotated[str, field("For browsers: the answer of a passkey, as JSON text.", max_length=8000)]
Attestation = Annotated[str, field("The new passkey as the browser has returned it, as JSON text.", max_length=32000)]
PasskeyName = Annotated[str, field("Name of the passkey, such as that of its device.", max_length=63)]
PasskeyRef = Annotated[str, field("Name or ID of the passkey.", min_length=1, max_length=63)]


class Challenge(msgspec.Struct, frozen=True):
    """A challenge that a device has answered. Its end is in log time."""

    id: str
    expires_at_ms: int


class CheckedKey(msgspec.Struct, frozen=True, kw_only=True):
    """A new passkey, whose registration the agent has checked."""

    challenge: Challenge
    host: str
    credential_id: str
    public_key: str
    sign_count: int


class CheckedSignature(msgspec.Struct, frozen=True, kw_only=True):
    """A correct signature of the passkey with this ID."""

    passkey: str
    challenge: Challenge
    sign_count: int


NewKey = Annotated[CheckedKey, field("The passkey, as the agent has checked it.")]
Signature = Annotated[CheckedSignature, field("The signature, as the agent has checked it.")]
IsVerified = Annotated[bool, field("The device has asked for a PIN, a fingerprint or a face.", since=2)]
