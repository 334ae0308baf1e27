"""Reads and checks ``#cloud-config`` as cloud-init does (releases 22.4 to 24.4).

cloud-init ignores settings that it cannot use and says so only in the guest's log. These checks refuse them first.
"""

from __future__ import annotations

import difflib
import json
import re
from typing import Any, Final

import yaml

from girginosvm.core.errors import FieldError, Invalid
from girginosvm.core.parsing.ssh_keys import parse_authorized_keys
from girginosvm.hypervisor.user_data_limits import Budget, measure_yaml

_PART: Final = "a part of this user-data"
# libyaml's loader: the one in Python needs seconds for a list of 24,000 short entries and blocks the whole process.
_LOADER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_MAX_NUMBER_CHARS: Final = 1000  # Python refuses to write a much longer number as text
# Settings whose entries are commands: a text, or a list of its words.
_COMMAND_LISTS: Final = ("bootcmd", "runcmd")
# Settings whose entries have one type. cloud-init ignores others.
_ENTRY_TYPES: Final = {
    "write_files": (dict, "a path and a content"),
    "mounts": (list, "a list, as [/dev/vdb, /srv]"),
}
# Common settings, to detect misspelt ones. cloud-init ignores unknown names.
_SETTINGS: Final = (
    "bootcmd",
    "chpasswd",
    "hostname",
    "mounts",
    "package_update",
    "package_upgrade",
    "packages",
    "power_state",
    "runcmd",
    "ssh_authorized_keys",
    "ssh_pwauth",
    "timezone",
    "users",
    "write_files",
)
_MIN_SIMILARITY: Final = 0.9  # one wrong letter in a long name
# Names that are so similar differ in at most so many letters, which is much faster to find out.
_MAX_OTHER_LETTERS: Final = 3
# Settings that are text for the guest, also when YAML reads a number, a date or a truth value.
_TEXT_SETTINGS: Final = frozenset(
    {"password", "passwd", "plain_text_passwd", "hashed_passwd", "hostname", "fqdn", "content"}
)
_KEY_SETTINGS: Final = ("ssh_authorized_keys", "ssh-authorized-keys")
_KEY_TYPES: Final = ("ssh-ed25519 ", "ssh-rsa ", "ecdsa-sha2-nistp")
_NO_LOGIN_SHELLS: Final = ("/nologin", "/false")
# Users with one of these settings get no SSH keys from cloud-init.
_NO_KEYS: Final = frozenset(
    {"snapuser", "no_create_home", "no-create-home", "system", "ssh_redirect_user", "ssh-redirect-user"}
)


def ignored_error(reason: str, what: str = "this user-data") -> Invalid:
    """Return the error for something that cloud-init would ignore."""
    detail = f"cloud-init would ignore {what}: {reason}"
    return Invalid("user-data-invalid", detail, errors=(FieldError("/user_data", detail),))


def check_settings(config: dict[str, Any]) -> None:
    """Raise Invalid for settings that are valid YAML but that cloud-init would ignore."""
    for name in _COMMAND_LISTS:
        _check_commands(name, config.get(name) or [])
    for name, (entry_type, description) in _ENTRY_TYPES.items():
        entries = config.get(name) or []
        if not isinstance(entries, list) or not all(isinstance(entry, entry_type) for entry in entries):
            raise ignored_error(f"each entry of {name} must begin with a dash and be {description}", _PART)
    files = enumerate(config.get("write_files") or [], 1)
    if without_path := next((number for number, file in files if not file.get("path")), 0):
        raise ignored_error(f"entry {without_path} of write_files has no path", _PART)
    known = {_normalize(setting): setting for setting in _SETTINGS}
    known_letters = {word: set(word) for word in known}
    for name in config:
        word = _normalize(name)[:40]
        letters = set(word)
        candidates = [each for each, others in known_letters.items() if len(letters ^ others) <= _MAX_OTHER_LETTERS]
        similar = candidates and difflib.get_close_matches(word, candidates, n=1, cutoff=_MIN_SIMILARITY)
        correct = known[similar[0]] if similar else name
        if name not in (correct, "user"):  # `user` is a setting of its own, not a misspelt `users`
            raise ignored_error(f"unknown setting {str(name)[:40]!r}; did you mean {correct}?", _PART)
    if isinstance(config.get("network"), dict) and "version" in config["network"]:
        raise ignored_error("`network` cannot be set in user-data; remove it, and use --network and --address", _PART)


