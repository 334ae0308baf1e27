"""Filter, sort order and pages of lists, as SQL with bound values.

A cursor contains the sort key and the id of the last row on a page. Without a sort order the key is ``created_index``.
"""

from __future__ import annotations

import base64
import binascii
import functools
import hashlib
import re
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Annotated, Any, Final, NamedTuple

import msgspec

from girginosvm.core.action import ListParameters
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.conditions import Condition, parse_condition
from girginosvm.core.parsing.tags import normal_tag
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record, to_record
from girginosvm.state.sqlite import IN_ORDER, Row
from girginosvm.state.visibility.timeline import Timeline, all_entries, next_entries

MAX_FILTER_CHARACTERS: Final = 1000
_Integer = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]  # SQLite's range
_BOOLEANS: Final = {"true": "1", "false": "0", "yes": "1", "no": "0"}  # as they are stored
_NUMBER: Final = re.compile(r"-?[0-9]{1,18}(\.[0-9]{1,18})?")
_LIKE_WILDCARD: Final = re.compile(r"[%_\\]")
# Another condition inside a value: the user has not separated them with a comma.
_SECOND_CONDITION: Final = re.compile(r"(?:;|&|\s)\s*(\w+)\s*(?:!=|>=|<=|=|~|<|>)")
# The columns whose order is that of the log, and how many of their values belong to one entry.
_VALUES_PER_ENTRY: Final = {"created_index": 1, "position": 1_000_000}
# How many rows of a timeline are tried for each row of a page. A filter that leaves fewer reads the whole timeline.
_TIMELINE_ROWS: Final = (2, 16, 128)


class ListFields(NamedTuple):
    """The fields of a list, as ``fetch_page`` describes them.

    ``numbers``: those that are known to be integers. ``flags``: those among them that are true or false.
    """

    columns: dict[str, str]
    indexed: frozenset[str]
    word_lists: frozenset[str]
    numbers: frozenset[str] = frozenset()
    flags: frozenset[str] = frozenset()


class SqlCondition(NamedTuple):
    """One condition of a filter as SQL.

    ``is_range``: its rows are side by side in an index of the field. ``is_equality``: they all have the same value.
    """

    field: str
    sql: str
    params: tuple[Any, ...]
    is_range: bool = False
    is_equality: bool = False


def _list_error(pointer: str, detail: Message | str) -> Invalid:
    return Invalid("list-invalid", detail, errors=(field_error(pointer, detail),))


def fetch_page(
    reader: Reader,
    sql: str,
    columns: dict[str, str],
    request: ListParameters,
    *,
    indexed_fields: frozenset[str] = frozenset(),
    word_list_fields: frozenset[str] = frozenset(),
    numbered_fields: frozenset[str] = frozenset(),
    sql_params: tuple[str | int, ...] = (),
    timeline: Timeline = (),
) -> tuple[list[Row], str]:
    """One page of a list, and the cursor of the next page ("" at the end).

    ``sql``: a SELECT with the columns ``created_index`` and ``id``; ``sql_params`` are the values of its parameters.
    ``columns``: maps public field names to its columns.
    ``indexed_fields``: fields whose column is a text or a time, never NULL, and has an index followed by the id.
    ``word_list_fields``: fields whose column contains words separated by spaces; ``=`` matches one of them.
    ``numbered_fields``: fields that are sorted by the numbers in their text.
    ``timeline``: has the ``created_index`` of each row. Rows of other log entries are not read.

    Invalid ``list-invalid`` names the wrong parameter.
    """

    @functools.cache
    def has_numbers(column: str) -> bool:
        query = f"SELECT 1 FROM ({sql}) WHERE typeof({column}) IN ('integer', 'real') LIMIT 1"
        return bool(reader.all(query, sql_params))

    conditions = filter_conditions(request, ListFields(columns, indexed_fields, word_list_fields), has_numbers)
    where, params = [each.sql for each in conditions], [value for each in conditions for value in each.params]
    field, descending = sort_order(request, columns)
    key = _sort_column(field, columns, indexed_fields)
    if field in numbered_fields:
        key = f"{IN_ORDER}({key})"
    after = decode_cursor(request) if request.cursor else None
    if after:
        where.append(f"({key}, id) {'<' if descending else '>'} (?, ?)")
        params += after
    order = "DESC" if descending else "ASC"

    def select(entries: str = "", *values: str) -> list[Row]:
        wanted = [*where, f"created_index IN ({entries})"] if entries else where
        return reader.all(
            f"SELECT *, {key} AS page_key FROM ({sql}) {'WHERE ' + ' AND '.join(wanted) if wanted else ''} "
            f"ORDER BY page_key {order}, id {order} LIMIT ?",
            [*sql_params, *params, *values, request.limit + 1],
        )

    def select_next_entries(per_entry: int) -> list[Row] | None:
        start = after[0] // per_entry if after and isinstance(after[0], int) else None
        for factor in _TIMELINE_ROWS:
            entries, is_all = next_entries(reader, timeline, start, factor * (request.limit + 1), descending=descending)
            found = select("SELECT value FROM json_each(?)", msgspec.json.encode(entries).decode())
            if is_all or len(found) > request.limit:
                return found
        return None

    per_entry = _VALUES_PER_ENTRY.get(columns[field] if field else "created_index")
    rows = select_next_entries(per_entry) if timeline and per_entry else None
    if rows is None:
        rows = select(all_entries(timeline))
    has_more = len(rows) > request.limit
    rows = rows[: request.limit]
    cursor = _encode_cursor(rows[-1]["page_key"], rows[-1]["id"], request) if has_more else ""
    for row in rows:
        del row["page_key"]
    return rows, cursor


