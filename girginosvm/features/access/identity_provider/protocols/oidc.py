"""The authorization code flow of OpenID Connect, with PKCE (RFC 7636).

The browser keeps one secret, the verifier. Challenge, state and nonce are hashes of it. So no node stores anything for
a sign-in that may never end, and a code is useless in another browser, even if the provider ignores PKCE.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, quote_plus, urlencode, urlsplit

import msgspec

from girginosvm.core.system.server_connection import SendError
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.identity_provider.protocols import id_token, json_client
from girginosvm.features.access.identity_provider.protocols.id_token import RejectedError
from girginosvm.features.access.identity_provider.protocols.json_client import JsonAnswer
from girginosvm.features.access.identity_provider.records import Identity, ProviderSettings, display_name
from girginosvm.features.access.identity_provider.validation import DISCOVERY_PATH

GOOGLE: Final = "https://accounts.google.com"
# Google's other claims are the same for all of its accounts, or are chosen by the user.
GOOGLE_CLAIMS: Final = ("email", "hd", "sub")
_BASIC: Final = "client_secret_basic"
_POST: Final = "client_secret_post"
_MAX_SAID_LENGTH: Final = 300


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


class Metadata(msgspec.Struct, frozen=True):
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
    metadata = await discover(settings)
    return page_url(settings, metadata, flow, await scopes_for(settings, metadata, flow))


async def scopes_for(settings: ProviderSettings, metadata: Metadata, flow: Flow) -> tuple[str, ...]:
    """Return the scopes of the settings, or else the usual ones, with ``groups`` if this client may ask for it.

    Keycloak lists the scopes of all clients, and refuses a sign-in with one that this client does not have.
    """
    usual = ("openid", "profile", "email")
    if settings.scopes or "groups" not in (metadata.scopes_supported or ()):
        return settings.scopes or usual
    page = await open_page(settings, page_url(settings, metadata, flow, (*usual, "groups")))
    return usual if returned_parameters(page).get("error") == "invalid_scope" else (*usual, "groups")


def page_url(settings: ProviderSettings, metadata: Metadata, flow: Flow, scopes: tuple[str, ...]) -> str:
    """Return the address of the sign-in page for these scopes."""
    parameters = {
        "response_type": "code",
        "client_id": settings.client_id,
        "redirect_uri": flow.redirect_uri,
        "scope": " ".join(scopes),
        "state": flow.state,
        "nonce": flow.nonce,
        "code_challenge": _hash(flow.verifier),
        "code_challenge_method": "S256",
    }
    endpoint = metadata.authorization_endpoint
    return endpoint + ("&" if "?" in endpoint else "?") + urlencode(parameters)


async def open_page(settings: ProviderSettings, url: str) -> JsonAnswer:
    """Return what a browser gets from the sign-in page. The status is 0 if this node, unlike browsers, cannot ask."""
    with contextlib.suppress(SendError):
        return await json_client.send(url, settings.ca_cert)
    return JsonAnswer(0, {})


def returned_parameters(page: JsonAnswer) -> dict[str, str]:
    """Return the parameters of the address to which a page sends the browser."""
    with contextlib.suppress(ValueError):
        return dict(parse_qsl(urlsplit(page.location).query))
    return {}


async def identify(settings: ProviderSettings, secret: str, flow: Flow, answer: Answer, now_s: int) -> Identity:
    """Redeem the code, and return who has signed in. Raises RejectedError or SendError."""
    if answer.state != flow.state or answer.issuer.rstrip("/") not in ("", settings.server.rstrip("/")):
        raise RejectedError(phrase("the provider's answer belongs to another sign-in"))
    metadata = await discover(settings)
    tokens = await ask_for_tokens(settings, secret, metadata, code_grant(flow, answer.code))
    if tokens.body.get("error") == "invalid_grant":
        raise RejectedError(phrase("the authorization code has expired or was used already"), said_in(tokens.body))
    if tokens.status != 200 or not isinstance(tokens.body.get("id_token"), str):
        raise token_error(metadata, tokens)
    keys = await json_client.get(metadata.jwks_uri, settings.ca_cert)
    claims = source = id_token.verify(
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
        source = await json_client.get(metadata.userinfo_endpoint, settings.ca_cert, authorization=bearer)
        if source.get("sub") != claims["sub"]:  # OpenID Connect Core 1.0, 5.3.2
            raise RejectedError(phrase("the provider's answer belongs to another sign-in"))
        claims = source | claims
    name = next(claims[key] for key in ("preferred_username", "email", "sub") if _is_text(claims.get(key)))
    found = _find_claim(claims, groups_claim)
    note = _why_missing(claims, groups_claim) if found is None else _why_untrusted(metadata, source, groups_claim)
    return Identity(f"{metadata.issuer} {claims['sub']}", display_name(name), () if note else _texts(found), note=note)


def _why_missing(claims: dict[str, Any], name: str) -> str:
    elsewhere = claims.get("_claim_names")  # OpenID Connect Core 1.0, 5.6.2
    if name == "groups" and (claims.get("hasgroups") or (isinstance(elsewhere, dict) and name in elsewhere)):
        return (
            "the provider has left the groups out, as Entra ID does for a user with more than 200 groups; use "
            "app roles: --groups-claim roles"
        )
    return f"the provider has sent no claim {name}, only {', '.join(sorted(claims))}"[:1000]


def _why_untrusted(metadata: Metadata, claims: dict[str, Any], name: str) -> str:
    """Return why a claim gives no role although it was sent, or an empty text."""
    is_google = metadata.issuer == GOOGLE
    if is_google and name not in GOOGLE_CLAIMS:
        return f"any account of Google can have this value of the claim {name}"
    if name != "email":
        return ""
    if claims.get("email_verified") not in (True, "true"):
        return "the provider does not say that the address is verified (email_verified)"
    # A private account keeps an address of a company as verified, also after its owner has lost the mailbox.
    if is_google and not claims.get("hd") and not str(claims["email"]).endswith("@gmail.com"):
        return "this is a private account of Google with an address of another domain"
    return ""


async def discover(settings: ProviderSettings) -> Metadata:
    """Return the discovery document of the provider. Raises SendError."""
    url = settings.server.rstrip("/") + DISCOVERY_PATH
    answer = await json_client.send(url, settings.ca_cert)
    if answer.status != 200:
        reply = f"{answer.status} {said_in(answer.body)}".strip()
        why = phrase("{server} has answered {reply}", server=url, reply=reply)
        raise SendError(_with_advice(why) if answer.status < 500 else why)
    try:
        metadata = msgspec.convert(answer.body, Metadata)
    except msgspec.ValidationError:
        raise SendError(_with_advice(phrase("{url} is not a discovery document of OpenID Connect", url=url))) from None
    if "{tenantid}" in metadata.issuer:
        raise SendError(phrase("this address is for all tenants of Entra ID; put the ID of your tenant into it"))
    if metadata.issuer.rstrip("/") != settings.server.rstrip("/"):
        raise SendError(
            phrase("the provider reports the issuer {issuer}; use this URL for --server", issuer=metadata.issuer[:200])
        )
    json_client.require_https(metadata.authorization_endpoint)  # the browser opens it
    return metadata


def _with_advice(why: Message) -> Message:
    return phrase("{reason}; check --server, and the realm or tenant in it", reason=why)


def code_grant(flow: Flow, code: str) -> dict[str, str]:
    """Return the form that redeems a code."""
    return {
        "grant_type": "authorization_code",
        "code": code,
        "redirect_uri": flow.redirect_uri,
        "code_verifier": flow.verifier,
    }


async def ask_for_tokens(
    settings: ProviderSettings, secret: str, metadata: Metadata, grant: dict[str, str]
) -> JsonAnswer:
    """Send a grant with the credentials of the client. An error that is returned does not repeat the secret.

    A provider lists the methods of all its clients, and may allow this one only one of them. So a client that is
    refused with the secret in the header tries the form.
    """
    offered = metadata.token_endpoint_auth_methods_supported or (_BASIC, _POST)
    credentials = f"{quote_plus(settings.client_id)}:{quote_plus(secret)}"  # RFC 6749, 2.3.1
    encoded = base64.b64encode(credentials.encode()).decode()
    in_form = grant | {"client_id": settings.client_id} | ({"client_secret": secret} if secret else {})
    attempts = [(grant, f"Basic {encoded}")] if secret and _BASIC in offered else []
    attempts += [(in_form, "")] if not attempts or _POST in offered else []
    descriptions: list[str] = []
    for form, header in attempts:
        answer = await json_client.send(metadata.token_endpoint, settings.ca_cert, form=form, authorization=header)
        description = str(answer.body.get("error_description") or "")
        for spelling in (encoded, quote_plus(secret), secret) if secret else ():
            description = description.replace(spelling, "...")
        descriptions.append(description.strip().partition("\n")[0].partition(" Trace ID:")[0].strip())
        if not refuses_client(answer):
            descriptions = descriptions[-1:]
            break
    # After two refusals, either may be the one that is about the secret.
    said = " / ".join(filter(None, dict.fromkeys(descriptions)))
    return answer._replace(body=answer.body | {"error_description": said})


def refuses_client(answer: JsonAnswer) -> bool:
    """Return whether the token endpoint objects to the client, and not to the grant."""
    error, description = answer.body.get("error"), str(answer.body.get("error_description")).lower()
    misses_secret = error == "invalid_request" and "secret" in description  # Google
    return answer.status == 401 or error in ("invalid_client", "unauthorized_client") or misses_secret


def token_error(metadata: Metadata, answer: JsonAnswer) -> SendError:
    """Return the error for an answer of the token endpoint that has no tokens."""
    reply = f"{answer.status} {said_in(answer.body)}".strip()
    if refuses_client(answer):
        return SendError(phrase("the provider does not accept the client ID and secret: {reply}", reply=reply))
    return SendError(phrase("{server} has answered {reply}", server=metadata.token_endpoint, reply=reply))


def said_in(answer: dict[str, Any]) -> str:
    """Return the code and the description of an error of OAuth as one short line."""
    text = ": ".join(str(answer[key]) for key in ("error", "error_description") if answer.get(key))
    return " ".join("".join(char if char.isprintable() else " " for char in text).split())[:_MAX_SAID_LENGTH]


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
