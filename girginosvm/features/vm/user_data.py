"""Checks user-data before it enters the log, where it is encrypted. An error on the VM's node would come too late."""

from __future__ import annotations


def normalize_user_data(encoded: str, *, has_keys: bool) -> str:
    """Check user-data, and return the text that cloud-init gets.

    Raises Invalid. ``has_keys`` says that the VM has SSH keys apart from its user-data.
    """
    from girginosvm.hypervisor import user_data  # slow to import, and most VMs have none

    text = user_data.normalize(encoded)
    if text:
        user_data.check(text, has_separate_keys=has_keys)
    if has_keys:
        user_data.check_login(text)
    return text
