"""Every problem code in the source has a page, every page has a code, and the commands on the pages are valid."""

from __future__ import annotations

import argparse
import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.parsing import command_parser
from girginosvm.core.errors import PROBLEM_TYPES
from girginosvm.core.texts import problem_pages
from girginosvm.features.registry import REGISTRY

PACKAGE = Path(__file__).parents[2] / "girginosvm"
# Expressions that compute a problem code, by file, with the codes that they can have. Others fail the test.
COMPUTED_CODES: dict[tuple[str, str], list[str]] = {
    ("cli/running/questions.py", "f'{noun}-in-use'"): [
        f"{noun}-in-use" for noun in ("customer", "project", "site", "rack")
    ],
    ("cli/rolling/host_run.py", "refusal['code']"): [],  # those of the server
    ("cli/rolling/host_run.py", "status['code']"): ["host-run-stalled"],
    ("cli/recovery.py", "refusal['code']"): [],  # those of the server
    ("features/replication/shared_disks/recorder.py", "problem.code"): [],
    ("features/replication/lun_access/access.py", "problem.code"): [],
    ("features/storage/lun_pool/preconditions.py", "refusal.code"): [],
    ("features/storage/lun_pool/release.py", "problem.code"): [],
    ("hypervisor/fake/lun/link.py", "code"): [],  # those of the real driver
    ("hypervisor/lun/service.py", "answer.error_code"): [],  # those of its own process
    ("cli/signing/catalogue.py", "problem.code"): [],
    ("cli/rolling/update.py", "status['code']"): ["update-backup-failed", "update-node-silent", "update-stalled"],
    ("features/tenants/self_service/allowed_commands.py", "f'{resource}-missing'"): [],  # those of the resolvers
    ("features/tenants/self_service/errors.py", "stored_code"): [],
    ("features/vm/defaults/resolver.py", "f'{kind}-missing'"): ["pool-missing", "network-missing"],
    ("features/tenants/self_service/offer_commands.py", "f'{kind}-missing'"): [],  # those of the resolvers
    ("features/vm/interface/handlers.py", "error.code"): [],
    ("features/administration/update/bundles.py", "error.code"): [],
    ("features/vm/disk_change/handlers.py", "row['problem_code']"): [],
    ("daemon/api/name_resolver.py", "f'{resource}-missing'"): [
        f"{resource}-missing" for resource in REGISTRY.resolvers
    ],
    ("daemon/tenants/backend.py", "f'{resource}-missing'"): [f"{each}-missing" for each in REGISTRY.tenant_resolvers],
    ("hypervisor/apparmor/denials.py", "error.code"): [],  # that of libvirt's error
    ("hypervisor/converter/disk_server.py", "code"): ["disk-full", "volume-failed"],
    ("hypervisor/libvirt/connection.py", "code"): ["domain-missing", "libvirt-unreachable", "libvirt-refused"],
    ("daemon/raft_process/recovery.py", "verdict.code"): [
        f"recover-{what}"
        for what in (
            "halted",
            "no-log",
            "needless",
            "itself",
            "answers",
            "unaccounted",
            "unheard",
            "elsewhere",
        )
    ],
    ("daemon/cluster/recover.py", "verdict.code"): [],  # the same
    ("features/replication/replica/readiness.py", "row['problem_code']"): [],  # a code that another node has reported
    # The calls of `disk_error` contain its other codes.
    ("core/errors.py", "'disk-full' if full else code"): ["disk-full"],
    # The codes of plan.OBSTACLES that its match does not handle.
    ("features/cluster/node/service.py", "code"): [
        "memory-short",
        "pool-full",
        "node-cordoned",
        "node-unheard",
        "firmware-missing",
        "platform-differs",
        "outside-location",
        "network-unavailable",
        "group-apart",
    ],
    ("raft/single_node.py", "code"): ["journal-full", "journal-faulty"],
    ("http/decode.py", "'query-invalid' if from_text else 'body-invalid'"): ["query-invalid", "body-invalid"],
    ("daemon/api/duration_fields.py", "code"): ["query-invalid", "body-invalid"],
    ("http/limits.py", "self._code"): ["too-many-large-requests", "too-many-listeners", "too-many-uploads"],
    # Forwarded from another problem, or injected into the fake host by a test.
    ("hypervisor/shared_storage/ceph/connection.py", "failure.code"): [],
    ("hypervisor/shared_storage/ceph/process_client.py", "error.code"): [],
    ("hypervisor/shared_storage/ceph/process_client.py", "end.code"): [],
    ("hypervisor/packages/driver.py", "answer.error_code"): [],
    ("core/errors.py", "body.code"): [],
    ("features/backup/vm_backup/scan.py", "code"): [],
    ("cli/local.py", "problem.code"): [],
    ("cli/display/confirmation.py", "match['code']"): [],
    ("cli/errors.py", "code"): [],
    ("cli/client.py", "code"): [],
    ("hypervisor/fake/state.py", "error['code']"): [],
}
# Functions and classes whose first argument is the code.
PROBLEM_FACTORIES = {"family", "disk_error", *(kind.__name__ for kind in PROBLEM_TYPES.values())}
FIRST_WORD = re.compile(r"([1-9]\. )?[A-Z`]|cloud-init|libvirt|girginosvm")
CODE_FORMAT = re.compile(r"[a-z0-9]+(-[a-z0-9]+)*")


