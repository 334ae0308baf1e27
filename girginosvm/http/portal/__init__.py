"""The server of the tenant portal: its pages, its limits, and the passing of requests to the agent."""
