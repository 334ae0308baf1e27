"""Who may do what: users, identity providers, centers, the tenant portal, customers and their quotas."""
