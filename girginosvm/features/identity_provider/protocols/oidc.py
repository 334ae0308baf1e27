"""The authorization code flow of OpenID Connect, with PKCE (RFC 7636).

The browser keeps one secret, the verifier. Challenge, state and nonce are hashes of it. So no node stores anything for
a sign-in that may never end, and a code is useless in another browser, even if the provider ignores PKCE.
"""

from __future__ import annotations

import base64
import hashlib
import secrets
from typing import Any, NamedTuple
from urllib.parse import quote_plus, urlencode

import msgspec

from girginosvm.core.system.server_connection import SendError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.identity_provider.protocols import id_token, json_client
from girginosvm.features.identity_provider.protocols.id_token import RejectedError
from girginosvm.features.identity_provider.protocols.json_client import JsonAnswer
from girginosvm.features.identity_provider.records import Identity, ProviderSettings, display_name
from girginosvm.features.identity_provider.validation import DISCOVERY_PATH


class Flow(NamedTuple):
    """One sign-in, from the first redirect to the last."""

    verifier: str
    redirect_uri: str

    @property
    def state(self) -> str:
        """Ties the provider's answer to this browser and this provider."""
        return _hash(f"state {self.verifier} {self.redirect_uri}")

    @property
    def nonce(self) -> str:
        """Ties the ID token to this browser."""
        return _hash(f"nonce {self.verifier}")


class Answer(NamedTuple):
    """The parameters with which a browser returns. Not every provider names its ``issuer`` (RFC 9207)."""

    code: str
    state: str
    issuer: str = ""


class _Metadata(msgspec.Struct, frozen=True):
    """The parts of a discovery document that are used."""

    issuer: str
    authorization_endpoint: str
    token_endpoint: str
    jwks_uri: str
    userinfo_endpoint: str | None = None
    scopes_supported: list[str] | None = None
    token_endpoint_auth_methods_supported: list[str] | None = None


async def authorization_url(settings: ProviderSettings, flow: Flow) -> str:
    """Return the page of the provider on which the user signs in."""
    metadata = await _discover(settings)
    offered = ("groups",) if "groups" in (metadata.scopes_supported or ()) else ()
    parameters = {
        "response_type": "code",
        "client_id": settings.client_id,
        "redirect_uri": flow.redirect_uri,
        "scope": " ".join(settings.scopes or ("openid", "profile", "email", *offered)),
        "state": flow.state,
        "nonce": flow.nonce,
        "code_challenge": _hash(flow.verifier),
        "code_challenge_method": "S256",
    }
    return (
        metadata.authorization_endpoint
        + ("&" if "?" in metadata.authorization_endpoint else "?")
        + urlencode(parameters)
    )


async def identify(settings: ProviderSettings, secret: str, flow: Flow, answer: Answer, now_s: int) -> Identity:
    """Redeem the code, and return who has signed in. Raises RejectedError or SendError."""
    if answer.state != flow.state or answer.issuer.rstrip("/") not in ("", settings.server.rstrip("/")):
        raise RejectedError(phrase("it belongs to another sign-in"))
    metadata = await _discover(settings)
    tokens = await _redeem(settings, secret, metadata, flow, answer.code)
    if tokens.body.get("error") == "invalid_grant":
        raise RejectedError(phrase("its code has expired or was used already"))
    if tokens.status != 200 or not isinstance(tokens.body.get("id_token"), str):
        raise _token_error(metadata, tokens)
    keys = await json_client.get(metadata.jwks_uri, settings.ca_cert)
    claims = id_token.verify(
        tokens.body["id_token"],
        keys,
        issuer=metadata.issuer,
        client_id=settings.client_id,
        nonce=flow.nonce,
        now_s=now_s,
    )
    groups_claim = settings.groups_claim or "groups"
    if _find_claim(claims, groups_claim) is None and metadata.userinfo_endpoint:
        bearer = f"Bearer {tokens.body.get('access_token')}"
        more = await json_client.get(metadata.userinfo_endpoint, settings.ca_cert, authorization=bearer)
        if more.get("sub") != claims["sub"]:  # OpenID Connect Core 1.0, 5.3.2
            raise RejectedError(phrase("it belongs to another sign-in"))
        claims = more | claims
    name = next(claims[key] for key in ("preferred_username", "email", "sub") if _is_text(claims.get(key)))
    return Identity(f"{metadata.issuer} {claims['sub']}", display_name(name), _texts(_find_claim(claims, groups_claim)))


