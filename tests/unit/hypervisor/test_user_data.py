"""Every form of user-data that cloud-init reads arrives as that form; what it would drop is refused."""

from __future__ import annotations

import base64
import gzip
import json
from email import message_from_bytes
from email.message import Message
from typing import Any

import pytest
import yaml

from girginosvm.core.errors import Invalid
from girginosvm.core.host.host_types import SeedSpec
from girginosvm.hypervisor import user_data
from girginosvm.hypervisor.cloud_init_iso import seed_files

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"
CONFIG = "#cloud-config\ntimezone: Europe/Istanbul\n"
SCRIPT = "#!/bin/sh\necho iyi günler\n"
MIME = """Content-Type: multipart/mixed; boundary="X"
MIME-Version: 1.0

--X
Content-Type: text/cloud-config

timezone: Europe/Istanbul
final_message: Görüşürüz

--X
Content-Type: text/x-shellscript-per-boot
Content-Disposition: attachment; filename="setup.sh"

#!/bin/sh
echo iyi günler
--X--
"""


def seeded(text: str, keys: tuple[str, ...] = (KEY,), hostname: str = "web01") -> dict[str, bytes]:
    """The files of a seed, after the checks that a new VM passes."""
    if text:
        user_data.check(user_data.normalize(text))
    return seed_files(
        SeedSpec(
            machine="11111111-1111-4111-8111-111111111111", hostname=hostname, path="/x", ssh_keys=keys, user_data=text
        )
    )


def parts(text: str, keys: tuple[str, ...] = (KEY,)) -> list[tuple[str, str]]:
    """Type and content of each part of the message that the guest gets."""
    leaves = [one for one in message_from_bytes(seeded(text, keys)["user-data"]).walk() if not one.is_multipart()]
    return [(one.get_content_type().removeprefix("text/"), content(one)) for one in leaves]


def content(part: Message) -> str:
    raw = part.get_payload(decode=True)
    assert isinstance(raw, bytes)
    return raw.decode()


def merged(text: str) -> dict[str, Any]:
    """What cloud-init makes of the parts: a later one adds to lists, or takes the place when it says so."""
    found: dict[str, Any] = {}
    for part in message_from_bytes(seeded(text)["user-data"]).walk():
        if part.get_content_subtype() != "cloud-config":
            continue
        replaces = "replace)+list()" in (part["Merge-Type"] or "dict(replace)+list()")
        for name, value in (yaml.safe_load(content(part)) or {}).items():
            if replaces or name not in found:
                found[name] = value
            elif isinstance(value, list) and isinstance(found[name], list):
                found[name] += value
    return found


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        (CONFIG, "cloud-config"),
        (SCRIPT, "x-shellscript"),
        ("#include https://example.org/a\n", "x-include-url"),
        ("#include-once\nhttps://example.org/a\n", "x-include-once-url"),
        ("#cloud-boothook\n#!/bin/sh\n", "cloud-boothook"),
        ("#part-handler\ndef list_types(): return []\n", "part-handler"),
        ("#upstart-job\nstart on started\n", "upstart-job"),
        ("## template: jinja\n#cloud-config\nruncmd: [echo {{ v1.instance_id }}]\n", "jinja2"),
        (
            '#cloud-config-archive\n- type: text/cloud-config\n  content: "a: 1"\n- "#!/bin/sh"\n',
            "cloud-config-archive",
        ),
        ('#cloud-config-jsonp\n[{"op": "add", "path": "/a", "value": 1}]\n', "cloud-config-jsonp"),
    ],
)
def test_user_data_form_is_preserved(text: str, kind: str) -> None:
    assert parts(text)[0] == (kind, text)
    word = text.splitlines()[0].split("http")[0]
    shouted = f"\ufeff\r\n  {text.replace(word, word.upper(), 1)}"
    assert parts(shouted)[0][0] == kind
    for packed in (text.encode(), gzip.compress(text.encode(), mtime=0)):
        assert parts(base64.encodebytes(packed).decode())[0] == (kind, text)


