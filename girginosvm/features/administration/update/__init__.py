"""Updates of girginosvm itself: a signed release is installed node by node, and can be rolled back."""
