"""A team can follow each hint that it gets: the commands of all texts of the product are run with its token."""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from girginosvm.cli.client import Client as CliClient
from girginosvm.cli.commands import match_command
from girginosvm.cli.main import CommandLine
from girginosvm.cli.own_commands import OwnCommands
from girginosvm.core.texts.advice import advice_for
from girginosvm.features.registry import REGISTRY
from tests.architecture.test_advised_commands import ALL_COMMANDS, MENTION, ROOT, texts_of
from tests.integration.test_project_routes import UNKNOWN_ID, ask, sample
from tests.integration.test_vm_backups import BackupNode
from tests.support.project_teams import Client, new_token, succeed

KINDS = {kind.action.cli: kind for kind in REGISTRY.actions if kind.action.cli}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    root = tmp_path_factory.mktemp("hints")
    with BackupNode(root / "node", root / "share") as node:
        node.set_up()
        succeed(node, "POST", "/v1/projects", {"name": "shop"})
        (root / "second").mkdir()
        succeed(node, "POST", "/v1/backup-destinations", {"name": "far", "kind": "local", "path": str(root / "second")})
        offer = {"images": ["tiny"], "networks": ["default"], "pools": ["default"], "destinations": ["nas", "far"]}
        succeed(node, "POST", "/v1/offers", offer)
        yield node


def token_of(team: Client) -> str:
    return team.headers["Authorization"].split()[1]


def run(team: Client, line: str) -> tuple[int, str]:
    """Run a command line with the team's token. Returns its exit code and all that it prints."""
    output, token = io.StringIO(), token_of(team)
    environment = {"GIRGINOSVM_ROOT": str(team.node.root), "GIRGINOSVM_API_TOKEN": token}
    return CommandLine("girginosvm", output, output, environment).run(line.split()), output.getvalue()


def mentions(text: str) -> list[str]:
    """Return the commands that a text tells its reader to run."""
    clauses = (each for each in re.split(r"; |\. ", text) if "an administrator" not in each)
    return [
        each for clause in clauses for each in MENTION.findall(clause) if match_command(ALL_COMMANDS, each.split())[0]
    ]


def is_refused(team: Client, mention: str) -> bool:
    """Send the request of a command with its options, about objects that do not exist, so that it changes nothing."""
    command, _ = match_command(ALL_COMMANDS, mention.split())
    assert command
    if command["kind"] == "local":
        return command["name"] not in ("explain", "completion")
    kind, flags = KINDS[command["name"]], re.findall(r" --(?:no-)?([a-z][a-z0-9-]*)", mention)
    given = {each["name"]: each.get("ref") for each in command["fields"] if each["flag"] in flags}
    chosen: dict[str, Any] = {}
    for field in msgspec.structs.fields(kind):
        if field.encode_name in given and field.name not in ("project", "follow"):
            value = sample(msgspec.inspect.type_info(field.type))
            chosen[field.name] = UNKNOWN_ID if given[field.encode_name] else value
    if kind.action.public or kind.action.resource == "self":  # everybody may, and they would change the token
        return False
    ids = {each["ref"]: UNKNOWN_ID for each in command["fields"] if each.get("ref")}
    return b"permission-missing" in ask(team, kind, ids, **chosen).body


@pytest.fixture(scope="module")
def texts() -> set[tuple[str, str]]:
    """Each line of text that names a command, with a word for each value, and its file."""
    lines = (
        (re.sub(r"\{[^{}]*\}", "VALUE", re.sub(r"\{?(console\.)?prog\}? ", "girginosvm ", text)), file)
        for file in ROOT.glob("girginosvm/**/*.py")
        if file.name != "command_table.py"
        for text in texts_of(file)
        if "\n" not in text and ("girginosvm " in text or "prog" in text or "`" in text)
    )
    return {(line, str(file.relative_to(ROOT / "girginosvm"))) for line, file in lines if mentions(line)}