def test_mime_message_keeps_parts_and_encoding() -> None:
    found = parts(MIME)
    assert [kind for kind, _ in found] == ["cloud-config", "x-shellscript-per-boot", "cloud-config"]
    assert "Görüşürüz" in found[0][1]
    assert "günler" in found[1][1]
    again = seeded(MIME)["user-data"].decode()  # the user-data of a seed, given to another VM
    assert len(parts(again)) == 4


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("hello", "first line"),
        ("aGVsbG8gd29ybGQ=", "first line"),
        ("#cloud-config\nusers:\n\t- name: deploy\n", "line 3, column 1"),
        ("#cloud-config\na:\tb\n", "line 2 has a tab"),
        ("#cloud-config\na: 1\nb: ü\t# comment\n", "tab"),
        ("#cloud-config\nusers:\n  - name: a\n   sudo: b\n", "line 4"),
        ("#cloud-config\n---\na: 1\n---\nb: 1\n", "line 4"),
        ("#cloud-config\nusers:\u00a0\n  - name: a\n", "line 2 has a no-break space"),
        ("#cloud-config\n- a\n", "keys and values"),
        ("#cloud-config\na: {{ b }}\n", "YAML"),
        ("#cloud-config-archive\na: 1\n", "a list"),
        ("#cloud-config-archive\n- content: |\n    #cloud-config\n    a: b: c\n", "YAML"),
        ("#cloud-config-jsonp\n{", "JSON"),
        (MIME.replace("timezone: ", "timezone: a: "), "YAML"),
        ("MIME-Version: 1.0\n\nhello", "no part"),
        ("Content-Type: multipart/mixed; boundary=X\n\n--X--\n", "no part"),
        (base64.b64encode(gzip.compress(CONFIG.encode(), mtime=0)[:-9]).decode(), "damaged"),
        (base64.b64encode(gzip.compress(b"#!" + bytes(200_000), mtime=0)).decode(), "96 KiB"),
        (CONFIG + "#" * 96 * 1024, "bytes"),
        ("#cloud-config\n" + "a: " + "[" * 5000, "YAML"),
        ("#cloud-config\nruncmd: [a]\npackages: [b]\nruncmd: [c]\n", "line 4 repeats the key 'runcmd'"),
        ("#cloud-config\nusers:\n- name: a\n  groups: x\n  groups: y\n", "line 5 repeats the key 'groups'"),
        ("#cloud-config\nruncmd:\n- a\n- echo a: b\n", "entry 2 of runcmd contains a colon"),
        ("#cloud-config\nbootcmd: [true]\n", "entry 1 of bootcmd is not text"),
        ("#cloud-config\nruncmd: reboot\n", "a list of commands"),
        ("#cloud-config\nnetwork: {version: 2, ethernets: {}}\n", "cannot be set in user-data"),
        ("#cloud-config\nruncmd:\n- [echo, a: b]\n", "entry 1 of runcmd contains a colon"),
        ("#cloud-config\nwrite_files:\n  path: /etc/a\n  content: a\n", "write_files must begin with a dash"),
        ("#cloud-config\nwrite_files:\n- content: a\n", "entry 1 of write_files has no path"),
        ("#cloud-config\nwrite_files:\n- path: /a\n  content: 12\n", "line 4: the value of content"),
        ("#cloud-config\nwrite_files:\n- path: /a\n  permissions: 644\n", "line 4: the value of permissions"),
        ("#cloud-config\nmounts:\n- /dev/vdb /srv\n", "each entry of mounts"),
        ("#cloud-config\nmounts: 5\n", "each entry of mounts"),
        ("#cloud-config\npassword: 0123456\n", "line 2: the value of password must be in quotes"),
        ("#cloud-config\nssh_authorized_keys: [ssh-ed25519 AAAA a]\n", "SSH keys: incomplete or damaged"),
        ("#cloud-config\nusers:\n- {name: a, ssh_authorized_keys: ssh-rsa AAAA}\n", "a line of its SSH keys"),
        ("#cloud-config\nrun_cmd: [a]\n", "unknown setting 'run_cmd'; did you mean runcmd"),
        ("#cloud-config\nssh_authorized_key: a\n", "did you mean ssh_authorized_keys"),
        ("#cloud-config\nssh_authorised_keys: [a]\n", "did you mean ssh_authorized_keys"),
        ("#cloud-config\npackges: [a]\n", "did you mean packages"),
    ],
)
def test_ignored_user_data_is_refused_with_position(text: str, why: str) -> None:
    with pytest.raises(Invalid, match=why):
        seeded(text)


