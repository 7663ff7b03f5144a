"""The system checks of projects that use gavel's ENGINE."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from django.core import checks
from django.db import connections

from .._libraries.django_engine import list_engine_aliases
from ._registration import advise_on_copy, describe_copy, get_client


def check_engines(**_: Any) -> list[Any]:
    """Warns about each database that commits separately, unless it is a mirror or a second alias."""
    covered = list_engine_aliases()
    resources = set(map(_get_resource, covered))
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


def check_copies(**_: Any) -> list[Any]:
    """Reports each alias with gavel's ENGINE that repeats a resource. No database of such a project can connect."""
    first_aliases: dict[str, str] = {}
    errors = []
    for alias in list_engine_aliases():
        resource = _get_resource(alias)
        if (first := first_aliases.setdefault(resource, alias)) != alias:
            message = describe_copy(alias, first, resource)
            errors.append(checks.Error(message, hint=advise_on_copy(alias), id="gavel.E001"))
    return errors


def check_resources(databases: Collection[str] | None = None, **_: Any) -> list[Any]:
    """Warns about each database whose resource name the coordinator rejects. Without a coordinator, it is silent."""
    aliases = [alias for alias in list_engine_aliases() if alias in (databases or ())]
    if not aliases or check_copies() or (client := get_client())._registry.is_test_mode:
        return []
    return [
        checks.Warning(
            f"The database {alias!r} cannot join a transaction across databases: {refusal}.",
            hint=client._service.naming_advice.get(_get_resource(alias)),
            id="gavel.W002",
        )
        for alias in aliases
        if (refusal := client._service.find_wrong_name(_get_resource(alias)))
    ]


def _get_resource(alias: str) -> str:
    """Is `get_resource` without a connection object."""
    return str(connections.settings[alias].get("GAVEL_RESOURCE", alias))


def _is_own_database(entry: dict[str, Any]) -> bool:
    return bool(entry.get("NAME")) and not entry.get("TEST", {}).get("MIRROR")