def find_codes(tree: ast.AST, computed: dict[str, list[str]]) -> Iterator[str]:
    """Yield the codes in a module: of the problems that it creates, and of those that it stores."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Call):
            name = node.func.id if isinstance(node.func, ast.Name) else getattr(node.func, "attr", "")
            position = 1 if name == "CliError" else 0 if name in PROBLEM_FACTORIES else None
            if position is not None and len(node.args) > position:
                yield from resolve_code(node.args[position], computed)
            for keyword in node.keywords:
                if keyword.arg in ("code", "problem_code") and isinstance(keyword.value, ast.Constant):
                    yield str(keyword.value.value)
        elif isinstance(node, ast.Dict):
            for key, value in zip(node.keys, node.values, strict=True):
                if isinstance(key, ast.Constant) and key.value == "code" and isinstance(value, ast.Constant):
                    yield str(value.value)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield from re.findall(r"problem_code = '([^']+)'", node.value)


def resolve_code(expression: ast.expr, computed: dict[str, list[str]]) -> list[str]:
    if isinstance(expression, ast.Constant) and isinstance(expression.value, str):
        return [expression.value]
    text = ast.unparse(expression)
    assert text in computed, f"a problem's code is computed as {text}: list its possible codes in COMPUTED_CODES"
    return computed[text]


def used_codes() -> set[str]:
    codes: set[str] = set()
    for file in sorted(PACKAGE.rglob("*.py")):
        name = file.relative_to(PACKAGE).as_posix()
        computed = {text: codes for (place, text), codes in COMPUTED_CODES.items() if place == name}
        codes |= set(find_codes(ast.parse(file.read_text(encoding="utf-8")), computed))
    return codes - {""}


def test_problem_pages_match_codes() -> None:
    used, documented = used_codes(), set(problem_pages.list_codes())
    assert sorted(used - documented) == [], "codes without a page in assets/problems"
    assert sorted(documented - used) == [], "pages without a code"
    assert all(CODE_FORMAT.fullmatch(code) for code in used)


def test_search_finds_problem_codes() -> None:
    source = (
        "raise Invalid('one-a', 'x')\nreturn errors.Unavailable('two-b', 'y')\nCliError('Invalid', 'three-c', 'z')\n"
        "finish(code='four-d')\ntx.run(\"UPDATE x SET problem_code = 'five-e'\")\nf({'code': 'six-f'})"
    )
    assert set(find_codes(ast.parse(source), {})) == {"one-a", "two-b", "three-c", "four-d", "five-e", "six-f"}
    with pytest.raises(AssertionError, match="computed"):
        list(find_codes(ast.parse("raise Unavailable(kind, 'x')"), {}))


@pytest.mark.parametrize("code", problem_pages.list_codes())
def test_problem_page_format(code: str) -> None:
    page = problem_pages.load_page(code)
    assert page is not None
    words = " ".join(page.paragraphs).split()
    assert 15 <= len(words) <= 140, "15 to 140 words"
    assert page.title != code
    assert len(page.title) <= 70
    assert not page.title.endswith(".")
    for paragraph in page.paragraphs:
        assert re.match(r"([1-9]\. )?[A-Z`]|cloud-init|libvirt|girginosvm", paragraph), (
            f"incomplete sentence: {paragraph}"
        )
        assert paragraph.endswith((".", ":", "?")), f"incomplete sentence: {paragraph}"
        quoted = paragraph.split("`")
        assert len(quoted) % 2 == 1, f"unbalanced backquotes: {paragraph}"
        assert not [text for text in quoted[1::2] if "- " in text or text != text.strip()]
    for line in page.commands:
        program, *rest = line.split()
        assert program in {
            "girginosvm",
            "systemctl",
            "journalctl",
            "dmesg",
            "vgs",
            "vgcreate",
            "lvs",
            "lvcreate",
            "df",
            "ls",
            "ip",
            "nft",
            "virsh",
            "sudo",
            "qemu-img",
            "findmnt",
            "firewall-cmd",
            "cat",
            "openssl",
            "chmod",
            "timedatectl",
            "dnf",
            "apt",
            "nmcli",
            "mv",
        }, line
        if program == "girginosvm" and rest != ["--help"] and rest != ["--version"]:
            assert is_valid_command(rest), line


def test_page_of_lost_journal_has_the_steps_for_a_node_with_vms() -> None:
    """Without --lost the removal of such a node is refused, and after the join its VMs are unmanaged."""
    page = problem_pages.load_page("journal-lost")
    assert page is not None
    assert re.search(r"cluster remove NODE --lost .* cluster join .* vm adopt ", " ".join(page.commands))


def is_valid_command(words: list[str]) -> bool:
    """Return whether the command line accepts these arguments. Capitals and other placeholders count as values."""
    while words[0].startswith("--"):
        words = words[2:]
    if "--" in words[:-1]:  # the command of `vm exec`
        words = [*words[: words.index("--")], "COMMAND"]
    command, name_length = commands.match_command((*COMMANDS, *commands.LOCAL_COMMANDS), words)
    if command is None:
        return False
    if "--help" in words:
        return True
    parser = command_parser.build_parser(command, "girginosvm", argparse.HelpFormatter, only_options=True)
    options = parser._option_string_actions
    remaining, positionals, has_selection = words[name_length:], 0, False
    while remaining:
        argument = remaining.pop(0)
        if not argument.startswith("--"):
            positionals += 1
        elif argument not in options:
            return False
        elif options[argument].nargs != 0:
            remaining.pop(0)
            positionals += options[argument].dest in command["positionals"]
            has_selection |= options[argument].dest in ("_filter", "_tags", "_projects", "_plans", "_nodes")
    positionals += has_selection  # it stands for names
    required = [field for field in command["fields"] if field.get("required")]
    minimum = sum(field["name"] in command["positionals"] for field in required)
    return minimum <= positionals <= len(command["positionals"])
