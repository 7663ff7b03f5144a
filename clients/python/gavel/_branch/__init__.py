"""The seam between the core and the kinds of databases."""
