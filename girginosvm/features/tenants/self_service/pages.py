"""Divides the lists of tenants into pages."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import ListParameters
from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import TenantQuery
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.visibility.timeline import Timeline

# With strict contracts. The agent does nothing else while it makes a page.
MAX_ROWS: Final = 100


class PageQuery(TenantQuery, frozen=True, kw_only=True):
    """A list in a fixed order. Tenants cannot filter it or sort it differently, because not every such query could use
    an index.
    """

    limit: Annotated[int, field("Maximum number of rows.", ge=1, le=200)] = 50
    cursor: Annotated[str, field("Get the next page: the value `next` of the previous page.", max_length=4096)] = ""

    def load[R: Record](
        self, kind: type[R], reader: Reader, sql: str, *params: str, order: str, timeline: Timeline = ()
    ) -> tuple[list[R], str]:
        """Return one page and the cursor of the next. ``order`` is a column, with ``-`` for descending order."""
        limit = MAX_ROWS if self.limit > MAX_ROWS and has_strict_contracts(reader) else self.limit
        column, request = order.removeprefix("-"), ListParameters(limit=limit, cursor=self.cursor, sort=order)
        return load_page(kind, reader, sql, {column: column}, request, sql_params=params, timeline=timeline)
