"""Orders certificates from a CA by ACME (RFC 8555) with the challenge HTTP-01.

The methods block, so they run in a thread. Each one sends a few requests at most, and the caller waits between them.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from functools import cached_property
from typing import Any, Final

import msgspec
import requests
from acme import challenges, client, errors, messages
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from josepy.errors import Error as JoseError
from josepy.jwa import ES256
from josepy.jwk import JWKEC
from josepy.util import ComparableECKey
from requests.adapters import HTTPAdapter

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.system.host_ca import host_ca_bundle
from girginosvm.core.texts.phrases import phrase

_TIMEOUT_S: Final = 20
_POLL_S: Final = 2
_MAX_BAD_NONCES: Final = 5
# What a CA answers when it could not open the URL of the challenge, or found something else there.
_CHALLENGE_ERRORS: Final = frozenset({"connection", "dns", "unauthorized", "incorrectResponse", "tls", "caa"})
_TEMPORARY_STATUS: Final = (429, 503)


class Challenge(msgspec.Struct, frozen=True):
    """What the CA reads at ``http://HOST/.well-known/acme-challenge/TOKEN``."""

    token: str
    answer: str


def create_key() -> str:
    """Return a new private key (NIST P-256, PEM), for an account or a certificate."""
    return (
        ec.generate_private_key(ec.SECP256R1())
        .private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        .decode()
    )


class _Network(client.ClientNetwork):
    """Sends signed requests. A CA may reject the number that each request carries, also several times in a row."""

    def post(self, *args: Any, **kwargs: Any) -> requests.Response:
        for _ in range(_MAX_BAD_NONCES):
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":  # RFC 8555, 6.5
                    raise
        return super().post(*args, **kwargs)


class _Adapter(HTTPAdapter):
    """Accepts a home-made CA as ``client_context`` does, also through a proxy. requests loads the CAs."""

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*args, **kwargs)
        return host, {**pool, "ssl_context": self._context}

    @cached_property
    def _context(self) -> ssl.SSLContext:
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


