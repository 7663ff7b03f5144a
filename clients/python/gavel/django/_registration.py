"""The project's client. Django creates middleware and test runners from their names, so they look it up here."""

from __future__ import annotations

from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.backends.signals import connection_created

from .._client import Client, connect
from .._fork import ProcessMutex
from .._libraries.django import (
    DatabaseSource,
    check_supported,
    get_resource,
    list_aliases,
    watch_if_registered,
    watch_statements,
)
from .._libraries.django_engine import list_engine_aliases

_client: Client | None = None
_last_checked: tuple[Client | None, list[str]] = None, []
_mutex = ProcessMutex()


def register(client: Client, *aliases: str) -> None:
    """Is `Client.register` for keys of DATABASES. Call it in `AppConfig.ready`. It opens no connection.

    The client becomes the default of `atomic`, the middleware and the test runner. It also serves all databases with
    gavel's ENGINE, which otherwise use `gavel.connect()`.
    """
    global _client  # noqa: PLW0603
    if not aliases:
        raise TypeError('register needs the aliases of the databases: write register(client, "default", "billing")')
    with _mutex.get():
        _add_databases(client, *aliases)
        _client = client


def _add_databases(client: Client, *aliases: str) -> None:
    for alias in aliases:
        database = connections[alias]
        check_supported(database)
        if alias not in list_aliases(client._registry):  # Tests that change INSTALLED_APPS call ready() again.
            _register_alias(client, alias, get_resource(database))
        watch_statements(database)
    connection_created.connect(watch_if_registered)
    if apps.apps_ready and apps.is_installed("cachalot"):
        from .._libraries.cachalot import watch_late_commits

        watch_late_commits()


def _register_alias(client: Client, alias: str, resource: str) -> None:
    if isinstance(first := client._registry.sources.get(resource), DatabaseSource):
        raise ImproperlyConfigured(f"{describe_copy(alias, first.alias, resource)} {advise_on_copy(alias)}")
    client.register(resource, DatabaseSource(alias))
    client._service.naming_advice[resource] = (
        f"Set DATABASES[{alias!r}]['GAVEL_RESOURCE'] to the coordinator's name for that database."
    )


def describe_copy(alias: str, first: str, resource: str) -> str:
    return f"The databases {first!r} and {alias!r} are both gavel's resource {resource!r}."


def advise_on_copy(alias: str) -> str:
    return (
        f"If {alias!r} must commit separately, give it Django's own ENGINE, and do not pass it to "
        "gavel.django.register. If it is another database, give it its own GAVEL_RESOURCE."
    )


def _find_client(aliases: list[str]) -> Client | None:
    """Registers the databases with gavel's ENGINE. A project may add such a database at any time."""
    global _last_checked  # noqa: PLW0603
    if _last_checked == (_client, aliases):
        return _client
    if set(aliases).difference(list_aliases(_client._registry) if _client else ()):
        with _mutex.get():
            register(_client or connect(), *aliases)
    _last_checked = _client, aliases
    return _client


def get_client(engine_aliases: list[str] | None = None) -> Client:
    client = _find_client(engine_aliases or list_engine_aliases())
    if client is None:
        raise ImproperlyConfigured(
            'no database belongs to gavel: set its ENGINE to "gavel.django.postgresql" or "gavel.django.mysql", or '
            'call gavel.django.register(client, "default", …) in AppConfig.ready'
        )
    return client
