"""An LDAP directory (slapd) and an OpenID Connect provider (oidc-provider-mock) on loopback, both with TLS."""

from __future__ import annotations

import contextlib
import http.client
import json
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest

from tests.support.certificates import Authority
from tests.support.lab.namespaces import wait_until
from tests.support.ports import free_port

# The mark for tests with the provider, which uses deprecated parts of its library.
OLD_AUTHLIB = pytest.mark.filterwarnings("ignore:get_jwt_config:DeprecationWarning")
BASE_DN = "dc=example,dc=com"
SEARCH_DN = f"cn=search,{BASE_DN}"
SEARCH_PASSWORD = "the searcher's pass (word)"
USER_PASSWORD = "şifre of the directory"
_MEMBERS = {"vm-admins": ("ada", "lin"), "Destek Ekibi": ("ada", "ayşe", "max")}
_USERS = ("ada", "ayşe", "lin", "max", "guest")
_CONFIGURATION = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
include /etc/ldap/schema/nis.schema
{schema}
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCertificateFile {certificate}
TLSCertificateKeyFile {certificate}
# As Active Directory does, accept a name without a password as an anonymous bind.
allow bind_anon_dn
database mdb
suffix "{base}"
directory {folder}
dbnosync
access to attrs=userPassword by anonymous auth
access to * by users read
{overlays}
"""


def oathtool(secret: str, wall_ms: float) -> str:
    """Return the code that an authenticator app shows at a time."""
    command = ["oathtool", "--totp", "--base32", f"--now=@{int(wall_ms // 1000)}", secret]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


class Directory(NamedTuple):
    """The addresses of a running slapd, and the certificate of its CA."""

    url: str
    start_tls_url: str
    ca_cert: str

    def provider(self, name: str) -> dict[str, Any]:
        """Return the body of the request that adds this directory as a provider."""
        return {
            "name": name,
            "kind": "ldap",
            "server": self.url,
            "ca_cert": self.ca_cert,
            "base_dn": BASE_DN,
            "bind_dn": SEARCH_DN,
            "bind_password": SEARCH_PASSWORD,
            "map": ["VM-Admins=admin", f"cn=destek ekibi,{BASE_DN}=viewer"],
        }


def _entries() -> str:
    entries = [
        f"dn: {BASE_DN}\nobjectClass: organization\nobjectClass: dcObject\no: example",
        f"dn: {SEARCH_DN}\nobjectClass: person\nsn: search\nuserPassword: {SEARCH_PASSWORD}",
    ]
    entries += [
        f"dn: uid={user},{BASE_DN}\nobjectClass: inetOrgPerson\ncn: {user}\nsn: {user}\nuserPassword: {USER_PASSWORD}"
        for user in _USERS
    ]
    entries += [
        f"dn: cn={group},{BASE_DN}\nobjectClass: groupOfNames" + "".join(f"\nmember: uid={u},{BASE_DN}" for u in users)
        for group, users in _MEMBERS.items()
    ]
    return "\n\n".join(entries) + "\n"


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def run_directory(folder: Path, entries: str = "", *, schema: str = "", overlays: str = "") -> Iterator[Directory]:
    """Run slapd with its files in an empty folder. ``entries`` (LDIF) replace the usual ones."""
    authority, configuration = Authority(folder, "directory"), folder / "slapd.conf"
    certificate = folder / "directory" / "nobody.pem"
    authority.credentials()
    values = {"certificate": certificate, "base": BASE_DN, "folder": folder, "schema": schema, "overlays": overlays}
    configuration.write_text(_CONFIGURATION.format(**values))
    subprocess.run(["/usr/sbin/slapadd", "-q", "-f", configuration], input=(entries or _entries()).encode(), check=True)
    ports = free_port(), free_port()
    urls = f"ldaps://127.0.0.1:{ports[0]}", f"ldap://127.0.0.1:{ports[1]}"
    with subprocess.Popen(["/usr/sbin/slapd", "-d", "0", "-f", configuration, "-h", " ".join(urls)]) as server:
        try:
            wait_until(lambda: all(map(_listens, ports)), 30, "slapd")
            yield Directory(*urls, authority.ca.read_text())
        finally:
            server.kill()


class OidcProvider(NamedTuple):
    """A running provider that knows only the clients which were registered."""

    url: str
    ca_cert: str

    def provider(self, name: str, redirect_uri: str) -> dict[str, Any]:
        """Register a client, and return the body of the request that adds this provider."""
        client = json.loads(self._send("POST", "/oauth2/clients", {"redirect_uris": [redirect_uri]})[1])
        return {
            "name": name,
            "kind": "oidc",
            "server": self.url,
            "ca_cert": self.ca_cert,
            "client_id": client["client_id"],
            "client_secret": client["client_secret"],
            "map": ["vm-admins=admin", "support=viewer"],
        }

    def set_user(self, subject: str, **claims: Any) -> None:
        """Create a user, or replace its claims."""
        self._send("PUT", f"/users/{subject}", claims)

    def authorize(self, url: str, subject: str) -> dict[str, str]:
        """Sign in on the provider's page, and return the parameters with which a browser would return."""
        location, _ = self._send("POST", url.removeprefix(self.url), urlencode({"sub": subject}))
        return dict(parse_qsl(urlsplit(location).query))

    def _send(self, method: str, path: str, body: str | dict[str, Any]) -> tuple[str, bytes]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=self.ca_cert)
        kind = "application/x-www-form-urlencoded" if isinstance(body, str) else "application/json"
        with contextlib.closing(http.client.HTTPSConnection(urlsplit(self.url).netloc, context=context)) as client:
            client.request(method, path, body if isinstance(body, str) else json.dumps(body), {"Content-Type": kind})
            answer = client.getresponse()
            content = answer.read()
        assert answer.status < 400, content
        return answer.headers.get("Location", ""), content


@contextlib.contextmanager
def run_oidc_provider(folder: Path) -> Iterator[OidcProvider]:
    """Run the provider in a thread, with its certificates in an empty folder."""
    import oidc_provider_mock  # slow to import
    from werkzeug.serving import make_server

    authority = Authority(folder, "provider")
    authority.credentials()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "provider" / "nobody.pem")
    application = oidc_provider_mock.app(require_client_registration=True, require_nonce=True)
    server = make_server("127.0.0.1", 0, application, threaded=True)
    # With the handshake in the thread of each connection, one that a browser leaves idle delays no other.
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    server.ssl_context = context
    thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    try:
        yield OidcProvider(f"https://127.0.0.1:{server.server_port}", authority.ca.read_text())
    finally:
        server.shutdown()
        thread.join()
