"""The files in which the firmware of a VM keeps its state: UEFI variables and the TPM."""
