"""The database backend for `"ENGINE": "gavel.django.postgresql"`."""

__all__ = []