def _check_commands(name: str, commands: Any) -> None:
    affected = "all commands of this user-data"
    if not isinstance(commands, list):
        raise ignored_error(f"{name} must be a list of commands, each beginning with a dash", affected)
    for number, command in enumerate(commands, 1):
        if isinstance(command, list):  # a list of words
            command = next((word for word in command if isinstance(word, dict)), "")
        if isinstance(command, dict):
            reason = "contains a colon, so YAML reads it as a key"
        elif not isinstance(command, str | None):
            reason = "is not text"
        else:
            continue
        raise ignored_error(f"entry {number} of {name} {reason}: put it in quotes", affected)


def _normalize(name: object) -> str:
    return re.sub(r"[-_ ]", "", str(name).lower()).removesuffix("s")


def check_ssh_keys(config: dict[str, Any]) -> None:
    """Raise Invalid when every SSH key is damaged, so that no login with a key would be possible. Other lines are not
    checked."""
    values = [config.get("ssh_authorized_keys")]
    values += [user.get(name) for user in _list_users(config.get("users")) for name in _KEY_SETTINGS]
    error: Invalid | None = None
    for line in (line for value in values for line in _append_keys(value, ()) if line.startswith(_KEY_TYPES)):
        try:
            parse_authorized_keys((line,))
        except Invalid as invalid:
            error = error or invalid
        else:
            return
    if error is not None:
        raise ignored_error(f"a line of its SSH keys: {error.field_errors[0].detail}", _PART) from error


def load_yaml(text: str, expected: type, description: str, budget: Budget, *, strict: bool = False) -> Any:
    """Return the value of a YAML document, None for an empty one. ``description`` names the expected type.

    Raises Invalid when it cannot be read or its aliases exceed ``budget``, and with ``strict`` also for values that the
    guest would read differently."""
    try:
        measure_yaml(yaml.parse(text, _LOADER), budget)
        value = _construct(text, strict)
        if line := _line_with_tab(text):
            raise ignored_error(f"it is not valid YAML: line {line} has a tab between words; use spaces")
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        position = f"line {mark.line + 1}, column {mark.column + 1}: " if mark else ""
        problem = error.problem or error.context
        if "for the tag" in str(problem):  # this text would contain the value, which may be a password
            problem = "a value that begins with ! must be in quotes"
        raise ignored_error(f"it is not valid YAML: {position}{problem}{_no_break_space_hint(text)}") from error
    except (yaml.YAMLError, ValueError, TypeError, RecursionError, OverflowError) as error:
        raise ignored_error(f"it is not valid YAML: {str(error)[:200] or type(error).__name__}") from error
    except (LookupError, AttributeError) as error:  # PyYAML's answer to `!!bool x` and the like
        raise ignored_error("it is not valid YAML: a value does not have the type that its !!tag names") from error
    if value is not None and not isinstance(value, expected):
        hint = _no_break_space_hint(text)
        raise ignored_error(f"it must contain {description}, not {type(value).__name__}{hint}")
    return value


def _construct(text: str, strict: bool) -> Any:
    loader = _LOADER(text)
    loader.yaml_constructors = {**loader.yaml_constructors, "tag:yaml.org,2002:int": _construct_int}
    try:
        node = loader.get_single_node()
        if node is None:
            return None
        if strict:
            _check_mappings(node)
        return loader.construct_document(node)
    finally:
        loader.dispose()


def _construct_int(loader: yaml.SafeLoader, node: yaml.ScalarNode) -> int:
    if len(node.value) > _MAX_NUMBER_CHARS:
        raise ValueError(f"line {node.start_mark.line + 1} has a number that is too long; put it in quotes")
    return int(loader.construct_yaml_int(node))


def _check_mappings(root: yaml.Node) -> None:
    """Raise Invalid for a duplicate key, of which the guest would use the last, and for a value that it misreads."""
    nodes, seen = [root], set()
    while nodes:
        node = nodes.pop()
        if id(node) in seen or not isinstance(node, yaml.CollectionNode):
            continue
        seen.add(id(node))
        if not isinstance(node, yaml.MappingNode):
            nodes += node.value
            continue
        names = set()
        for key, value in node.value:
            nodes.append(value)
            if not isinstance(key, yaml.ScalarNode) or key.tag == "tag:yaml.org,2002:merge":
                continue
            _check_scalar(key, value)
            if (key.tag, key.value) in names:
                line = key.start_mark.line + 1
                raise ignored_error(f"line {line} repeats the key {key.value[:40]!r}; merge the two", _PART)
            names.add((key.tag, key.value))


