"""Finds the VMs of a page with the indexes of ``vm_list``.

SQLite has no statistics here, and could not know how many VMs match a filter. So the search tries the cheap ways one
after the other, each with a limit, and names the index in every statement.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from girginosvm.core.action import ListParameters
from girginosvm.core.parsing.conditions import parse_condition
from girginosvm.features.shared.selector import Condition
from girginosvm.features.vm.vm_list.source import json_list
from girginosvm.state.pagination import ListFields, SqlCondition, decode_cursor, filter_conditions, sort_order
from girginosvm.state.reader import Reader

WORD_LISTS: Final = frozenset({"addresses", "macs", "network", "tags"})
_ALWAYS_TRUE: Final = "CAST(1 AS INTEGER)"  # all VMs in the table are managed; with a type, it equals the text "1"
_FLAG_COLUMNS: Final = {name: name for name in ("agent", "suspended", "restart_needed", "delete_protection")} | {
    "ours": _ALWAYS_TRUE
}
_NUMBER_COLUMNS: Final = (
    _FLAG_COLUMNS | {name: name for name in ("vcpu", "memory_mb", "disk_gb")} | {"created_at": "created_at_ms"}
)
_COLUMNS: Final = (
    _NUMBER_COLUMNS
    | {name: name for name in ("id", "name", "state", "desired", "firmware", "acceleration", "plan", "external_id")}
    | {name: name for name in ("addresses", "macs", "tags")}
    | {name: f"{name}_name" for name in ("project", "customer", "node", "image")}
    | {"network": "networks", "state_reason": "reason"}
)
FIELDS: Final = ListFields(
    _COLUMNS, frozenset(_COLUMNS), WORD_LISTS, frozenset(_NUMBER_COLUMNS), frozenset(_FLAG_COLUMNS)
)
_FIELDS_ON_STALE_NODES: Final = FIELDS._replace(columns=_COLUMNS | {"state": "last_state"})
_SORT_COLUMNS: Final = {"": "created_index", "addresses": "address_order", "ours": "id"}
# In these fields nearly every VM has a value of its own.
_UNIQUE_FIELDS: Final = frozenset({"id", "name", "external_id", "macs", "addresses", "created_at"})
_UNSETTLED: Final = """last_state <> state
  AND node_name IN (SELECT name FROM node WHERE id IN (SELECT value FROM json_each(?)))"""
_OWNERS: Final = {
    "macs": "SELECT vm FROM vm_nic WHERE mac = ?",
    "addresses": """SELECT vm FROM vm_nic WHERE address = ? UNION ALL SELECT vm FROM lease6 WHERE text = ?
      UNION ALL SELECT vm_nic.vm FROM lease CROSS JOIN vm_nic USING (mac) WHERE text = ?""",
}
_AMONG_ROWS: Final = "rowid IN (SELECT value FROM json_each(?))"

# The limits of the ways to search. Reading a row takes about 40 times as long as reading an entry of an index.
_SHORT_WALK: Final = 6  # rows for each VM of the page
_LONG_WALK: Final = 100
_FEW_MATCHES: Final = 800
_MANY_MATCHES: Final = 10_000
_MANY_VALUES: Final = 3000


def find_candidates(
    reader: Reader,
    request: ListParameters,
    stale_nodes: Sequence[str],
    *,
    customer: str,
    only_of_customers: bool,
    among: Condition | None = None,
) -> list[str]:
    """Return IDs among which are the managed VMs of a page and the first one after it, in any order.

    Raises Invalid ``list-invalid``.
    """
    scope = [*_scope(customer, only_of_customers=only_of_customers), *_visible_projects(reader), *_selected(among)]
    conditions = [*_owners_of_addresses(request), *_conditions(request, FIELDS), *scope]
    order = _order(request, FIELDS, conditions)
    if reader.row_filter and order.column == "name" and len(conditions) == 1:
        return _visible_by_name(reader, order, request.limit + 1)
    if not stale_nodes or (order.column != "state" and all(each.field != "state" for each in conditions)):
        return _Search(reader, order, request.limit + 1).find(conditions)
    # A few VMs are shown in another state while their node does not respond. They are searched by themselves.
    unsettled = SqlCondition("", _UNSETTLED, (json_list(stale_nodes),))
    settled = unsettled._replace(sql=f"NOT ({_UNSETTLED})")
    by_last_state = _Search(reader, _order(request, _FIELDS_ON_STALE_NODES, ()), request.limit + 1)
    return [
        *_Search(reader, order, request.limit + 1).find([*conditions, settled]),
        *by_last_state.select(
            "INDEXED BY vm_list_unsettled", [*_conditions(request, _FIELDS_ON_STALE_NODES), *scope, unsettled]
        ),
    ]


def within_scope(
    reader: Reader, vms: Sequence[str], *, customer: str, only_of_customers: bool, among: Condition | None = None
) -> list[str]:
    """Return those of the VMs that a list for this customer, or for all customers, may have."""
    scope = [*_scope(customer, only_of_customers=only_of_customers), *_visible_projects(reader), *_selected(among)]
    where = " AND ".join(["id IN (SELECT value FROM json_each(?))", *(each.sql for each in scope)])
    params = (json_list(vms), *(value for each in scope for value in each.params))
    return reader.column(f"SELECT id FROM vm_list WHERE {where} ORDER BY id", params)


def _scope(customer: str, *, only_of_customers: bool) -> list[SqlCondition]:
    if customer:
        sql = "customer_name = (SELECT name FROM customer WHERE id = ?)"
        return [SqlCondition("customer", sql, (customer,), is_range=True, is_equality=True)]
    return [SqlCondition("customer", "customer_name > ''", (), is_range=True)] if only_of_customers else []


def _selected(among: Condition | None) -> list[SqlCondition]:
    if among is None:
        return []
    return [SqlCondition("", f"EXISTS (SELECT 1 FROM vm WHERE vm.id = vm_list.id AND {among.sql})", among.values)]


def _visible_projects(reader: Reader) -> list[SqlCondition]:
    """Return the condition for a user of single projects. The reader does not filter ``vm_list``, for its indexes."""
    if reader.row_filter is None:
        return []
    projects = reader.row_filter.projects
    sql = f"project_name IN ({', '.join('?' * len(projects)) or 'NULL'})"
    return [SqlCondition("project", sql, projects, is_range=True, is_equality=len(projects) == 1)]


def _conditions(request: ListParameters, fields: ListFields) -> list[SqlCondition]:
    """Return the filter as SQL. No condition on the node is true for a VM whose node is unknown."""
    return [
        each._replace(sql=f"{each.sql} AND node_name <> ''") if each.field == "node" else each
        for each in filter_conditions(request, fields)
    ]


def _owners_of_addresses(request: ListParameters) -> list[SqlCondition]:
    """Return conditions that follow from a search for an address, and find it without reading those of all VMs."""
    parsed = filter(None, map(parse_condition, request.filter.split(",")))
    return [
        SqlCondition("id", f"id IN ({_OWNERS[field]})", (value.split(" ")[0],) * _OWNERS[field].count("?"), True)
        for field, operator, value in parsed
        if field in _OWNERS and operator == "=" and value
    ]


class _Order(NamedTuple):
    """The sort order of a list. ``after``: the value of ``column`` and the ID of the last VM on the page before.

    ``is_fixed``: the filter allows only one value of the column.
    """

    column: str
    descending: bool
    after: tuple[Any, str] | None
    is_fixed: bool

    @property
    def index_columns(self) -> tuple[str, ...]:
        """The columns by which the VMs are sorted in the index."""
        return ("id",) if self.column == "id" else ("id_start",) if self.is_fixed else (self.column, "id_start")

    def by(self, columns: Sequence[str]) -> str:
        """Return the clause that sorts by these columns."""
        return "ORDER BY " + ", ".join(f"{name} DESC" if self.descending else name for name in columns)

    def compare_index(self, operator: str, values: Mapping[str, Any]) -> SqlCondition:
        """Return a comparison of the entries of the index with these values of its columns."""
        columns = self.index_columns
        sql = f"({', '.join(columns)}) {operator} ({', '.join('?' * len(columns))})"
        return SqlCondition("", sql, tuple(values[name] for name in columns))

    def start_in_index(self) -> list[SqlCondition]:
        """Return the condition that skips the pages before, except for VMs whose IDs begin alike."""
        if self.after is None:
            return []
        values = {self.column: self.after[0], "id_start": self.after[1][:4]}
        return [self.compare_index("<=" if self.descending else ">=", values)]

    def exact_start(self) -> list[SqlCondition]:
        """Return the condition that skips the pages before. Its `+` keeps SQLite from preferring it for the index."""
        sql = f"(+{self.column}, id) {'<' if self.descending else '>'} (?, ?)"
        return [] if self.after is None else [SqlCondition("", sql, self.after)]


def _order(request: ListParameters, fields: ListFields, conditions: Sequence[SqlCondition]) -> _Order:
    field, descending = sort_order(request, fields.columns)
    after = decode_cursor(request) if request.cursor else None
    if field == "ours" and after is not None:  # after an unmanaged VM come all managed ones, or none
        after = (after[1], after[1]) if after[0] else None
    column = _SORT_COLUMNS.get(field) or fields.columns[field]
    is_fixed = any(each.is_equality and fields.columns[each.field] == column for each in conditions)
    return _Order(column, descending, after, is_fixed)


def _visible_by_name(reader: Reader, order: _Order, count: int) -> list[str]:
    """Return the first VMs that a filtered reader has. Only the table ``vm`` has an index of the names by project."""
    after = f"WHERE (name, id) {'<' if order.descending else '>'} (?, ?)" if order.after else ""
    return reader.column(f"SELECT id FROM vm {after} {order.by(('name', 'id'))} LIMIT ?", (*(order.after or ()), count))


def _index_of(column: str) -> str:
    return "INDEXED BY " + ("sqlite_autoindex_vm_list_1" if column in ("id", _ALWAYS_TRUE) else f"vm_list_{column}")


def _search_cost(condition: SqlCondition) -> int:
    """Rank a condition: one value is likely to have few VMs, and without a range a whole index has to be read."""
    return 0 if condition.is_equality else 1 if condition.is_range else 2


def _where(conditions: Sequence[SqlCondition]) -> tuple[str, list[Any]]:
    sql = " AND ".join(each.sql for each in conditions) or "true"
    return f"WHERE {sql}", [value for each in conditions for value in each.params]


class _Search:
    """Finds the first ``count`` VMs in an order."""

    def __init__(self, reader: Reader, order: _Order, count: int) -> None:
        self._reader, self._order, self._count = reader, order, count

    def find(self, conditions: Sequence[SqlCondition]) -> list[str]:
        """Return the IDs of the first VMs that meet the conditions."""
        first, is_complete = self._walk(conditions, _SHORT_WALK)
        if not is_complete and self._sees_few_vms():
            return self.select(_index_of("project_name"), conditions)
        if not is_complete and len(first) * _LONG_WALK >= 1.5 * self._count * _SHORT_WALK:  # it is likely to be enough
            first, is_complete = self._walk(conditions, _LONG_WALK)
        if is_complete:
            return first
        in_ranges = [self._as_ranges(each) for each in conditions]
        found = self._find_in_order_of_creation(in_ranges)
        if found is None:
            found = self._find_by_rarest_field(in_ranges)
        return self.select("NOT INDEXED", conditions) if found is None else found

    def select(self, index: str, conditions: Sequence[SqlCondition]) -> list[str]:
        """Return the IDs of the first VMs that meet the conditions, read with this index."""
        where, params = _where([*conditions, *self._order.exact_start()])
        order_by = self._order.by((*self._order.index_columns, "id"))
        return self._reader.column(f"SELECT id FROM vm_list {index} {where} {order_by} LIMIT ?", (*params, self._count))

    def _sees_few_vms(self) -> bool:
        """Return whether the reader is limited to projects that are so small that all their VMs can be read."""
        if not (self._reader.row_filter and self._reader.row_filter.projects):
            return False
        return self._reader.one("SELECT 1 FROM vm LIMIT 1 OFFSET ?", (_FEW_MATCHES,)) is None

    def _select_in_order(self, conditions: Sequence[SqlCondition]) -> list[str]:
        return self.select(_index_of(self._order.column), [*self._order.start_in_index(), *conditions])

    def _walk(self, conditions: Sequence[SqlCondition], rows_per_vm: int) -> tuple[list[str], bool]:
        """Read a limited number of rows in the sort order. Return the VMs that match, and whether that is all."""
        order = self._order
        in_index = [each for each in conditions if _COLUMNS.get(each.field) == order.column]
        if len(in_index) == len(conditions):
            return self._select_in_order(conditions), True
        where, params = _where([*order.start_in_index(), *in_index])
        last = self._reader.one(
            f"SELECT {', '.join(order.index_columns)} FROM vm_list {_index_of(order.column)} {where} "
            f"{order.by(order.index_columns)} LIMIT 1 OFFSET ?",
            (*params, self._count * rows_per_vm),
        )
        if last is None:
            return self._select_in_order(conditions), True
        end = order.compare_index(">=" if order.descending else "<=", last)
        found = self._select_in_order([end, *conditions])
        return found, len(found) == self._count

    def _as_ranges(self, condition: SqlCondition) -> SqlCondition:
        """Replace a condition such as `state~ing` by the values that meet it, if the field has few different ones."""
        if condition.is_range or condition.field in ("", "ours", *_UNIQUE_FIELDS):
            return condition
        column = _COLUMNS[condition.field]
        (found,) = self._reader.all(
            f"WITH RECURSIVE known({column}) AS (SELECT min({column}) FROM vm_list UNION ALL "
            f"SELECT (SELECT min({column}) FROM vm_list WHERE {column} > known.{column}) FROM known "
            f"WHERE {column} IS NOT NULL LIMIT {_MANY_VALUES}) "
            f"SELECT count(*) AS count, json_group_array({column}) FILTER (WHERE {condition.sql}) AS fitting "
            "FROM known",
            condition.params,
        )
        if found["count"] == _MANY_VALUES:
            return condition
        sql = f"{column} IN (SELECT value FROM json_each(?))"
        return SqlCondition(condition.field, sql, (found["fitting"],), is_range=True)

    def _find_in_order_of_creation(self, conditions: Sequence[SqlCondition]) -> list[str] | None:
        """Sort the entries of an index, if the filter has only one field. Return None if that is not possible."""
        order, field = self._order, conditions[0].field
        if order.column != "created_index" or field in ("", "id") or any(each.field != field for each in conditions):
            return None
        where, params = _where([*conditions, *order.start_in_index()])
        limit = 2 * self._count
        entries = self._reader.all(
            f"SELECT rowid AS number, created_index, id_start FROM vm_list {_index_of(_COLUMNS[field])} {where} "
            f"{order.by(order.index_columns)} LIMIT ?",
            (*params, limit),
        )
        chosen = SqlCondition("", _AMONG_ROWS, (json_list([entry["number"] for entry in entries]),))
        if len(entries) < limit:
            return self.select("NOT INDEXED", [chosen])
        # The limit may have cut through entries that tie, so those are left out.
        found = self.select("NOT INDEXED", [chosen, order.compare_index(">" if order.descending else "<", entries[-1])])
        return found if len(found) == self._count else None

    def _find_by_rarest_field(self, conditions: Sequence[SqlCondition]) -> list[str] | None:
        """Read only the rows that the index of one field yields. Return None if each field has too many of them."""
        fields = dict.fromkeys(each.field for each in sorted(conditions, key=_search_cost))
        fewest, rows = _MANY_MATCHES, None
        for field in filter(None, fields):
            where, params = _where([each for each in conditions if each.field == field])
            matches = f"SELECT rowid AS number FROM vm_list {_index_of(_COLUMNS[field])} {where} LIMIT ?"
            (found,) = self._reader.all(
                f"SELECT count(*) AS count, json_group_array(number) AS rows FROM ({matches})", (*params, fewest)
            )
            if found["count"] < fewest:
                fewest, rows = found["count"], found["rows"]
            if fewest <= _FEW_MATCHES:
                break
        if rows is None:
            return None
        chosen = SqlCondition("", _AMONG_ROWS, (rows,))
        if fewest <= _FEW_MATCHES:
            return self.select("NOT INDEXED", [chosen, *conditions])
        return self._select_in_order([chosen._replace(sql=f"+{chosen.sql}"), *conditions])
