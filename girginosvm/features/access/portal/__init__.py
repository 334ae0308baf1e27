"""The tenant portal: whether the centers serve it, at which URL, with which certificate, name and logo."""