def _check_scalar(key: yaml.ScalarNode, value: yaml.Node) -> None:
    """Raise Invalid when YAML changes a text value. The error does not repeat the value, which may be a password."""
    yaml_type = value.tag.rpartition(":")[2]
    if not isinstance(value, yaml.ScalarNode) or yaml_type in ("str", "binary"):
        return
    if key.value == "permissions":
        unchanged = not value.value or value.value.startswith("0")  # 0644 is octal, 644 is not
    elif key.value == "content":  # cloud-init does not write numbers to a file
        unchanged = False
    elif key.value in _TEXT_SETTINGS:
        unchanged = yaml_type == "null" or bool(re.fullmatch(r"0|[1-9][0-9]*", value.value))
    else:
        return
    if not unchanged:
        reason = (
            f"line {key.start_mark.line + 1}: the value of {key.value} must be in quotes, otherwise YAML changes it"
        )
        raise ignored_error(reason, _PART)


def _line_with_tab(text: str) -> int:
    """Return the line of a tab beside a word, or 0. libyaml accepts it; cloud-init's parser in Python does not."""
    end = 0
    for token in yaml.scan(text, _LOADER) if "\t" in text else ():
        if "\t" in re.sub("#.*", "", text[end : token.start_mark.index]):
            return int(token.start_mark.line) + 1
        end = token.end_mark.index
    return 0


def _no_break_space_hint(text: str) -> str:
    lines = [number for number, line in enumerate(text.splitlines(), 1) if "\u00a0" in line]
    return f" (line {lines[0]} has a no-break space; use a normal one)" if lines else ""


def settings_for_keys(config: dict[str, Any], keys: tuple[str, ...]) -> dict[str, Any]:
    """Return the settings that have to replace those in ``config`` so that a user can log in with ``keys``.

    cloud-init gives the keys of a VM to the image's default user. Without ``default`` in ``users`` there is none, and
    the first user that can log in gets them."""
    changed: dict[str, Any] = {}
    if "ssh_authorized_keys" in config and not isinstance(config["ssh_authorized_keys"], list):
        changed["ssh_authorized_keys"] = _append_keys(config["ssh_authorized_keys"], keys)
    if not has_default_user(config):
        users = _list_users(config["users"])
        first = next((number for number, user in enumerate(users) if _can_log_in(user)), None)
        if first is not None:
            name = "ssh-authorized-keys" if "ssh-authorized-keys" in users[first] else "ssh_authorized_keys"
            users[first] = {**users[first], name: _append_keys(users[first].get(name), keys)}
            changed["users"] = users
    try:
        return json.loads(json.dumps(changed, default=str))  # type: ignore[no-any-return]  # dates become texts
    except ValueError, TypeError:  # keys that are not texts
        return {}


def sets_passwords(config: dict[str, Any]) -> bool:
    """Whether ``config`` has settings that cloud-init would ignore or change beside a password for root."""
    return bool(config.get("password") or config.get("chpasswd"))


def has_default_user(config: dict[str, Any]) -> bool:
    """Whether cloud-init creates the image's default user."""
    users = _list_users(config.get("users", "default"))
    return bool(config.get("user")) or any(user.get("name", "default") == "default" for user in users)


def user_with_keys(config: dict[str, Any], default_user: str, *, has_keys: bool) -> str | None:
    """Return the user that gets the VM's keys, or else the first with keys in ``config``. None if there is none, or if
    ``config`` changes the defaults of the system. ``default_user`` is that of the image, and may be empty."""
    users = [user for user in _list_users(config.get("users", "default")) if user.get("name", "default") != "default"]
    if has_default_user(config) and (has_keys or config.get("ssh_authorized_keys")):
        renamed = config.get("user") or {}
        settings = renamed if isinstance(renamed, dict) else {"name": renamed}
        is_known = "system_info" not in config and _can_log_in(settings)
        return str(settings.get("name", default_user)) if is_known else None
    with_keys = (user for user in users if has_keys or any(map(user.get, _KEY_SETTINGS)))
    return next((str(user["name"]) for user in with_keys if _can_log_in(user)), None)


def _can_log_in(user: dict[str, Any]) -> bool:
    return not any(map(user.get, _NO_KEYS)) and not str(user.get("shell", "")).endswith(_NO_LOGIN_SHELLS)


def _append_keys(value: Any, keys: tuple[str, ...]) -> list[str]:
    """Return the keys of a setting, in whatever form it is written, followed by ``keys``."""
    items = value.values() if isinstance(value, dict) else value if isinstance(value, list) else [value]
    lines = (line.strip() for item in items if item for line in str(item).splitlines())
    return [*(line for line in lines if line), *keys]


def _list_users(users: Any) -> list[dict[str, Any]]:
    """Return ``users`` as a list of dicts, the only form that is not deprecated."""
    if isinstance(users, dict):
        users = [{**(user if isinstance(user, dict) else {}), "name": name} for name, user in users.items() if user]
    result: list[dict[str, Any]] = []
    for user in users.split(",") if isinstance(users, str) else users if isinstance(users, list) else []:
        result += [user] if isinstance(user, dict) else [{"name": name.strip()} for name in str(user).split(",")]
    return result
