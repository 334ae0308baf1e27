"""Checks user-data before it enters the log. There it is encrypted, and an error on the VM's node would be too late."""

from __future__ import annotations


def normalize_user_data(encoded: str, *, has_keys: bool) -> str:
    """Return the text that cloud-init gets. ``has_keys``: the VM has SSH keys beside it. Raises Invalid."""
    from girginosvm.hypervisor import user_data  # slow to import, and most VMs have none

    text = user_data.normalize(encoded)
    if text:
        user_data.check(text, has_separate_keys=has_keys)
    if has_keys:
        user_data.check_login(text)
    return text
