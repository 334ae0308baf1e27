"""Records at the destinations that a VM was deleted, so that no takeover brings it back."""
