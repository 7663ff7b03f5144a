"""Places an order with the code of the Django guide. The argument is block, once or request."""

import sys

import django
from django.test import Client

django.setup()
if sys.argv[1] == "block":
    from shop.views import place_order

    place_order("book")
elif sys.argv[1] == "once":
    from shop.views import order_once

    for _ in range(2):
        order_once("book", "order-1")
else:
    assert Client().post("/").status_code == 200
