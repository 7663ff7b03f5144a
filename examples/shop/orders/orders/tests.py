"""These tests need the database, but no coordinator and no stock service."""

from unittest import mock

from django.test import TestCase

from .models import Order


class PlaceOrderTests(TestCase):
    def place_order(self, stock_status):
        reservation = mock.Mock(status_code=stock_status, json=lambda: {"left": 8})
        with mock.patch("orders.views.stock.post", return_value=reservation):
            return self.client.post("/orders", {"reference": "A1", "item": "book", "quantity": 2}).json()

    def test_order_is_recorded(self):
        self.assertEqual(self.place_order(201), {"left": 8})
        self.assertEqual(Order.objects.get().item, "book")

    def test_order_needs_stock(self):
        self.assertEqual(self.place_order(409), {"error": "out of stock"})
        self.assertFalse(Order.objects.exists())

    def test_duplicate_is_rejected(self):
        self.place_order(201)
        self.assertEqual(self.place_order(201), {"error": "duplicate order"})
        self.assertEqual(Order.objects.count(), 1)
