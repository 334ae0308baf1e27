"""The names that the UEFI variables and the TPM of a VM have in its backups."""

from typing import Final

UEFI_FILE: Final = "uefi-vars.fd"  # the flash image, as QEMU takes it in the format raw
TPM_FILE: Final = "tpm2-00.permall"  # the permanent state, as swtpm stores it
FIRMWARE_FILES: Final = (UEFI_FILE, TPM_FILE)
