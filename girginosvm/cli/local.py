"""Commands that need no server, and what the command line finds out about the local node."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError
from girginosvm.core.parsing.text import redact_url
from girginosvm.core.system.root import resolve_root

if TYPE_CHECKING:
    from girginosvm.core.texts.problem_pages import ProblemPage

_SYSTEMD_ADVICE: Final = re.compile(r"(systemctl|journalctl) [^;]*\bgirginosvm")
_UNIT_DIRECTORIES: Final = (
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
)
RUNNING_SERVICE_NOTE: Final = (
    "These are the settings of the running service. Changes of the settings file take effect after a restart; "
    "girginosvm doctor lists them."
)
NO_SERVICE_NOTE: Final = (
    "The service is not running, or belongs to another user. The variables GIRGINOSVM_* are those of this shell, not "
    "those of the service."
)
MANUAL_START_NOTE: Final = (
    "This node was started without systemd: its log is the output of `girginosvm agent`. To restart it, end that "
    "command and start it again."
)


def settings(root: str, environment: Mapping[str, str], **options: Any) -> dict[str, Any]:
    """List the settings of the node below ``root`` with their sources, without secrets.

    ``options`` are settings from the command line of the agent.

    ``cluster`` shows the value that the cluster uses, where it differs from the setting.
    """
    from girginosvm.core.errors import Problem  # imports msgspec, which other commands do not need
    from girginosvm.core.settings import Settings, load_with_sources

    try:
        result = load_with_sources(root, environment, **options)
    except Problem as problem:
        raise CliError("Invalid", problem.code, problem.detail, hint=problem.hint) from problem
    items = []
    for name in Settings.__struct_fields__:
        value = getattr(result.settings, name)
        if name in ("image_mirror", "image_sources"):
            value = ",".join(map(redact_url, value.split(",")))
        is_secret = name.endswith("token") and value
        source = result.sources.get(name, "default")
        items.append({"name": name, "value": "(set)" if is_secret else value, "source": source, "cluster": ""})
    for name, source in sorted(result.unused.items()):
        items.append(
            {
                "name": name,
                "value": "",
                "source": source,
                "cluster": "no effect: this release does not have the feature",
            }
        )
    if os.path.exists(result.settings.path("db", "state.db")):
        from girginosvm.cli.diagnostics.offline import effective_settings  # imports the database code

        cluster_values = effective_settings(result.settings)
        items = [{**item, "cluster": cluster_values.get(str(item["name"]), "")} for item in items]
    return {"items": items}


def explain(code: str) -> dict[str, Any]:
    """Return the help page of an error code; without a code, a list of all codes."""
    from girginosvm.core.texts import problem_pages  # slow to import

    if not code:
        pages = [page for name in problem_pages.list_codes() if (page := problem_pages.load_page(name)) is not None]
        return {"items": [{"code": page.code, "title": page.title} for page in pages]}
    page = find_page(code)
    return {"code": page.code, "title": page.title, "text": page.paragraphs, "commands": page.commands}


def find_page(code: str) -> ProblemPage:
    """Return the help page of an error code or of its alias."""
    from girginosvm.core.texts import problem_pages
    from girginosvm.core.texts.problem_aliases import ALIASES

    page = problem_pages.load_page(code)
    if page is None:
        import difflib

        codes = [*problem_pages.list_codes(), *ALIASES]
        close = difflib.get_close_matches(code, codes, n=1, cutoff=0.5)
        hint = f"did you mean: girginosvm explain {close[0]}" if close else "girginosvm explain lists all codes"
        raise CliError("Missing", "", f"unknown error code {code!r}", hint=hint)
    return page


def manual_start_note(advice: Iterable[str], root: str, directories: Iterable[str] = _UNIT_DIRECTORIES) -> str:
    """Return a note for advice that names systemd units on a node that was started without them, or nothing."""
    if not any(_SYSTEMD_ADVICE.search(line) for line in advice):
        return ""
    has_unit = any(os.path.exists(os.path.join(directory, "girginosvm.service")) for directory in directories)
    return "" if has_unit and root == "/" else MANUAL_START_NOTE


def resolve_socket(option: str | None, root: str, environment: Mapping[str, str]) -> str:
    """Return the agent's socket: from ``--socket``, from GIRGINOSVM_SOCKET, or below the root directory."""
    return option or environment.get("GIRGINOSVM_SOCKET", "") or os.path.join(root, "run/girginosvm/agent.sock")


def print_manual_start_note(advice: Iterable[str], invocation: Invocation, console: Console) -> None:
    """Add a note below advice about systemd units if this node was started without them."""
    note = manual_start_note(advice, resolve_root(invocation.options._root, invocation.options._environment))
    if note and invocation.is_table and not is_remote(invocation):
        console.stdout.flush()
        console.print_message(note)


def is_remote(invocation: Invocation) -> bool:
    """Return whether the agent may belong to another node, or to an unknown root directory."""
    options, environment = invocation.options, invocation.options._environment
    return bool(
        options._url or options._socket or environment.get("GIRGINOSVM_API") or environment.get("GIRGINOSVM_SOCKET")
    )
