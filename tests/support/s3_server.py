"""An S3 server with one bucket in memory, which refuses what Amazon's API reference and user guide say S3 refuses.

It checks signatures (version 4), checksums, the rights of the key, and the sizes of parts. The bucket keeps versions,
which object lock protects for a default period. It is encrypted as with KMS, so an ETag is no MD5. Lists have short
pages, which S3 is free to send.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import hmac
import re
import secrets
import socket
import ssl
import sys
import threading
import time
from dataclasses import dataclass, field
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import pairwise
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.sax.saxutils import escape

DAY_S = 86_400
_PAGE = 3
_MIN_PART_BYTES = 5 << 20
_AUTHORIZATION = re.compile(r"AWS4-HMAC-SHA256 Credential=([^/]+)/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)")
Reply = tuple[int, bytes, dict[str, str]]


class RefusedError(Exception):
    """Has the status and the code of the error."""


@dataclass
class Version:
    """``data`` is None for a delete marker."""

    data: bytes | None
    created_s: float
    locked_until_s: float = 0
    id: str = field(default_factory=lambda: secrets.token_hex(16))


@dataclass
class Bucket:
    """``actions``: what the key may do; None is everything. ``needs_host_name``: requests by path are refused.

    Amazon repeats its answer if an upload is completed twice. With ``forgets_uploads``, that is refused, as in MinIO.
    The answers to the next ``lost_completions`` completions are cut off.
    """

    name: str
    access_key: str
    secret_key: str
    retention_days: int = 30
    actions: set[str] | None = None
    needs_host_name: bool = False
    forgets_uploads: bool = False
    lost_completions: int = 0
    ahead_s: float = 0
    versions: dict[str, list[Version]] = field(default_factory=dict)  # the oldest first
    uploads: dict[str, tuple[float, dict[int, bytes]]] = field(default_factory=dict)
    completions: dict[tuple[str, bytes], Reply] = field(default_factory=dict)  # by upload and list of parts
    refusals: list[str] = field(default_factory=list)  # of requests that changed or would have changed something
    lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def now_s(self) -> float:
        return time.time() + self.ahead_s

    def files(self) -> dict[str, bytes]:
        """Return the current versions."""
        return {key: data for key, versions in self.versions.items() if (data := versions[-1].data) is not None}

    def add(self, key: str, data: bytes | None) -> Version:
        version = Version(data, self.now_s, 0 if data is None else self.now_s + self.retention_days * DAY_S)
        self.versions.setdefault(key, []).append(version)
        return version

    def run_lifecycle(self, rule: dict[str, Any], after_days: int) -> None:
        """Let time pass, and apply a rule. It cannot remove a locked version."""
        self.ahead_s += after_days * DAY_S
        assert (rule["Status"], rule["Filter"], rule["Expiration"].keys()) == (
            "Enabled",
            {},
            {"ExpiredObjectDeleteMarker"},
        )
        replaced_s = self.now_s - rule["NoncurrentVersionExpiration"]["NoncurrentDays"] * DAY_S
        for key, versions in list(self.versions.items()):
            versions[:-1] = [
                old
                for old, successor in pairwise(versions)
                if successor.created_s > replaced_s or old.locked_until_s > self.now_s
            ]
            if rule["Expiration"]["ExpiredObjectDeleteMarker"] and [each.data for each in versions] == [None]:
                del self.versions[key]
        begun_s = self.now_s - rule["AbortIncompleteMultipartUpload"]["DaysAfterInitiation"] * DAY_S
        self.uploads = {name: upload for name, upload in self.uploads.items() if upload[0] > begun_s}


class S3Server(ThreadingHTTPServer):
    """Serves a bucket on loopback until ``stop``."""

    request_queue_size = 64

    def __init__(self, port: int, bucket: Bucket, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        self.bucket, self.sessions = bucket, set()
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exception(), OSError):  # the client was killed, or does not trust the certificate
            super().handle_error(request, client_address)

    def stop(self) -> None:
        self.shutdown()
        self.server_close()
        for session in list(self.sessions):
            with contextlib.suppress(OSError):
                session.shutdown(socket.SHUT_RDWR)


def _element(name: str, *children: str, **texts: object) -> str:
    inside = "".join(f"<{tag}>{escape(str(text))}</{tag}>" for tag, text in texts.items())
    return f"<{name}>{inside}{''.join(children)}</{name}>"


def _document(name: str, *children: str, **texts: object) -> Reply:
    return 200, _element(name, *children, **texts).encode(), {}


def _describe(tag: str, key: str, version: Version, **more: object) -> str:
    modified = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(version.created_s))
    return _element(tag, Key=key, Size=len(version.data or b""), LastModified=modified, **more)


def _headers_of(version: Version) -> dict[str, str]:
    modified = formatdate(version.created_s, usegmt=True)
    return {"ETag": f'"{version.id}-1"', "Last-Modified": modified, "x-amz-version-id": version.id}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: S3Server

    def setup(self) -> None:
        super().setup()
        self.server.sessions.add(self.connection)

    def do_GET(self) -> None:
        self.bucket, address = self.server.bucket, urlsplit(self.path)
        self.query = dict(parse_qsl(address.query, keep_blank_values=True))
        self.data = self.rfile.read(length := int(self.headers.get("Content-Length", 0)))
        try:
            if len(self.data) != length:
                raise RefusedError(400, "IncompleteBody")
            self._check_signature(address.path)
            with self.bucket.lock:
                key = self._key(unquote(address.path))
                status, body, headers = self._on_object(key) if key else self._on_bucket()
        except RefusedError as refusal:
            (status, code), headers = refusal.args, {}
            body = _element("Error", Code=code, Message=code).encode()
            if self.command not in ("GET", "HEAD"):
                self.bucket.refusals.append(f"{self.command} {self.path}: {code}")
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.bucket.lost_completions and body.startswith(b"<CompleteMultipartUploadResult>"):
            self.bucket.lost_completions -= 1
            self.close_connection = True
        elif self.command != "HEAD":
            self.wfile.write(body)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def log_message(self, *_: object) -> None:
        pass

    def _check_signature(self, path: str) -> None:
        if not (given := _AUTHORIZATION.fullmatch(self.headers.get("Authorization", ""))):
            raise RefusedError(403, "AccessDenied")
        access_key, scope, names, signature = given.groups()
        if access_key != self.bucket.access_key:
            raise RefusedError(403, "InvalidAccessKeyId")
        query = "&".join(f"{quote(name, '')}={quote(value, '')}" for name, value in sorted(self.query.items()))
        headers = "".join(f"{name}:{' '.join(self.headers[name].split())}\n" for name in names.split(";"))
        content = self.headers["x-amz-content-sha256"]
        request = "\n".join((self.command, quote(unquote(path)), query, headers, names, content))
        text = (
            f"AWS4-HMAC-SHA256\n{self.headers['x-amz-date']}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        )
        digest = f"AWS4{self.bucket.secret_key}".encode()
        for part in (*scope.split("/"), text):
            digest = hmac.digest(digest, part.encode(), "sha256")
        if digest.hex() != signature:
            raise RefusedError(403, "SignatureDoesNotMatch")
        if content not in ("UNSIGNED-PAYLOAD", hashlib.sha256(self.data).hexdigest()):
            raise RefusedError(400, "XAmzContentSHA256Mismatch")

    def _key(self, path: str) -> str:
        if self.headers["Host"].startswith(f"{self.bucket.name}."):
            return path[1:]
        if self.bucket.needs_host_name:
            raise RefusedError(403, "SecondLevelDomainForbidden")  # as Alibaba Cloud answers
        name, _, key = path[1:].partition("/")
        if name != self.bucket.name:
            raise RefusedError(404, "NoSuchBucket")
        return key

    def _require(self, action: str) -> None:
        if self.bucket.actions is not None and f"s3:{action}" not in self.bucket.actions:
            raise RefusedError(403, "AccessDenied")

    def _on_bucket(self) -> Reply:
        if self.command not in ("GET", "HEAD"):
            raise RefusedError(501, "NotImplemented")
        if "location" in self.query:
            self._require("GetBucketLocation")
            return _document("LocationConstraint")
        if "versioning" in self.query:
            self._require("GetBucketVersioning")
            return _document("VersioningConfiguration", Status="Enabled")
        if "versions" in self.query:
            self._require("ListBucketVersions")
            entries = (
                _describe(
                    "DeleteMarker" if each.data is None else "Version",
                    key,
                    each,
                    VersionId=each.id,
                    IsLatest=str(not n).lower(),
                )
                for key, versions in sorted(self.bucket.versions.items())
                for n, each in enumerate(reversed(versions))
                if key.startswith(self.query.get("prefix", ""))
            )
            return _document("ListVersionsResult", *entries, IsTruncated="false")
        self._require("ListBucket")
        return self._list(self.query.get("prefix", ""), self.query.get("delimiter", ""))

    def _list(self, prefix: str, delimiter: str) -> Reply:
        entries, after = {}, self.query.get("continuation-token") or self.query.get("marker", "")
        for key in (key for key in self.bucket.files() if key.startswith(prefix)):
            if delimiter and (end := key.find(delimiter, len(prefix))) >= 0:
                entries[key[: end + 1]] = _element("CommonPrefixes", Prefix=key[: end + 1])
            else:
                entries[key] = _describe("Contents", key, self.bucket.versions[key][-1])
        names = sorted(name for name in entries if name > after)
        more: dict[str, str] = {"IsTruncated": "false"}
        if len(names) > _PAGE:
            more = {"IsTruncated": "true"}
            if self.query.get("list-type") == "2":
                more["NextContinuationToken"] = names[_PAGE - 1]
            elif delimiter:
                more["NextMarker"] = names[_PAGE - 1]
        return _document("ListBucketResult", *(entries[name] for name in names[:_PAGE]), **more)

    def _on_object(self, key: str) -> Reply:
        if self.command in ("GET", "HEAD"):
            return self._read(key)
        if self.command == "DELETE":
            return 204, b"", self._delete(key)
        self._require("PutObject")
        if self.headers.get("x-amz-acl"):
            self._require("PutObjectAcl")
        if "uploads" in self.query:
            self.bucket.uploads[upload := secrets.token_hex(8)] = (self.bucket.now_s, {})
            return _document("InitiateMultipartUploadResult", Bucket=self.bucket.name, Key=key, UploadId=upload)
        if self.command == "POST":
            return self._complete(key)
        self._check_checksum()
        if "uploadId" not in self.query:
            return 200, b"", _headers_of(self.bucket.add(key, self.data))
        self._parts()[int(self.query["partNumber"])] = self.data
        return 200, b"", {"ETag": f'"{secrets.token_hex(16)}"'}

    def _check_checksum(self) -> None:
        """S3 also takes other checksums. No client of the tests sends them, so they are not known here."""
        given = self.headers.get("Content-MD5")
        if given is None and self.bucket.retention_days:
            raise RefusedError(400, "InvalidRequest")
        if given not in (None, base64.b64encode(hashlib.md5(self.data).digest()).decode()):
            raise RefusedError(400, "BadDigest")

    def _parts(self) -> dict[int, bytes]:
        if self.query["uploadId"] not in self.bucket.uploads:
            raise RefusedError(404, "NoSuchUpload")
        return self.bucket.uploads[self.query["uploadId"]][1]

    def _complete(self, key: str) -> Reply:
        request = (self.query["uploadId"], self.data)
        if request not in self.bucket.completions or self.bucket.forgets_uploads:
            self.bucket.completions[request] = self._join_parts(key)
        return self.bucket.completions[request]

    def _join_parts(self, key: str) -> Reply:
        numbers, parts = [int(text) for text in re.findall(rb"<PartNumber>(\d+)<", self.data)], self._parts()
        if not numbers or numbers != sorted(numbers) or not parts.keys() >= set(numbers):
            raise RefusedError(400, "InvalidPart")
        if any(len(parts[number]) < _MIN_PART_BYTES for number in numbers[:-1]):
            raise RefusedError(400, "EntityTooSmall")
        del self.bucket.uploads[self.query["uploadId"]]
        headers = _headers_of(self.bucket.add(key, b"".join(parts[number] for number in numbers)))
        return 200, _element("CompleteMultipartUploadResult", Key=key, ETag=headers.pop("ETag")).encode(), headers

    def _version(self, key: str) -> Version:
        wanted = self.query.get("versionId")
        found = [each for each in self.bucket.versions.get(key, ()) if wanted in (None, each.id)]
        if not found:
            raise RefusedError(404, "NoSuchVersion" if wanted else "NoSuchKey")
        return found[-1]

    def _read(self, key: str) -> Reply:
        self._require("GetObjectVersion" if "versionId" in self.query else "GetObject")
        version = self._version(key)
        if (data := version.data) is None:
            raise RefusedError(404, "NoSuchKey")
        if not (part := re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))):
            return 200, data, _headers_of(version)
        first, last = int(part[1]), min(int(part[2] or len(data)), len(data) - 1)
        if first >= len(data):
            raise RefusedError(416, "InvalidRange")
        return (
            206,
            data[first : last + 1],
            _headers_of(version) | {"Content-Range": f"bytes {first}-{last}/{len(data)}"},
        )

    def _delete(self, key: str) -> dict[str, str]:
        if "uploadId" in self.query:
            self._require("AbortMultipartUpload")
            self.bucket.uploads.pop(self.query["uploadId"], None)
        elif "versionId" in self.query:
            self._require("DeleteObjectVersion")
            if (version := self._version(key)).locked_until_s > self.bucket.now_s:
                raise RefusedError(403, "AccessDenied")
            self.bucket.versions[key].remove(version)
            if not self.bucket.versions[key]:
                del self.bucket.versions[key]
        else:
            self._require("DeleteObject")
            return {"x-amz-delete-marker": "true", "x-amz-version-id": self.bucket.add(key, None).id}
        return {}
