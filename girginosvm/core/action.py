"""The ``@action`` decorator and the base classes of all requests.

One decorated struct defines an action completely. REST route, CLI command, OpenAPI document, permission, audit text,
form schema and the format of the log entry are derived from it:

    @action("POST /v1/vms/{vm}/start", cli="vm start", permission="vm.power", summary="Start a VM",
            audit="start {vm}", response=Started, status=202)
    class StartVm(Command):
        vm: Annotated[str, field("VM to start.", resource="vm")]

        def apply(self, tx): ...

Fields that the path names are taken from the path; in the CLI they are positional arguments. The other fields of a
command come from the JSON body and are CLI options. The other fields of a query come from the query string.
"""

from __future__ import annotations

import re
from abc import abstractmethod
from collections.abc import Callable
from typing import Annotated, Any, ClassVar, Final, Self

import msgspec

from girginosvm.core.fields import field

# The key of a table that has one row.
SINGLETON_KEY: Final = "1"
_PATH_FIELD: Final = re.compile(r"\{(\w+)\}")


class Action(msgspec.Struct, frozen=True):
    """Properties of one action, as given to the decorator."""

    name: str  # name of the command in the log and in OpenAPI; never changes
    method: str
    path: str
    cli: str  # "vm create"; empty: no CLI command
    permission: str
    summary: str
    audit: str  # format string over the fields; empty for queries
    response: Any  # type of the response; None: 204 without a body
    status: int
    # The feature level that each version of the log entry needs, from version 1 on. The log keeps commands forever, so
    # every change of the outcome is a new version.
    levels: tuple[int, ...]
    destructive: bool  # the CLI asks for confirmation and offers --dry-run; the panel asks for the name
    public: bool  # needs no authentication (sign-in, health)
    positionals: tuple[str, ...]  # positional CLI arguments besides the path fields
    examples: tuple[str, ...]  # command lines for the help
    preview_path: str  # for destructive actions: GET shows what would be deleted; empty: the action's own path

    @property
    def path_fields(self) -> tuple[str, ...]:
        """Names of the fields in the path, in order."""
        return tuple(_PATH_FIELD.findall(self.path))

    @property
    def version(self) -> int:
        """The newest version of the log entry."""
        return len(self.levels)

    @property
    def resource(self) -> str:
        """The resource of the permission, which is also the name of the feature."""
        return self.permission.partition(".")[0]


