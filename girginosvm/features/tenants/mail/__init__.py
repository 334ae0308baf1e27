"""Sends e-mail to customers, and announces planned maintenance to them."""