@pytest.mark.parametrize("role", ["operator", pytest.param("viewer", marks=pytest.mark.soak)])
def test_team_can_run_each_command_that_is_left_in_a_text(
    node: BackupNode, texts: set[tuple[str, str]], role: str
) -> None:
    team = new_token(node, role, shop=role)
    own = OwnCommands(CliClient(str(node.root / "run/girginosvm/agent.sock"), token=token_of(team)), "")
    refused = {mention: is_refused(team, mention) for mention in {each for text, _ in texts for each in mentions(text)}}
    assert len(refused) > 300
    wrong = {}
    on_server = team.send("GET", "/v1/access/own").json["closed_options"]
    for text, file in texts:
        shown = own.advise(text) if file.startswith("cli/") else advice_for(text, on_server)
        if any(refused[each] for each in mentions(shown)) or (shown != text) != any(map(refused.get, mentions(text))):
            wrong[text] = shown
    assert not wrong, "\n".join(f"{text} -> {shown}" for text, shown in sorted(wrong.items()))


def test_hints_of_errors_and_answers_lead_a_team_on(node: BackupNode) -> None:
    team = new_token(node, "team", shop="operator")
    node.create_vm("web", project="shop")
    for line in ("vm backup run web", "vm backup run web --destination gone", "vm disk add web --size 1 --pool gone"):
        code, output = run(team, line)
        (hint,) = mentions(output)
        assert (code > 0, run(team, hint)[0]) == (True, 0), output
    (hint,) = mentions(run(team, "vm delete web --force --yes")[1])
    (disk,) = re.findall(r"/\S+\.qcow2", run(team, hint)[1])
    assert run(team, f"storage disk delete {disk} --yes")[0] == 0
    assert node.call("GET", "/v1/disks")["items"] == []


def test_team_lists_only_the_pools_and_destinations_that_it_may_use(node: BackupNode) -> None:
    team = new_token(node, "listing", shop="viewer")
    (node.root / "private").mkdir()
    succeed(node, "POST", "/v1/pools", {"name": "private", "path": "/srv/private"})
    place = {"name": "private", "kind": "local", "path": str(node.root / "private")}
    succeed(node, "POST", "/v1/backup-destinations", place)
    own = team.send("GET", "/v1/access/own").json
    assert team.names("/v1/pools") == own["pools"] == ["default"]
    assert team.names("/v1/backup-destinations") == own["destinations"] == ["far", "nas"]


def test_server_and_command_line_send_a_team_to_an_administrator(node: BackupNode) -> None:
    team = new_token(node, "held", shop="operator")
    node.finish("POST", f"/v1/vms/{node.create_vm('spam', project='shop')}/suspend")
    assert "vm billing suspend --undo" in node.call("POST", "/v1/vms/spam/start")["hint"]
    problem = team.send("POST", "/v1/vms/spam/start").json
    assert (problem["hint"].endswith("ask an administrator"), problem["hint_said"]["code"]) == (
        True,
        "ask an administrator",
    )
    assert run(team, "vm backup restore spam --yes")[1].endswith("does not know: ask an administrator\n")


def test_team_does_not_read_why_a_node_is_cordoned(node: BackupNode) -> None:
    team, name = new_token(node, "curious", shop="operator"), node.call("GET", "/v1/nodes")["items"][0]["name"]
    assert run(new_token(node, "admin", "admin"), f"node cordon {name} --why lawsuit")[0] == 0
    new = {"name": "new", "image": "tiny", "project": "shop"}
    assert "is cordoned: lawsuit" in node.call("POST", "/v1/vms", new)["detail"]
    for answer in (team.send("POST", "/v1/vms", new), team.send("GET", "/v1/placement?image=tiny&project=shop")):
        assert (b"is cordoned" in answer.body, b"lawsuit" in answer.body) == (True, False)
    succeed(node, "POST", f"/v1/nodes/{name}/uncordon")


@pytest.mark.parametrize(
    ("hint", "shown"),
    [
        ("--other-customer", "ask an administrator"),
        ("use --pool; or use --other-customer", "use --pool; ask an administrator"),
        ("it is kept. To end that: girginosvm vm migrate web.", "it is kept. To end that: ask an administrator."),
        ("girginosvm vm migrate a; girginosvm vm disk attach a --other-customer", "ask an administrator"),
    ],
)
def test_only_the_clause_with_a_closed_command_or_option_is_replaced(hint: str, shown: str) -> None:
    assert advice_for(hint, {"vm migrate": None, "vm disk attach": ["other-customer"]}, "vm disk attach") == shown
