"""The addresses to which an OpenID Connect provider sends browsers back. They are below the public URLs of centers.

Each provider has a path of its own, so that the code of one cannot be sent to another (RFC 9700, 4.4.2.2).
"""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import service as centers
from girginosvm.state.reader import Reader


def center_host(reader: Reader) -> str:
    """Return the host name under which users know this cluster, or an empty text if it has no center."""
    return next((centers.host_of(center.public_url) for center in centers.list_centers(reader)), "")


def all_uris(reader: Reader, provider: str) -> list[str]:
    """Return the redirect URIs that have to be registered at a provider."""
    return [_uri(origin, provider) for origin in _origins(reader)]


def uri_at(reader: Reader, provider: str, origin: str) -> str:
    """Return the redirect URI for a browser at ``origin``. Raises Conflict ``provider-address`` elsewhere."""
    origins = _origins(reader)
    if not origins:
        raise no_center()
    if _normalize(origin) not in origins:
        detail = phrase("this provider works only at the address of a center: open {url}", url=origins[0])
        raise Conflict("provider-address", detail)
    return _uri(_normalize(origin), provider)


def no_center() -> Conflict:
    """Return the error for a cluster that has no redirect URI."""
    detail = phrase("OpenID Connect needs the public URL of a center, and the cluster has no center")
    return Conflict("provider-address", detail, hint="girginosvm cluster center promote --help")


def _origins(reader: Reader) -> list[str]:
    return sorted({_normalize(center.public_url) for center in centers.list_centers(reader)})


def _normalize(url: str) -> str:
    return url.lower().rstrip("/").removesuffix(":443")


def _uri(origin: str, provider: str) -> str:
    return f"{origin}/sign-in-{provider}"
