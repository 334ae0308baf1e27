"""Verifies an ID token (OpenID Connect Core 1.0, 3.1.3.7)."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# Only signatures by a private key: neither "none" nor HMAC, whose key would be the public one or the client secret.
ALGORITHMS: Final = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512")
_CLOCK_TOLERANCE_S: Final = 120
_MAX_SUBJECT_LENGTH: Final = 255


class RejectedError(Exception):
    """The provider works, but this sign-in is not accepted. The reason may be shown to whoever has tried it.

    What the provider has ``said`` is only in the text of the exception, which is for the log.
    """

    def __init__(self, reason: Message, said: str = "") -> None:
        super().__init__(f"{reason.text} ({said})" if said else reason.text)
        self.reason = reason


def verify(token: str, keys: dict[str, Any], *, issuer: str, client_id: str, nonce: str, now_s: int) -> dict[str, Any]:
    """Return the claims of a token that one of the provider's ``keys`` (a JWK set) has signed for this sign-in."""
    from joserfc import errors, jwk, jws, jwt  # slow to import

    try:
        registry = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
        claims = jwt.decode(token, jwk.KeySet.import_key_set({"keys": keys["keys"]}), registry=registry).claims
    except errors.JoseError, ValueError, TypeError, KeyError:
        raise RejectedError(phrase("the signature of the ID token is wrong, or its algorithm is not allowed")) from None
    audience, subject = claims.get("aud"), claims.get("sub")
    is_ours = audience in (client_id, [client_id]) or (
        isinstance(audience, list) and client_id in audience and "azp" in claims
    )
    checks = {
        "iss": claims.get("iss") == issuer,
        "aud": is_ours and claims.get("azp", client_id) == client_id,
        "nonce": claims.get("nonce") == nonce,
        "sub": isinstance(subject, str) and 0 < len(subject) <= _MAX_SUBJECT_LENGTH and subject.isprintable(),
    }
    for claim, is_right in checks.items():
        if not is_right:
            raise RejectedError(phrase("the claim {claim} of the ID token is wrong", claim=claim))
    try:
        times = jwt.JWTClaimsRegistry(now_s, _CLOCK_TOLERANCE_S, exp={"essential": True}, iat={"essential": True})
        times.validate({name: claims[name] for name in ("exp", "iat", "nbf") if name in claims})
    except errors.JoseError:
        raise RejectedError(phrase("the ID token is not valid now; check the clocks of node and provider")) from None
    return claims
