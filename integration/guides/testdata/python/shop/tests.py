from django.test import TestCase

from shop.views import Invoice, place_order


class OrderTest(TestCase):
    databases = "__all__"

    def test_order_has_an_invoice(self) -> None:
        place_order("book")
        self.assertEqual(Invoice.objects.using("billing").count(), 1)
