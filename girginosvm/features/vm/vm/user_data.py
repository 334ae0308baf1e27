"""Checks user-data before it enters the log, where it is encrypted. An error on the VM's node would come too late."""

from __future__ import annotations

from collections.abc import Callable, Iterable


def normalize_user_data(encoded: str, *, has_keys: bool, os: str = "linux") -> str:
    """Check user-data, and return the text that cloud-init gets.

    Raises Invalid. ``has_keys`` says that the VM has SSH keys apart from its user-data.
    """
    from girginosvm.hypervisor import user_data  # slow to import, and most VMs have none
    from girginosvm.hypervisor.windows.seed import as_windows_script

    text = user_data.normalize(encoded)
    if os == "windows" and (script := as_windows_script(text)):
        user_data.check_size(script)
        return script
    if text:
        user_data.check(text, has_separate_keys=has_keys)
    if has_keys and os != "windows":
        user_data.check_login(text)
    return text


def names_over_limit(stored: Iterable[tuple[str, str]], decrypt: Callable[[str], str]) -> tuple[str, ...]:
    """Return the VMs whose user-data is over today's limit. ``stored`` has names with their encrypted user-data."""
    from girginosvm.hypervisor import user_data  # slow to import, and most VMs have none

    return tuple(name for name, encrypted in stored if user_data.is_over_limit(decrypt(encrypted)))
