from django.test import TestCase

from shop.views import Invoice, order_once


class OrderTest(TestCase):
    databases = "__all__"

    def test_order_has_an_invoice(self) -> None:
        order_once("book", "order-1")
        self.assertEqual(Invoice.objects.using("billing").count(), 1)