class Request(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base class of all requests."""

    action: ClassVar[Action]
    # Accepts an Idempotency-Key: requests with the same key are executed once.
    idempotent: ClassVar[bool] = False

    @classmethod
    def find_deleted(cls, reader: Any, resource: str, text: str) -> str | None:
        """Return the ID of a deleted object that this request can still be about. It may raise a better NotFound."""
        return None

    def with_defaults(self, reader: Any, actor: Any) -> Self:
        """Return the request with the cluster's choices for what it leaves open. It has IDs in place of names.

        Runs once, on the node that received the request. So the log has the chosen values.
        """
        return self


class Command(Request, frozen=True, kw_only=True):
    """A write. ``apply(tx)`` runs on every replica in log order.

    It must depend on the fields and on ``tx`` only. It returns a value, or raises a ``Problem``: then its changes are
    rolled back, and the problem is recorded as the outcome.
    """

    idempotent: ClassVar[bool] = True
    # The field that takes a file. In REST, the body may be that file instead of the JSON object of the fields.
    body_field: ClassVar[str] = ""

    def validate(self) -> None:
        """Raise ``Invalid`` for values that must not enter the log.

        Runs once, on the node that received the request, before names are replaced by ids and passwords by hashes.
        Entries that are already in the log are not checked again, so a later release may be stricter here. The bounds
        of a field must not become stricter: they also decide whether an old entry can be decoded.
        """

    def needs_version(self) -> int:
        """Return the first version of the log entry that allows these values.

        Wider bounds of a field are a new version as well: a release that knows only the old bounds cannot decode the
        entry.
        """
        return 1

    @abstractmethod
    def apply(self, tx: Any) -> object:
        """Change the database and return the body of the response."""


class Query(Request, frozen=True, kw_only=True):
    """A read of the local database, inside one read transaction.

    ``etag_rows`` lists the rows that an object consists of, as (table, column with its id). The column is
    ``SINGLETON_KEY`` if the path names no id. A write with ``If-Match`` is checked against these rows.

    ``computes_long``: ``fetch`` may spend much time outside of SQL. Only SQL can be interrupted, so such a query never
    runs on the event loop.
    """

    etag_rows: ClassVar[tuple[tuple[str, str], ...]] = ()
    computes_long: ClassVar[bool] = False

    @abstractmethod
    def fetch(self, reader: Any) -> object:
        """Return the body of the response."""


class ChunkedQuery(Query, frozen=True, kw_only=True):
    """A query whose result is too large for one response.

    Each response contains ``next``; pass it as ``after`` in the following request, until it is empty. The last response
    holds the complete result.
    """

    after: Annotated[
        str,
        field(
            "Where to continue: the value `next` of the previous answer.",
            flag="cursor",
            former_flag="after",
            max_length=200,
        ),
    ] = ""


class StreamedQuery(Query, frozen=True, kw_only=True):
    """A query whose result is too large to be held as objects, but has to come from one read transaction."""

    fields: Annotated[str, field("Only these fields, separated by commas.", max_length=500)] = ""

    @abstractmethod
    def fetch(self, reader: Any) -> dict[str, object]:
        """Return the fields of the response. A long list is an iterator of pages, which reads them one by one."""


class Precondition(msgspec.Struct, frozen=True):
    """The condition of a conditional write (``If-Match``).

    ``check`` gets the result of ``query`` and raises if it is no longer what the client expects.
    """

    query: Query
    check: Callable[[Any], None]


class AgentRequest(Request, frozen=True, kw_only=True):
    """A request that the agent answers itself, such as sign-in, join, or a status report.

    Set ``idempotent = True`` if it ends in a command: the Idempotency-Key is then stored with that command. Other agent
    requests are rejected when they carry a key.
    """

    # Maximum body size for a client that has not signed in, if the body begins with a valid join token (``token``).
    max_bytes_with_token: ClassVar[int] = 0
    # Further statuses with which the handler sends the response, each with its meaning for the OpenAPI document.
    other_statuses: ClassVar[tuple[tuple[int, str], ...]] = ()


class StreamingRequest(AgentRequest, frozen=True, kw_only=True):
    """An agent request whose body or response is streamed: an upload, a serial console, or live events."""

    # The body is a file, and the response is JSON. Otherwise there is no body, and the response is streamed.
    is_upload: ClassVar[bool] = False
    media_type: ClassVar[str] = "text/plain"  # of the streamed response


class ListParameters(Request, frozen=True, kw_only=True):
    """Parameters that every list accepts."""

    limit: Annotated[int, field("Maximum number of rows.", ge=1, le=1000)] = 50
    cursor: Annotated[str, field("Get the next page: the value `next` of the previous page.", max_length=4096)] = ""
    filter: Annotated[
        str, field("Conditions, separated by commas: `state=running,name~web,vcpu>=4`.", max_length=1000)
    ] = ""
    sort: Annotated[str, field("Field to sort by; `-` before it for descending order.", max_length=64)] = ""
    fields: Annotated[str, field("Only these fields, separated by commas.", max_length=500)] = ""


class ListQuery(ListParameters, Query, frozen=True, kw_only=True):
    """A query for one page of a list."""


def action[R: type[Request]](
    route: str,
    *,
    permission: str,
    summary: str,
    response: Any = None,
    cli: str = "",
    audit: str = "",
    status: int = 200,
    levels: tuple[int, ...] = (1,),
    destructive: bool = False,
    public: bool = False,
    positionals: tuple[str, ...] = (),
    examples: tuple[str, ...] = (),
    preview_path: str = "",
    name: str = "",
) -> Callable[[R], R]:
    """Attach the properties of an action to its request struct.

    Write the route as a literal, so that grep finds it. ``name`` is the name in the log and in OpenAPI; set it if the
    class was renamed.
    """
    method, _, path = route.partition(" ")

    def attach(kind: R) -> R:
        kind.action = Action(
            name or kind.__name__,
            method,
            path,
            cli,
            permission,
            summary,
            audit,
            response,
            status,
            levels,
            destructive,
            public,
            positionals,
            examples,
            preview_path,
        )
        unknown_fields = set(kind.action.path_fields) - set(kind.__struct_fields__)
        if unknown_fields:
            raise TypeError(f"{kind.__name__}: the path names {sorted(unknown_fields)}, which are not fields")
        return kind

    return attach
