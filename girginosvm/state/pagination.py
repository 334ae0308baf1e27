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
from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.action import ListParameters
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.conditions import parse_condition
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.reader import Reader
from girginosvm.state.records import R, to_record
from girginosvm.state.sqlite import IN_ORDER, Row

MAX_FILTER_CHARACTERS: Final = 1000
_Integer = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]  # SQLite's range
_BOOLEANS: Final = {"true": "1", "false": "0", "yes": "1", "no": "0"}  # as they are stored
_NUMBER: Final = re.compile(r"-?[0-9]{1,18}(\.[0-9]{1,18})?")
# Another condition inside a value: the user has not separated them with a comma.
_SECOND_CONDITION: Final = re.compile(r"(?:;|&|\s)\s*(\w+)\s*(?:!=|>=|<=|=|~|<|>)")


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
) -> tuple[list[Row], str]:
    """One page of a list, and the cursor of the next page ("" at the end).

    ``sql``: a SELECT with the columns ``created_index`` and ``id``; ``sql_params`` are the values of its parameters.
    ``columns``: maps public field names to its columns.
    ``indexed_fields``: fields whose column is a text or a time, never NULL, and has an index followed by the id.
    ``word_list_fields``: fields whose column contains words separated by spaces; ``=`` matches one of them.
    ``numbered_fields``: fields that are sorted by the numbers in their text.

    Invalid ``list-invalid`` names the wrong parameter.
    """
    if len(request.filter) > MAX_FILTER_CHARACTERS or not _is_text(request.filter):
        raise _list_error(
            "/filter",
            phrase(
                "the filter must be text of at most {max_filter_characters} characters",
                max_filter_characters=MAX_FILTER_CHARACTERS,
            ),
        )

    @functools.cache
    def has_numbers(column: str) -> bool:
        query = f"SELECT 1 FROM ({sql}) WHERE typeof({column}) IN ('integer', 'real') LIMIT 1"
        return bool(reader.all(query, sql_params))

    where, params = _conditions(request.filter, columns, indexed_fields, word_list_fields, has_numbers)
    sort = request.sort.strip().lower()
    descending, field = sort.startswith("-"), sort.removeprefix("-")
    key = _sort_column(field, columns, indexed_fields)
    if field in numbered_fields:
        key = f"{IN_ORDER}({key})"
    if request.cursor:
        where.append(f"({key}, id) {'<' if descending else '>'} (?, ?)")
        params += _decode_cursor(request.cursor, request)
    order = "DESC" if descending else "ASC"
    rows = reader.all(
        f"SELECT *, {key} AS page_key FROM ({sql}) {'WHERE ' + ' AND '.join(where) if where else ''} "
        f"ORDER BY page_key {order}, id {order} LIMIT ?",
        [*sql_params, *params, request.limit + 1],
    )
    has_more = len(rows) > request.limit
    rows = rows[: request.limit]
    cursor = _encode_cursor(rows[-1]["page_key"], rows[-1]["id"], request) if has_more else ""
    for row in rows:
        del row["page_key"]
    return rows, cursor


def load_page(
    kind: type[R],
    reader: Reader,
    sql: str,
    columns: dict[str, str],
    request: ListParameters,
    *,
    sql_params: tuple[str | int, ...] = (),
) -> tuple[list[R], str]:
    """Return one page of a list as records, and the cursor of the next page. See ``fetch_page`` for the arguments."""
    rows, cursor = fetch_page(reader, sql, columns, request, sql_params=sql_params)
    return [to_record(kind, row) for row in rows], cursor


def _sort_column(field: str, columns: dict[str, str], indexed_fields: frozenset[str]) -> str:
    if field and field not in columns:
        raise _list_error(
            "/sort",
            phrase(
                "unknown field {field}; available: {columns}", field=repr(field), columns=", ".join(sorted(columns))
            ),
        )
    if field in ("", "created_at"):  # the order of creation is the order of the log
        return "created_index"
    # An index can only be used for the column itself. Other columns may be NULL.
    return columns[field] if field in indexed_fields else f"ifnull({columns[field]}, '')"


def _conditions(
    text: str,
    columns: dict[str, str],
    indexed_fields: frozenset[str],
    word_list_fields: frozenset[str],
    has_numbers: Callable[[str], bool],
) -> tuple[list[str], list[Any]]:
    """The filter as SQL conditions and their parameters."""
    where: list[str] = []
    params: list[Any] = []
    for condition in filter(None, text.split(",")):
        parsed = parse_condition(condition)
        if parsed is None:
            detail = phrase(
                "invalid condition {condition}; use field=value, field~part or field>=number", condition=repr(condition)
            )
            raise _list_error("/filter", detail)
        field, operator, value = parsed
        if (second := _SECOND_CONDITION.search(value)) and second[1].lower() in columns:
            raise _list_error(
                "/filter", phrase("separate conditions with commas, not as in {condition}", condition=repr(condition))
            )
        if field not in columns:
            raise _list_error(
                "/filter",
                phrase(
                    "unknown field {field}; available: {columns}", field=repr(field), columns=", ".join(sorted(columns))
                ),
            )
        column = columns[field]
        stored_value = _parse_time_ms(field, value) if column.endswith("_ms") else value
        if operator == "~":
            where.append(f"instr(lower({column}), lower(?)) > 0")
            params.append(value)
        elif operator in ("=", "!=") and field in word_list_fields and value:
            where.append(f"instr(' ' || {column} || ' ', ' ' || ? || ' ') {'>' if operator == '=' else '='} 0")
            params.append(value)
        elif operator == "=" and field in indexed_fields:
            where.append(f"{column} = ?")
            params.append(stored_value)
        elif operator in ("=", "!=") and value.lower() in _BOOLEANS and has_numbers(column):
            where.append(f"CAST({column} AS TEXT) {'NOT ' if operator == '!=' else ''}IN (?, ?)")
            params += [value, _BOOLEANS[value.lower()]]
        elif operator in ("=", "!="):
            where.append(f"CAST({column} AS TEXT) {operator} ?")
            params.append(str(stored_value))
        elif has_numbers(column):
            # SQLite sorts every number before every text, so rows with text are left out.
            where.append(f"(typeof({column}) <> 'text' AND {column} {operator} ?)")
            params.append(_parse_number(field, stored_value))
        else:
            where.append(f"{column} {operator} ?")
            params.append(str(stored_value))
    return where, params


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


def _decode_cursor(cursor: str, request: ListParameters) -> tuple[Any, str]:
    try:
        data = base64.b64decode(cursor + "=" * (-len(cursor) % 4), altchars=b"-_", validate=True)
        key, row_id, digest = msgspec.json.decode(data, type=tuple[_Integer | str, str, str])
    except (binascii.Error, msgspec.MsgspecError, ValueError) as error:
        raise _list_error("/cursor", phrase("invalid cursor; use the `next` of the previous page")) from error
    if digest != _query_digest(request):
        raise _list_error("/cursor", phrase("this cursor belongs to a list with another filter or sort order"))
    return key, row_id
