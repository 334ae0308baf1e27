"""Requests for single versions of an object in a bucket. rclone does not pass on how a server answers them.

They are signed as Amazon's API reference describes under "Signature Calculations for the Authorization Header".
"""

from __future__ import annotations

import base64
import hashlib
import hmac
from datetime import UTC, datetime
from http import HTTPStatus
from urllib.parse import quote, urlsplit

from girginosvm.backup.stores.files import TransferError
from girginosvm.backup.stores.web_client import WebClient
from girginosvm.core.backup.destinations import DestinationSpec


class S3Object:
    """The object at a path below a destination."""

    def __init__(self, spec: DestinationSpec, path: str) -> None:
        self._spec = spec
        self._region = spec.region or "us-east-1"
        address = urlsplit(spec.url or f"https://s3.{self._region}.amazonaws.com")
        parts = [spec.bucket, spec.path, path]
        if spec.bucket_in_host:
            address = address._replace(netloc=f"{parts.pop(0)}.{address.netloc}")
        self._web = WebClient(address.geturl(), spec.ca_cert)
        self._target = quote(f"/{'/'.join(filter(None, parts))}")

    def require(self, method: str, body: bytes = b"") -> str:
        """Return the version that a request has created, if any. Raises TransferError unless it succeeds."""
        headers = {"content-md5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}
        status, version = self.send(method, "", headers if body else {}, body)
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            raise TransferError(f"{method} {self._target}: {status}")
        return "" if version == "null" else version

    def send(
        self, method: str, version: str, headers: dict[str, str] | None = None, body: bytes = b""
    ) -> tuple[int, str]:
        """Return the status of the answer, and the version that it names. Headers must be in lower case."""
        query = f"versionId={quote(version, safe='')}" if version else ""
        signed = self._sign(method, query, headers or {}, body)
        with self._web.request(method, f"{self._target}?{query}".rstrip("?"), signed, body or None) as response:
            return response.status, response.getheader("x-amz-version-id", "")

    def _sign(self, method: str, query: str, headers: dict[str, str], body: bytes) -> dict[str, str]:
        time, content = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}", hashlib.sha256(body).hexdigest()
        headers = headers | {"x-amz-content-sha256": content, "x-amz-date": time}
        covered = dict(sorted((headers | {"host": self._web.host}).items()))
        lines, names = "".join(f"{name}:{value}\n" for name, value in covered.items()), ";".join(covered)
        request = "\n".join((method, f"{self._web.path}{self._target}", query, lines, names, content))
        scope = time[:8], self._region, "s3", "aws4_request"
        text = "\n".join(("AWS4-HMAC-SHA256", time, "/".join(scope), hashlib.sha256(request.encode()).hexdigest()))
        signature = f"AWS4{self._spec.secrets.get('secret_key', '')}".encode()
        for part in (*scope, text):
            signature = hmac.digest(signature, part.encode(), "sha256")
        credential = "/".join((self._spec.access_key, *scope))
        value = f"AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature.hex()}"
        return headers | {"Authorization": value}
