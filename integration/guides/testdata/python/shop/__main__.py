"""Places an order with the code of the Django guide. The argument is block or request."""

import sys

import django
from django.test import Client

django.setup()
if sys.argv[1] == "block":
    from shop.views import place_order

    place_order("book")
else:
    assert Client().post("/").status_code == 200