def test_repeated_yaml_merge_keys_are_accepted() -> None:
    text = "#cloud-config\na: &a {x: 1}\nb: &b {<<: *a, x: 2}\nc: {<<: *b, x: 3}\nd: [*a, *a]\nruncmd: [[ls, 1],]\n"
    assert parts(text)[0] == ("cloud-config", text)


def test_unambiguous_values_are_accepted() -> None:
    text = "#cloud-config\npassword: 123456\nwrite_files:\n- {path: /a, permissions: 0644, content: 'a'}\nuser: a\n"
    assert parts(text)[0] == ("cloud-config", text)


@pytest.mark.parametrize(
    "text",
    [
        "password: hunter2\n#cloud-config\n",
        "#cloud-config\npassword: !hunter2\n",
        "#cloud-config\npassword: *hunter2\n",
        "#cloud-config\npassword: 'a'hunter2\n",
        "#cloud-config\nhunter2\n",
    ],
)
def test_user_data_error_hides_password(text: str) -> None:
    with pytest.raises(Invalid) as refused:
        seeded(text)
    assert "hunter2" not in f"{refused.value.detail} {refused.value.field_errors}"


@pytest.mark.parametrize("name", ["12345", "010", "0x10", "1e3", "2026-12-18", "no", "null", "true", "y", "off", "web"])
def test_meta_data_quotes_ambiguous_hostnames(name: str) -> None:
    read = yaml.safe_load(seeded("", hostname=name)["meta-data"])
    assert read == {"instance-id": "11111111-1111-4111-8111-111111111111", "local-hostname": name}
    assert (f'"{name}"' in seeded("", hostname=name)["meta-data"].decode()) == (name != "web")


@pytest.mark.parametrize(
    "users", ["", "users: [default, deploy]", "users: [{name: deploy}, {sudo: x}]", "user: ada\nusers: []"]
)
def test_default_user_gets_ssh_keys(users: str) -> None:
    """cloud-init gives ``ssh_authorized_keys`` to the default user, so the settings for users stay as they are."""
    text = f"#cloud-config\n{users}\n"
    added = {"hostname": "web01", "preserve_hostname": False, "ssh_authorized_keys": [KEY]}
    assert merged(text) == (yaml.safe_load(text) or {}) | added
    assert len(parts(text)) == 2


@pytest.mark.parametrize(
    ("users", "first"),
    [
        ("[{name: deploy, sudo: x}, {name: b}]", {"name": "deploy", "sudo": "x", "ssh_authorized_keys": [KEY]}),
        ("[{name: deploy, ssh_authorized_keys: [A]}]", {"name": "deploy", "ssh_authorized_keys": ["A", KEY]}),
        ("[{name: deploy, ssh-authorized-keys: A}]", {"name": "deploy", "ssh-authorized-keys": ["A", KEY]}),
        ("[deploy]", {"name": "deploy", "ssh_authorized_keys": [KEY]}),
        ("deploy,b", {"name": "deploy", "ssh_authorized_keys": [KEY]}),
        (
            "{deploy: {expiredate: 2030-01-01}}",
            {"name": "deploy", "expiredate": "2030-01-01", "ssh_authorized_keys": [KEY]},
        ),
    ],
)
def test_first_user_gets_ssh_keys_without_default_user(users: str, first: dict[str, Any]) -> None:
    assert merged(f"#cloud-config\nusers: {users}\n")["users"][0] == first


