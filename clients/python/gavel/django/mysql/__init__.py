"""The database backend for `"ENGINE": "gavel.django.mysql"`."""

__all__ = []
