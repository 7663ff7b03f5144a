import django
import pytest
from shop.apps import client

# {{django.md: gavel.testing.local_commits}}


def test_order_needs_no_coordinator() -> None:
    django.setup()
    from shop.views import place_order

    place_order("book")