async def check(settings: ProviderSettings, secret: str, redirect_uri: str) -> None:
    """Raise SendError unless the provider has its documents and accepts the client, as far as a made-up code shows."""
    metadata = await _discover(settings)
    if not (await json_client.get(metadata.jwks_uri, settings.ca_cert)).get("keys"):
        raise SendError(phrase("{url} has no keys", url=metadata.jwks_uri))
    tokens = await _redeem(settings, secret, metadata, Flow(secrets.token_urlsafe(32), redirect_uri), "test")
    if tokens.status == 401 or tokens.body.get("error") in ("invalid_client", "unauthorized_client", None):
        raise _token_error(metadata, tokens)


async def _discover(settings: ProviderSettings) -> _Metadata:
    url = settings.server.rstrip("/") + DISCOVERY_PATH
    try:
        metadata = msgspec.convert(await json_client.get(url, settings.ca_cert), _Metadata)
    except msgspec.ValidationError:
        raise SendError(phrase("{url} is no discovery document of OpenID Connect", url=url)) from None
    if metadata.issuer.rstrip("/") != settings.server.rstrip("/"):
        raise SendError(phrase("the provider calls itself {issuer}; give that as server", issuer=metadata.issuer[:200]))
    json_client.require_https(metadata.authorization_endpoint)  # the browser opens it
    return metadata


async def _redeem(settings: ProviderSettings, secret: str, metadata: _Metadata, flow: Flow, code: str) -> JsonAnswer:
    form = {
        "grant_type": "authorization_code",
        "code": code,
        "redirect_uri": flow.redirect_uri,
        "code_verifier": flow.verifier,
    }
    authorization = ""
    if secret and "client_secret_basic" in (metadata.token_endpoint_auth_methods_supported or ["client_secret_basic"]):
        credentials = f"{quote_plus(settings.client_id)}:{quote_plus(secret)}"  # RFC 6749, 2.3.1
        authorization = f"Basic {base64.b64encode(credentials.encode()).decode()}"
    else:
        form |= {"client_id": settings.client_id} | ({"client_secret": secret} if secret else {})
    return await json_client.send(metadata.token_endpoint, settings.ca_cert, form=form, authorization=authorization)


def _token_error(metadata: _Metadata, answer: JsonAnswer) -> SendError:
    if answer.status == 401 or answer.body.get("error") in ("invalid_client", "unauthorized_client"):
        return SendError(phrase("the provider does not accept the client ID and secret"))
    return SendError(phrase("{server} has answered {reply}", server=metadata.token_endpoint, reply=answer.status))


def _find_claim(claims: Any, path: str) -> Any:
    """Return a claim by its name, which may have dots, or else by the names of the objects around it."""
    if not isinstance(claims, dict):
        return None
    first, dot, rest = path.partition(".")
    return claims[path] if path in claims else _find_claim(claims.get(first), rest) if dot else None


def _texts(value: Any) -> tuple[str, ...]:
    """Return the groups of a claim: a list, one text, or an object that has them as keys."""
    return tuple(filter(_is_text, value if isinstance(value, list | dict) else [value]))


def _is_text(value: Any) -> bool:
    return isinstance(value, str) and value != "" and value.isprintable()


def _hash(text: str) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(text.encode()).digest()).decode().rstrip("=")
