"""The course of a transaction: commit, nesting, parts, pools and locks. It imports no database library."""
