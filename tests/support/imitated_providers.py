"""Imitations of Keycloak, Entra ID and Google as providers of OpenID Connect, with the habits that can stop a sign-in.

Keycloak follows its source, and the other two their references of claims and the errors that their users have reported.
"""

from __future__ import annotations

import base64
import hashlib
import secrets
import time
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote_plus, urlencode, urlsplit

from joserfc import jwk, jwt

from tests.support.imitated_service import ImitatedService, Reply, Request

SECRET = "planted~secret+/"
_KEY = jwk.RSAKey.generate_key(2048, {"kid": "1"})


def _error(status: int, code: str, description: str, **more: Any) -> Reply:
    return Reply(status, {"error": code, "error_description": description, **more})


class Provider(ImitatedService):
    """Has one client. It lists both ways to send the secret, and lets the client use those in ``methods``."""

    path = ""
    client_id = ""
    listed_scopes: tuple[str, ...] = ("openid", "profile", "email")

    def __init__(self, directory: Path, redirect_uri: str) -> None:
        self.issuer, self.redirect_uri = f"https://{self.host}{self.path}", redirect_uri
        self.scopes, self.methods = {"openid", "profile", "email"}, {"basic", "post"}
        self._codes: dict[str, tuple[dict[str, str], dict[str, Any]]] = {}
        super().__init__(directory)

    def sign_in(self, url: str, claims: dict[str, Any]) -> dict[str, str]:
        """Let a user with these claims sign in, and return the parameters with which the browser comes back."""
        query = dict(parse_qsl(urlsplit(url).query))
        assert (self.page(query), query["redirect_uri"]) == (Reply(200), self.redirect_uri)
        self._codes[code := secrets.token_hex()] = query, claims
        return {"code": code, "state": query["state"]}

    def answer(self, request: Request) -> Reply:
        match request.path.removeprefix(self.path):
            case "/.well-known/openid-configuration":
                names = ("authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint")
                methods = {"token_endpoint_auth_methods_supported": ["client_secret_post", "client_secret_basic"]}
                endpoints = {name: f"{self.issuer}/{name}" for name in names}
                return Reply(200, {"issuer": self.issuer, "scopes_supported": self.listed_scopes} | endpoints | methods)
            case "/jwks_uri":
                return Reply(200, {"keys": [_KEY.as_dict(private=False)]})
            case "/authorization_endpoint":
                return self.page(request.query)
            case "/userinfo_endpoint":
                return Reply(200, {"sub": request.headers["Authorization"].removeprefix("Bearer ")})
            case "/token_endpoint":
                form = dict(parse_qsl(request.body.decode()))
                method, client = "post", [form.get("client_id"), form.get("client_secret")]
                if header := request.headers["Authorization"]:
                    method, client = "basic", [*map(unquote_plus, base64.b64decode(header[6:]).decode().split(":"))]
                if method not in self.methods:
                    return _error(401, "invalid_client", "this client must use another method")
                return self.refusal(form, *client) or self._tokens(form)
        return Reply(404, {"error": "Realm does not exist"})

    def page(self, query: dict[str, str]) -> Reply:
        """Return the sign-in page, or its refusal."""
        raise NotImplementedError

    def refusal(self, form: dict[str, str], client_id: str | None, secret: str | None) -> Reply | None:
        """Return the objection of the token endpoint to a client."""
        raise NotImplementedError

    def _tokens(self, form: dict[str, str]) -> Reply:
        query, claims = self._codes.pop(form["code"], ({}, {}))
        challenge = base64.urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).rstrip(b"=")
        if (query.get("code_challenge"), query.get("redirect_uri")) != (challenge.decode(), form["redirect_uri"]):
            return _error(400, "invalid_grant", "Code not valid")
        now_s = int(time.time())
        own = {"iss": self.issuer, "aud": self.client_id, "nonce": query["nonce"], "iat": now_s, "exp": now_s + 300}
        token = jwt.encode({"alg": "RS256", "kid": "1"}, claims | own, _KEY)
        return Reply(200, {"id_token": token, "access_token": claims["sub"]})


