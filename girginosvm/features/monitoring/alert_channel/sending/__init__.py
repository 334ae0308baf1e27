"""What runs on one node only: the clients for SMTP and HTTP, and the reconcilers that use them."""
