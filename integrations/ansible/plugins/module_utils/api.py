"""A client of the REST API. It uses no proxy and follows no redirect, so the token reaches only the named node."""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import ssl
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode, urlsplit

Json = dict[str, Any]

_DEFAULT_PORT: Final = 1996
_REQUEST_TIMEOUT_S: Final = 60
_RETRY_DELAYS_S: Final = (1, 2, 4, 8)  # long enough for an election, or for a restart of the agent
_MAX_POLL_INTERVAL_S: Final = 2.0


class Problem(Exception):
    """An error of the API or of this collection, with the parts that the API gives its errors."""

    def __init__(self, code: str, detail: str, hint: str = "") -> None:
        super().__init__(f"{detail} ({code})" + (f"; hint: {hint}" if hint else ""))
        self.code, self.detail, self.hint = code, detail, hint


class TemporaryProblem(Problem):
    """The same request may succeed a moment later."""


class Api:
    """Sends requests to one node, over verified TLS."""

    def __init__(self, url: str | None, token: str | None, ca_file: str | None) -> None:
        self._host, self._port = _parse_url(url or "")
        self._headers = {"Authorization": f"Bearer {_clean_token(token or '')}", "User-Agent": "girginosvm-ansible"}
        self._tls = _tls_context(ca_file)

    def get(self, path: str, **query: str | int) -> Json:
        """Read one object, or one page of a list."""
        return self._request("GET", f"{path}?{urlencode(query)}" if query else path, None, {})

    def items(self, path: str, **query: str | int) -> Iterator[Json]:
        """Yield the rows of all pages of a list."""
        while True:
            page = self.get(path, **query)
            yield from page["items"]
            if not page["next"]:
                return
            query["cursor"] = page["next"]

    def change(self, method: str, path: str, body: Json, why: str) -> Json:
        """Ask for a change. All attempts have the same key, so it is made at most once."""
        headers = {"Content-Type": "application/json", "Idempotency-Key": str(uuid.uuid4())}
        if why := " ".join(why.split()):
            headers["X-Why"] = why if why.isascii() else quote(why)
        return self._request(method, path, json.dumps(body), headers)

    def wait(self, operation_id: str, timeout_s: int) -> None:
        """Wait for the end of an operation. Raises Problem unless it succeeds in time."""
        deadline, interval_s = time.monotonic() + timeout_s, 0.05
        hint = f"girginosvm operation show {operation_id}"
        while (operation := self.get(f"/v1/operations/{operation_id}"))["state"] == "running":
            if time.monotonic() >= deadline:
                detail = f"{operation['kind']} has not ended within {timeout_s} s, and continues: {operation['step']}"
                raise Problem("still-running", detail, hint)
            time.sleep(interval_s)
            interval_s = min(interval_s * 1.5, _MAX_POLL_INTERVAL_S)
        if operation["state"] != "done":
            problem = operation["problem"] or {"code": "operation-failed", "detail": operation["step"]}
            raise Problem(problem["code"], f"{operation['kind']} failed: {problem['detail']}", hint)

    def _request(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> Json:
        for delay_s in _RETRY_DELAYS_S:
            try:
                return self._attempt(method, path, body, headers)
            except TemporaryProblem:
                time.sleep(delay_s)
        return self._attempt(method, path, body, headers)

    def _attempt(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> Json:
        connection = http.client.HTTPSConnection(self._host, self._port, timeout=_REQUEST_TIMEOUT_S, context=self._tls)
        try:
            connection.request(method, path, body, self._headers | headers)
            response = connection.getresponse()
            content = response.read()
        except ssl.SSLCertVerificationError as error:
            raise Problem(
                "certificate-untrusted",
                f"the certificate of {self._host} is not trusted: {error.verify_message}",
                "use a name or address of the node, and give its CA certificate in api_ca or GIRGINOSVM_API_CA",
            ) from error
        except (OSError, http.client.HTTPException) as error:
            detail = f"no answer from {self._host}, port {self._port}: {error}"
            raise TemporaryProblem("agent-unreachable", detail, "check the address, and run this again") from error
        finally:
            connection.close()
        # A DNS name can stand for several nodes. The next one must know at least as much as this one.
        if index := response.getheader("X-Applied-Index"):
            self._headers["X-Min-Index"] = index
        return _decode(response.status, content)


def _decode(status: int, content: bytes) -> Json:
    """Return the body of a successful answer, and raise Problem for any other."""
    kind = TemporaryProblem if status in (503, 504) else Problem
    answer = None
    with contextlib.suppress(ValueError):
        answer = json.loads(content)
    if not isinstance(answer, dict) or (status >= 300 and not {"code", "detail"} <= answer.keys()):
        raise kind("answer-invalid", f"the answer (HTTP {status}) is not one of girginosvm", "check address and port")
    if status < 300:
        return answer
    if answer["code"] == "too-many":  # a team's changes are limited, and one more is allowed each second
        kind = TemporaryProblem
    further = [
        f"{error['pointer'].lstrip('/')}: {error['detail']}"
        for error in answer.get("errors", ())
        if error["detail"] not in answer["detail"]
    ]
    raise kind(answer["code"], "; ".join([answer["detail"], *further]), answer.get("hint", ""))


def _parse_url(url: str) -> tuple[str, int]:
    hint = "set api_url or GIRGINOSVM_API to an address such as https://192.0.2.11:1996"
    with contextlib.suppress(ValueError):
        parts = urlsplit(url.strip())
        if parts.scheme == "http":
            raise Problem("url-not-encrypted", "the token must not be sent without TLS", hint)
        if parts.scheme == "https" and parts.hostname and " " not in parts.hostname:
            return parts.hostname.encode("idna").decode(), parts.port or _DEFAULT_PORT
    raise Problem("url-invalid", "the address of the API is missing or invalid", hint)


def _clean_token(text: str) -> str:
    """Check the token here, because ``http.client`` would quote an invalid one in its error."""
    token = text.lstrip("\ufeff").strip()
    if not re.fullmatch(r"[!-~]+", token):
        raise Problem(
            "token-invalid",
            "the token is missing, or is not one word in ASCII",
            "set api_token or GIRGINOSVM_API_TOKEN; girginosvm token create makes one",
        )
    return token


def _tls_context(ca_file: str | None) -> ssl.SSLContext:
    if not ca_file:
        return ssl.create_default_context()
    try:
        data = Path(ca_file).read_bytes()
        if re.match(rb"0\x82..0", data, re.DOTALL):  # a certificate in DER
            return ssl.create_default_context(cadata=data)
        # This drops a byte-order mark and the zero bytes of UTF-16, which OpenSSL does not accept.
        certificates = data.decode("ascii", errors="ignore").replace("\0", "")
        if "CERTIFICATE-----" not in certificates:
            raise ValueError("it contains no certificate in PEM or DER; convert PKCS#7 and PKCS#12 with openssl")
        return ssl.create_default_context(cadata=certificates)
    except (OSError, ValueError) as error:
        hint = "copy /var/lib/girginosvm/pki/ca.crt from a node"
        raise Problem("ca-unreadable", f"cannot read the CA file {ca_file}: {error}", hint) from error
