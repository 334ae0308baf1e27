"""Serves the tenant portal: its pages and the operator's brand from memory, and the API through the agent."""

from __future__ import annotations

import hashlib
import ssl
from pathlib import Path
from typing import Final

from aiohttp import web

from girginosvm.core.errors import NotFound
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.brand import logo_media_type, support_url
from girginosvm.core.portal_files import PortalConfig
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.app import error_middleware
from girginosvm.http.listener import HttpListener, address_key
from girginosvm.http.pages import static
from girginosvm.http.portal import admission, tls
from girginosvm.http.portal.clients import TrustedProxies
from girginosvm.http.portal.proxy import AgentProxy

_MAX_CONNECTIONS: Final = 2048
MAX_CONNECTIONS_PER_ADDRESS: Final = 128
_LOGO_PATH: Final = "/v1/brand/logo"
_SHARED_LIST: Final = "shared_files.txt"


class PortalServer:
    """The web server of the portal's process. ``configure`` opens its port."""

    def __init__(self, agent_socket: Path, assets: Path, log: Logger) -> None:
        self._files = load_pages(assets)
        self._proxy = AgentProxy(agent_socket)
        self._file_budget = admission.Budget(*admission.FILES)
        self._proxies = TrustedProxies()
        self._brand: dict[str, str] = {}
        self._logo = b""
        self._tls: ssl.SSLContext
        self._listening_on: tuple[str, int] | None = None
        app = web.Application(middlewares=[error_middleware(log)])
        app.router.add_route("*", "/{path:.*}", self._handle)
        app.on_response_prepare.append(_add_security_headers)
        self._listener = HttpListener(
            app,
            max_connections=_MAX_CONNECTIONS,
            max_per_address=MAX_CONNECTIONS_PER_ADDRESS,
            is_proxy=lambda address: address in self._proxies,
        )

    async def configure(self, config: PortalConfig) -> None:
        """Use this configuration from now on; open connections stay. Raises OSError if the port cannot be opened."""
        self._tls = tls.server_context(config.chain, config.key)
        self._proxies = TrustedProxies(config.trusted_proxies)
        self._logo = config.logo if logo_media_type(config.logo) else b""
        self._brand = {
            "name": config.name,
            "colour": config.colour,
            "logo_url": f"{_LOGO_PATH}?v={hashlib.sha256(self._logo).hexdigest()[:16]}" if self._logo else "",
            "support": config.support,
            "support_url": support_url(config.support),
        }
        if self._listening_on == (config.bind, config.port):
            return
        if self._listening_on is not None:
            self._listener.close_port(self._listening_on[1])
            self._listening_on = None
        await self._listener.listen_tls(config.bind, config.port, lambda _: self._tls)
        self._listening_on = (config.bind, config.port)

    async def close(self) -> None:
        """Close the port and all connections."""
        await self._proxy.close()
        await self._listener.close()

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        address = self._proxies.client_address(request)
        if request.path.startswith("/v1/") and request.path not in ("/v1/brand", _LOGO_PATH):
            return await self._proxy.forward(request, address)
        self._file_budget.spend(address_key(address))
        if request.method not in ("GET", "HEAD"):
            raise web.HTTPMethodNotAllowed(request.method, ("GET", "HEAD"))
        if request.path == "/v1/brand":
            return web.json_response(self._brand, headers={"Cache-Control": "no-cache"})
        if request.path == _LOGO_PATH and self._logo:
            headers = {"Cache-Control": "max-age=86400", "Content-Security-Policy": "default-src 'none'; sandbox"}
            return web.Response(body=self._logo, content_type=logo_media_type(self._logo), headers=headers)
        response = static.serve(request, self._files)
        if response is None:
            raise NotFound("route-missing", phrase("the portal has no such page"))
        return response


def load_pages(assets: Path) -> dict[str, static.File]:
    """Return the files of the portal, and the styles, components and libraries that it shares with the panel."""
    lines = (assets / "portal" / _SHARED_LIST).read_text().splitlines()
    listed = {f"/{line}" for line in lines if line and not line.startswith("#")}
    folders = tuple(path for path in listed if path.endswith("/"))
    panel = static.load_files(assets / "web")
    files = {path: file for path, file in panel.items() if path in listed or path.startswith(folders)}
    files |= static.load_files(assets / "portal")
    del files[f"/{_SHARED_LIST}"]
    return files


async def _add_security_headers(_: web.Request, response: web.StreamResponse) -> None:
    """Add them to streams and WebSockets too, whose headers are sent before the middleware sees them."""
    response.headers.update(static.SECURITY_HEADERS)
    response.headers.setdefault("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
