"""Calls of the coordinator: HTTP, credentials, failover, prefetch and failure reports."""