def load_page[R: Record](
    kind: type[R],
    reader: Reader,
    sql: str,
    columns: dict[str, str],
    request: ListParameters,
    *,
    indexed_fields: frozenset[str] = frozenset(),
    sql_params: tuple[str | int, ...] = (),
    timeline: Timeline = (),
) -> tuple[list[R], str]:
    """Return one page of a list as records, and the cursor of the next page. See ``fetch_page`` for the arguments."""
    rows, cursor = fetch_page(
        reader, sql, columns, request, indexed_fields=indexed_fields, sql_params=sql_params, timeline=timeline
    )
    return [to_record(kind, row) for row in rows], cursor


def wanted_values(request: ListParameters) -> dict[str, str]:
    """Return the fields that the filter compares with ``=``, and their values. ``fetch_page`` checks the filter."""
    conditions = filter(None, map(parse_condition, request.filter[:MAX_FILTER_CHARACTERS].split(",")))
    return {each.field: each.value for each in conditions if each.operator == "="}


def _require_field(field: str, columns: dict[str, str], pointer: str) -> None:
    if field not in columns:
        raise _list_error(
            pointer,
            phrase(
                "unknown field {field}; available: {columns}", field=repr(field), columns=", ".join(sorted(columns))
            ),
        )


def sort_order(request: ListParameters, columns: dict[str, str]) -> tuple[str, bool]:
    """Return the field to sort by, and whether the order is descending. Without a field it is the order of creation."""
    sort = request.sort.strip().lower()
    field = sort.removeprefix("-")
    if "," in field:
        raise _list_error("/sort", phrase("a list is sorted by one field; choose one of {fields}", fields=repr(sort)))
    if field:
        _require_field(field, columns, "/sort")
    return "" if field == "created_at" else field, sort.startswith("-")


def _sort_column(field: str, columns: dict[str, str], indexed_fields: frozenset[str]) -> str:
    if not field:  # the order of creation is the order of the log
        return "created_index"
    # An index can only be used for the column itself. Other columns may be NULL.
    return columns[field] if field in indexed_fields else f"ifnull({columns[field]}, '')"


def filter_conditions(
    request: ListParameters, fields: ListFields, has_numbers: Callable[[str], bool] = lambda column: False
) -> list[SqlCondition]:
    """Return the filter as SQL. Raises Invalid ``list-invalid``.

    ``has_numbers`` tells whether a column contains numbers, although its field is not among ``fields.numbers``.
    """
    if len(request.filter) > MAX_FILTER_CHARACTERS or not _is_text(request.filter):
        raise _list_error(
            "/filter",
            phrase(
                "the filter must be text of at most {max_filter_characters} characters",
                max_filter_characters=MAX_FILTER_CHARACTERS,
            ),
        )
    texts = filter(None, request.filter.split(","))
    return [_to_sql(_parse_condition(text, fields.columns), fields, has_numbers) for text in texts]


def _parse_condition(text: str, columns: dict[str, str]) -> Condition:
    parsed = parse_condition(text)
    if parsed is None:
        detail = phrase(
            "invalid condition {condition}; use field=value, field~part or field>=number", condition=repr(text)
        )
        raise _list_error("/filter", detail)
    if (second := _SECOND_CONDITION.search(parsed.value)) and second[1].lower() in columns:
        raise _list_error(
            "/filter", phrase("separate conditions with commas, not as in {condition}", condition=repr(text))
        )
    _require_field(parsed.field, columns, "/filter")
    return parsed


