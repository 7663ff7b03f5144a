"""The system check of projects that use gavel's ENGINE."""

from __future__ import annotations

from typing import Any

from django.core import checks
from django.db import connections

from .._libraries.django_engine import list_engine_aliases


def check_engines(**_: Any) -> list[Any]:
    """Warns about each database that commits separately, unless it is a mirror or a second alias."""
    covered = list_engine_aliases()
    resources = {connections.settings[alias].get("GAVEL_RESOURCE", alias) for alias in covered}
    return [
        checks.Warning(
            f"The database {alias!r} does not have gavel's ENGINE, so it commits separately from the others.",
            hint='Set its ENGINE to "gavel.django.postgresql" or "gavel.django.mysql". If it must stay separate, '
            "silence this check.",
            id="gavel.W001",
        )
        for alias, entry in connections.settings.items()
        if covered and alias not in covered and _is_own_database(entry) and entry.get("GAVEL_RESOURCE") not in resources
    ]


def _is_own_database(entry: dict[str, Any]) -> bool:
    return bool(entry.get("NAME")) and not entry.get("TEST", {}).get("MIRROR")