@pytest.mark.parametrize(
    "text",
    [
        "#cloud-config-archive\n- '{users: [default]}'\n- '{users: [ada]}'\n",
        "#cloud-config-archive\n- '{users: [ada]}'\n- '#include https://example.org/users'\n",
        "## template: jinja\n#cloud-config\nusers: [ada]\n",
        "#cloud-config\nusers: 5\nuser: ada\n",
    ],
)
def test_users_from_expanded_parts_are_unchanged(text: str) -> None:
    assert len(parts(text)) == 2
    user_data.check_login(text)


@pytest.mark.parametrize("text", ["#cloud-config\na: |\n  x\ty\n", "#cloud-config\na: 'x\ty'\n#\tz\nb: x\ty\n"])
def test_tab_inside_yaml_text_is_accepted(text: str) -> None:
    assert "\t" in parts(text)[0][1]


def test_ssh_keys_are_refused_without_user_that_can_use_them() -> None:
    text = "#cloud-config\nusers: [{name: db, system: true}, {name: ada}]\n"
    assert merged(text)["users"] == [{"name": "db", "system": True}, {"name": "ada", "ssh_authorized_keys": [KEY]}]
    for users in ("[]", "", "[{name: db, system: true}]"):
        with pytest.raises(Invalid, match="no user could log in"):
            user_data.check_login(f"#cloud-config\nusers: {users}\n")
    user_data.check_login("")


def test_user_without_shell_gets_no_ssh_keys() -> None:
    text = "#cloud-config\nusers: [{name: db, shell: /usr/sbin/nologin}, {name: ada}]\n"
    assert merged(text)["users"][1] == {"name": "ada", "ssh_authorized_keys": [KEY]}


def test_ssh_keys_in_one_text_become_a_list() -> None:
    """It would take each letter for a key."""
    text = f"#cloud-config\nusers: [ada]\nssh_authorized_keys: |\n  {KEY} a\n  {KEY} b\n"
    assert yaml.safe_load(parts(text, ())[-1][1]) == {"ssh_authorized_keys": [f"{KEY} a", f"{KEY} b"]}


@pytest.mark.parametrize(("own", "all_of_them"), [("", [KEY]), (" A", ["A", KEY]), (" [A]", ["A", KEY])])
def test_ssh_keys_of_user_data_and_vm_are_merged(own: str, all_of_them: list[str]) -> None:
    assert merged(f"#cloud-config\nssh_authorized_keys:{own}\n")["ssh_authorized_keys"] == all_of_them


def test_invalid_user_data_of_old_vm_is_kept() -> None:
    spec = SeedSpec(machine="m", hostname="a", path="/x", ssh_keys=(KEY,), user_data="#cloud-config\na: b: c\n")
    assert b"#cloud-config" in base64.b64decode(
        message_from_bytes(seed_files(spec)["user-data"]).get_payload()[0].get_payload()
    )
    assert json.loads(json.dumps(user_data.parse_config(spec.user_data))) == {}


@pytest.mark.parametrize("name", ["write_files", "mounts", "runcmd", "users", "ssh_authorized_keys", "network", "5"])
def test_unexpected_setting_types_never_crash(name: str) -> None:
    values = (
        "5",
        "true",
        "~",
        "a",
        "[5]",
        "[~]",
        "[[{}]]",
        "[{}]",
        "{a: 5}",
        "[{path: a, content: }]",
        "!!set {a}",
        "[{name: 5, ssh_authorized_keys: 5}]",
        "{? [a] : b}",
        "!!binary aGk=",
    )
    codes = set()
    for value in values:
        try:
            user_data.check(f"#cloud-config\n{name}: {value}\n")
        except Invalid as refused:
            codes.add(refused.code)
    assert codes == {"user-data-invalid"}


def test_damaged_ssh_key_is_accepted_beside_a_valid_one() -> None:
    """Fails if the check refuses user data with a truncated SSH key although a valid one is in the same list, or is
    given separately."""
    cut = "#cloud-config\nssh_authorized_keys: [ssh-ed25519 AAAA a]\n"
    user_data.check(cut, has_separate_keys=True)
    user_data.check(cut.replace("[", f"[{KEY}, "))
