"""The changes that the pages of a test have requested from the API."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Request


class SentRequests(list[Request]):
    """Has no reads, and no requests that sign in."""

    def record(self, request: Request) -> None:
        if request.method != "GET" and "/v1/auth/" not in request.url:
            self.append(request)

    def paths(self) -> list[tuple[str, str]]:
        """Return method and path of each request."""
        return [(request.method, urlsplit(request.url).path) for request in self]

    def last(self) -> tuple[str, str, Any]:
        """Return method, path and body of the last request. Fails if the API has refused it."""
        response = self[-1].response()
        assert response is not None
        assert response.ok, response.text()
        return *self.paths()[-1], self[-1].post_data_json