def _to_sql(condition: Condition, fields: ListFields, has_numbers: Callable[[str], bool]) -> SqlCondition:
    field, operator, value = condition
    column, is_number = fields.columns[field], field in fields.numbers
    if field == "tags" and operator in ("=", "!=", "~"):
        column, value = f"lower({column})", normal_tag(value)
    stored = _parse_time_ms(field, value) if column.endswith("_ms") else value
    if operator == "~":  # LIKE ignores the case of ASCII letters
        pattern = "%" + _LIKE_WILDCARD.sub(r"\\\g<0>", value) + "%"
        return SqlCondition(field, f"{column} LIKE ? ESCAPE '\\'", (pattern,))
    if is_number and value and value.lower() not in _BOOLEANS:
        _require_number(field, stored, is_flag=field in fields.flags)
    if operator in ("=", "!=") and field in fields.word_lists and value:
        # The first comparison only saves time: it rules most rows out without building a text.
        has_word = f"(instr({column}, ?) > 0 AND instr(' ' || {column} || ' ', ?) > 0)"
        return SqlCondition(field, has_word if operator == "=" else f"NOT {has_word}", (value, f" {value} "))
    if operator == "=" and field in fields.indexed:
        wanted = _BOOLEANS.get(value.lower(), stored) if is_number else stored
        return SqlCondition(field, f"{column} = ?", (wanted,), is_range=True, is_equality=True)
    if operator in ("=", "!="):
        if value.lower() in _BOOLEANS and (is_number or has_numbers(column)):
            sql = f"CAST({column} AS TEXT) {'NOT ' if operator == '!=' else ''}IN (?, ?)"
            return SqlCondition(field, sql, (value, _BOOLEANS[value.lower()]))
        return SqlCondition(field, f"CAST({column} AS TEXT) {operator} ?", (str(stored),))
    if is_number:
        return SqlCondition(field, f"{column} {operator} ?", (_parse_number(field, stored),), is_range=True)
    if has_numbers(column):
        # SQLite sorts every number before every text, so rows with text are left out.
        sql = f"(typeof({column}) <> 'text' AND {column} {operator} ?)"
        return SqlCondition(field, sql, (_parse_number(field, stored),))
    return SqlCondition(field, f"{column} {operator} ?", (str(stored),), is_range=True)


def _require_number(field: str, value: int | str, *, is_flag: bool) -> None:
    """Refuse a value that the field never has. With ``=`` the list would be empty, and with ``!=`` complete."""
    if is_flag and not _NUMBER.fullmatch(str(value)):
        raise _list_error("/filter", phrase("{field} is true or false, not {value}", field=field, value=repr(value)))
    _parse_number(field, value)


def _parse_number(field: str, value: int | str) -> int | float:
    if isinstance(value, str) and not _NUMBER.fullmatch(value):
        raise _list_error(
            "/filter",
            phrase(
                "{field} is a number; compare it with a number such as 4 or 2.5, not with {value}",
                field=field,
                value=repr(value),
            ),
        )
    return float(value) if "." in str(value) else int(value)


def _parse_time_ms(field: str, value: str) -> int | str:
    """Convert a time in a filter to milliseconds, as the database has it. It is RFC 3339, or milliseconds already."""
    if re.fullmatch(r"[0-9]{1,18}", value):
        return value
    try:
        time = datetime.fromisoformat(value)
    except ValueError as error:
        detail = phrase(
            "{field} is a time; compare it with a time such as 2026-01-31T12:00:00Z, not with {value}",
            field=field,
            value=repr(value),
        )
        raise _list_error("/filter", detail) from error
    return round((time if time.tzinfo else time.replace(tzinfo=UTC)).timestamp() * 1000)


def _is_text(text: str) -> bool:
    """Return whether SQLite can store a text.

    It cannot store NUL, which ends a text, or a single surrogate, which has no UTF-8.
    """
    return "\0" not in text and not any("\ud800" <= character <= "\udfff" for character in text)


def _query_digest(request: ListParameters) -> str:
    """Return a digest of the sort order and the filter of a list. A cursor is valid only for the same ones."""
    return hashlib.sha256(msgspec.json.encode([request.sort, request.filter])).hexdigest()[:16]


def _encode_cursor(key: Any, row_id: str, request: ListParameters) -> str:
    data = msgspec.json.encode([key, row_id, _query_digest(request)])
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decode_cursor(request: ListParameters) -> tuple[Any, str]:
    """Return the sort key and the id of the last row on the page before. Raises Invalid ``list-invalid``."""
    cursor = request.cursor
    try:
        data = base64.b64decode(cursor + "=" * (-len(cursor) % 4), altchars=b"-_", validate=True)
        key, row_id, digest = msgspec.json.decode(data, type=tuple[_Integer | str, str, str])
    except (binascii.Error, msgspec.MsgspecError, ValueError) as error:
        raise _list_error("/cursor", phrase("invalid cursor; use the `next` of the previous page")) from error
    if digest != _query_digest(request):
        raise _list_error("/cursor", phrase("this cursor belongs to a list with another filter or sort order"))
    return key, row_id