class AcmeClient:
    """An account at one CA. Every method may raise HostError with one of these codes:

    * ``acme-unreachable``: there is no answer, or none of an ACME server
    * ``acme-challenge``: the CA could not verify that the names belong to the centers
    * ``acme-limit``: too many orders; ``retry_after_s`` says how long to wait, if the CA does
    * ``acme-refused``: anything else that the CA does not accept
    """

    def __init__(self, directory: str, account_key: str, email: str) -> None:
        """``directory``: the https URL at which the CA describes its API."""
        self._url = directory
        self._email = email
        self._key = JWKEC(key=ComparableECKey(_load_key(account_key)))
        self._retry_after_s = 0
        self._network = _Network(
            self._key, alg=ES256, user_agent="girginosvm", timeout=_TIMEOUT_S, verify_ssl=_trusted_cas()
        )
        session = self._network.session
        del session.adapters["http://"]  # RFC 8555, 6.1: https only, also after a redirect
        session.mount("https://", _Adapter())
        session.hooks["response"].append(self._record_retry_after)
        self._order: messages.OrderResource | None = None
        self.certificate_key = ""

    def terms_of_service(self) -> str:
        """Return the URL of the terms that an account accepts; empty if the CA has none."""
        return self._call(lambda: str(self._directory().meta.terms_of_service or ""))

    def create_account(self, eab_kid: str = "", eab_hmac_key: str = "") -> None:
        """Create the account, if the CA does not have it yet.

        Some CAs require an external account binding (RFC 8555, 7.3.4), whose ID and key their customers get.
        """
        self._call(lambda: self._create_account(eab_kid, eab_hmac_key))

    def begin_order(self, names: Sequence[str]) -> list[Challenge]:
        """Order a certificate for these DNS names, with a new key. Returns the challenges to prepare.

        There are none for names that the CA has verified a short time ago.
        """
        return self._call(lambda: self._begin_order(names))

    def answer_challenges(self) -> None:
        """Tell the CA that the challenges can be read."""
        self._call(self._answer_challenges)

    def is_verified(self) -> bool:
        """Return whether the CA has verified all names."""
        return self._call(self._is_verified)

    def finalize(self) -> None:
        """Ask the CA to issue the certificate."""
        assert self._order is not None
        order = self._order
        self._call(lambda: self._client.begin_finalization(order))

    def fetch_certificate(self) -> str:
        """Return the certificate with its chain (PEM), or an empty text if it is not issued yet."""
        assert self._order is not None
        order, deadline = self._order, datetime.now() + timedelta(seconds=_POLL_S)
        try:
            return self._call(lambda: str(self._client.poll_finalization(order, deadline).fullchain_pem))
        except errors.TimeoutError:
            return ""

    def _directory(self) -> messages.Directory:
        return client.ClientV2.get_directory(self._url, self._network)

    def _create_account(self, eab_kid: str, eab_hmac_key: str) -> None:
        self._client = client.ClientV2(self._directory(), self._network)
        binding = (
            messages.ExternalAccountBinding.from_data(
                self._key.public_key(), eab_kid, eab_hmac_key, self._client.directory
            )
            if eab_kid
            else None
        )
        account = messages.NewRegistration.from_data(
            email=self._email or None, terms_of_service_agreed=True, external_account_binding=binding
        )
        try:
            self._client.new_account(account)
        except errors.ConflictError as existing:
            self._network.account = messages.RegistrationResource(body=messages.Registration(), uri=existing.location)

    def _open_account(self) -> None:
        """Use the account. If the CA has deleted it, create it again."""
        self._client = client.ClientV2(self._directory(), self._network)
        try:
            self._client.query_registration(messages.RegistrationResource(body=messages.Registration(), uri=""))
        except messages.Error as error:
            if error.code != "accountDoesNotExist":
                raise
            self._create_account("", "")

    def _begin_order(self, names: Sequence[str]) -> list[Challenge]:
        self._open_account()
        self.certificate_key = create_key()
        self._order = self._client.new_order(_signing_request(self.certificate_key, names))
        return [
            Challenge(body.chall.encode("token"), str(body.chall.validation(self._key))) for body in self._pending()
        ]

    def _pending(self) -> list[messages.ChallengeBody]:
        """Return the HTTP-01 challenge of each name that is not verified yet."""
        assert self._order is not None
        pending = []
        for authorization in self._order.authorizations:
            if authorization.body.status == messages.STATUS_VALID:
                continue
            offered = [body for body in authorization.body.challenges if isinstance(body.chall, challenges.HTTP01)]
            if not offered:
                name = authorization.body.identifier.value
                raise HostError(
                    "acme-refused", phrase("the CA does not offer the challenge http-01 for {name}", name=name)
                )
            pending.append(offered[0])
        return pending

    def _answer_challenges(self) -> None:
        for body in self._pending():
            self._client.answer_challenge(body, body.chall.response(self._key))

    def _is_verified(self) -> bool:
        assert self._order is not None
        states = [self._client.poll(authorization)[0].body for authorization in self._order.authorizations]
        for state in states:
            if state.status not in (messages.STATUS_PENDING, messages.STATUS_PROCESSING, messages.STATUS_VALID):
                found = next((body.error for body in state.challenges if body.error is not None), None)
                reason = (
                    found.detail if found is not None else phrase("its state is {status}", status=state.status.name)
                )
                raise HostError(
                    "acme-challenge",
                    phrase(
                        "the CA could not verify {identifier}: {reason}",
                        identifier=state.identifier.value,
                        reason=reason,
                    ),
                )
        return all(state.status == messages.STATUS_VALID for state in states)

    def _record_retry_after(self, response: requests.Response, *_: Any, **__: Any) -> None:
        """Remember for how long the CA wants no more requests (RFC 8555, 6.6)."""
        if response.status_code in _TEMPORARY_STATUS:
            until = client.ClientV2.retry_after(response, 0)
            self._retry_after_s = max(0, round((until - datetime.now()).total_seconds()))

    def _call[T](self, request: Callable[[], T]) -> T:
        """Run ``request``, and turn the errors of the libraries into problems."""
        self._retry_after_s = 0
        try:
            return request()
        except Problem, errors.TimeoutError:
            raise
        except messages.Error as error:
            raise self._refused(error.code or "", error.detail or str(error.typ)) from error
        except errors.IssuanceError as error:
            raise self._refused(error.error.code or "", error.error.detail or str(error)) from error
        except requests.RequestException as error:
            detail = phrase("cannot connect to the CA at {url}: {reason}", url=self._url, reason=_network_reason(error))
            raise HostError("acme-unreachable", detail) from error
        except (errors.Error, JoseError, ValueError, KeyError, AttributeError) as error:
            detail = phrase("{url} does not answer like an ACME server", url=self._url)
            raise HostError("acme-unreachable", detail, retry_after_s=self._retry_after_s) from error

    def _refused(self, kind: str, reason: str) -> HostError:
        if kind == "rateLimited":
            detail = phrase("the CA accepts no more orders for now: {reason}", reason=reason)
            return HostError("acme-limit", detail, retry_after_s=self._retry_after_s)
        if kind in _CHALLENGE_ERRORS:
            return HostError("acme-challenge", phrase("the CA could not verify the names: {reason}", reason=reason))
        return HostError(
            "acme-refused",
            phrase("the CA refused the order: {reason}", reason=reason),
            retry_after_s=self._retry_after_s,
        )


def _load_key(pem: str) -> ec.EllipticCurvePrivateKey:
    key = serialization.load_pem_private_key(pem.encode(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return key


def _signing_request(key: str, names: Sequence[str]) -> bytes:
    return (
        x509.CertificateSigningRequestBuilder()
        .subject_name(x509.Name([]))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), critical=False)
        .sign(_load_key(key), hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )


def _trusted_cas() -> Any:
    """Return the CA file of the host, or True for the one of the library. The host's has a company's CA as well."""
    return host_ca_bundle() or True


def _network_reason(error: BaseException) -> str:
    """Return the innermost reason, without the names of the libraries' classes."""
    while True:
        inner = getattr(error, "reason", None) or next(iter(error.args), None)
        if not isinstance(inner, BaseException):
            break
        error = inner
    text = str(error)
    return text.rpartition("connection: ")[2].rpartition("] ")[2] or text
