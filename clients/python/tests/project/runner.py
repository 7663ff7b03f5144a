from django.core.management import call_command
from django.db import connections
from django.test.runner import DiscoverRunner


class Runner(DiscoverRunner):
    """Creates the tables in the configured databases, because the coordinator does not know test databases."""

    def setup_databases(self, **_: object) -> list[object]:
        for alias in connections:
            call_command("migrate", database=alias, run_syncdb=True, verbosity=0)
        return []