class Keycloak(Provider):
    """Another client of the realm has the scope ``groups``."""

    host, path, client_id = "id.example.com", "/realms/staff", "girginosvm"
    listed_scopes = ("openid", "profile", "email", "roles", "groups")
    has_standard_flow = True

    def page(self, query: dict[str, str]) -> Reply:
        if (query["client_id"], query["redirect_uri"]) != (self.client_id, self.redirect_uri):
            return Reply(400)
        if not self.has_standard_flow:
            error = {"error": "unauthorized_client", "error_description": "Standard flow is disabled for the client."}
        elif set(query["scope"].split()) - self.scopes:
            error = {"error": "invalid_scope", "error_description": f"Invalid scopes: {query['scope']}"}
        else:
            return Reply(200)
        return Reply(302, location=f"{self.redirect_uri}?{urlencode(error)}")

    def refusal(self, form: dict[str, str], client_id: str | None, secret: str | None) -> Reply | None:
        if (client_id, secret) == (self.client_id, SECRET):
            return None
        return _error(401, "unauthorized_client", "Invalid client or Invalid client credentials")


class EntraId(Provider):
    """Objects to a made-up code before it looks at the client, and shows its page for any redirect URI.

    Unlike the real service, it repeats a wrong secret.
    """

    tenant = "0b7f3a52-6c1d-4e89-9a34-5d2e8f1c7b60"
    host, path, client_id = "login.microsoftonline.com", f"/{tenant}/v2.0", "6e1c9d04-2f7b-4a53-8c16-b3a9e5d7f028"

    def answer(self, request: Request) -> Reply:
        if not request.path.startswith("/common/v2.0"):
            return super().answer(request)
        document = super().answer(request._replace(path=request.path.replace("common", self.tenant))).body
        return Reply(200, document | {"issuer": f"https://{self.host}/{{tenantid}}/v2.0"})

    def page(self, query: dict[str, str]) -> Reply:
        return Reply(200)

    def refusal(self, form: dict[str, str], client_id: str | None, secret: str | None) -> Reply | None:
        def refuse(status: int, code: str, number: int, text: str) -> Reply:
            return _error(status, code, f"AADSTS{number}: {text} Trace ID: {secrets.token_hex()}", error_codes=[number])

        if "code" in form and form["code"] not in self._codes:
            return refuse(400, "invalid_grant", 9002313, "Invalid request. Request is malformed or invalid.")
        if client_id != self.client_id:
            return refuse(400, "unauthorized_client", 700016, "Application was not found in the directory.")
        if secret == "planted-expired":
            return refuse(401, "invalid_client", 7000222, "The provided client secret keys are expired.")
        if secret != SECRET:
            return refuse(401, "invalid_client", 7000215, f"Invalid client secret provided: {secret}.")
        return None if "code" in form else Reply(200, {"access_token": "planted-token"})


class Google(Provider):
    """Lets every account sign in, and has an error page of its own."""

    host, client_id = "accounts.google.com", "1234-abc.apps.googleusercontent.com"

    def page(self, query: dict[str, str]) -> Reply:
        if query["redirect_uri"] == self.redirect_uri:
            return Reply(200)
        error = base64.urlsafe_b64encode(b"\n\x15redirect_uri_mismatch\x12\x0dYou can't sign in").decode()
        return Reply(302, location=f"{self.issuer}/signin/oauth/error?{urlencode({'authError': error})}")

    def refusal(self, form: dict[str, str], client_id: str | None, secret: str | None) -> Reply | None:
        if not secret:
            return _error(400, "invalid_request", "client_secret is missing.")
        return (
            None if (client_id, secret) == (self.client_id, SECRET) else _error(401, "invalid_client", "Unauthorized")
        )
