import django
import pytest
from shop.apps import client

# {{python-client.md: gavel.testing.local_commits}}


def test_order_needs_no_coordinator() -> None:
    django.setup()
    from shop.views import order_once

    order_once("book", "order-1")
