"""Finds out, without a user, why a sign-in by OpenID Connect would fail."""

from __future__ import annotations

import base64
import re
import secrets
from collections.abc import Sequence

from girginosvm.core.system.server_connection import SendError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.identity_provider.protocols import json_client, oidc
from girginosvm.features.access.identity_provider.protocols.oidc import Flow, Metadata
from girginosvm.features.access.identity_provider.records import ProviderSettings


async def check(settings: ProviderSettings, secret: str, redirect_uris: Sequence[str]) -> None:
    """Raise SendError unless the provider has its documents, and accepts the client, its scopes and its addresses."""
    metadata = await oidc.discover(settings)
    if not (await json_client.get(metadata.jwks_uri, settings.ca_cert)).get("keys"):
        raise SendError(phrase("{url} has no keys", url=metadata.jwks_uri))
    await _check_client(settings, secret, metadata, _flow(next(iter(redirect_uris), settings.server)))
    for uri in redirect_uris:
        await _check_page(settings, metadata, _flow(uri))
    if metadata.issuer == oidc.GOOGLE and settings.groups_claim not in oidc.GOOGLE_CLAIMS:
        raise SendError(
            phrase("Google sends no groups; map e-mail addresses to roles instead, with --groups-claim email")
        )


def _flow(redirect_uri: str) -> Flow:
    return Flow(secrets.token_urlsafe(32), redirect_uri)


async def _check_client(settings: ProviderSettings, secret: str, metadata: Metadata, flow: Flow) -> None:
    """Redeem a made-up code. Most providers object to the code only if they accept the client."""
    answer = await oidc.ask_for_tokens(settings, secret, metadata, oidc.code_grant(flow, "test"))
    if oidc.refuses_client(answer) or not answer.body.get("error"):
        raise oidc.token_error(metadata, answer)
    # Entra ID, whose errors have this field, looks at the code first. A token for the client itself shows more.
    if secret and "error_codes" in answer.body:
        grant = {"grant_type": "client_credentials", "scope": f"{settings.client_id}/.default"}
        if oidc.refuses_client(answer := await oidc.ask_for_tokens(settings, secret, metadata, grant)):
            raise oidc.token_error(metadata, answer)


async def _check_page(settings: ProviderSettings, metadata: Metadata, flow: Flow) -> None:
    """Open the sign-in page as a browser would."""
    scopes = await oidc.scopes_for(settings, metadata, flow)
    page = await oidc.open_page(settings, oidc.page_url(settings, metadata, flow, scopes))
    returned = oidc.returned_parameters(page)
    error = returned.get("error") or _error_of_google(returned.get("authError", ""))
    if error == "invalid_scope":
        raise SendError(phrase("the client may not ask for one of the scopes {scopes}", scopes=", ".join(scopes)))
    # A provider sends no browser to an address that it does not know, and shows an error itself (RFC 6749, 4.1.2.1).
    if error == "redirect_uri_mismatch" or page.status == 400:
        raise SendError(phrase("the provider refuses the redirect URI {uri}; register it there", uri=flow.redirect_uri))
    # A provider that knows its users by their network or device denies the node, and is right to.
    if error not in ("", "access_denied", "login_required"):
        reply = oidc.said_in(returned | {"error": error})
        raise SendError(phrase("the provider refuses to begin a sign-in: {reply}", reply=reply))


def _error_of_google(parameter: str) -> str:
    """Return the error code in the address of Google's error page. It is the first text of a message in base64."""
    digits = re.sub(r"[^A-Za-z0-9+/_-]", "", parameter.replace(" ", "+"))
    found = re.search(rb"[a-z_]{5,}", base64.urlsafe_b64decode(digits[: len(digits) // 4 * 4]))
    return found[0].decode() if found else ""
