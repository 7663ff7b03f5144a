"""Behaviour that is the same with a coordinator, in a TestCase and in a TransactionTestCase."""

import contextlib
import uuid

from asgiref.sync import async_to_sync
from django.core.exceptions import ImproperlyConfigured
from django.db import IntegrityError, connections, transaction
from django.db.models.signals import post_delete, post_save
from django.test import SimpleTestCase

import gavel.django

from ..models import Invoice, Order, count_both, create_both


class Blocks(SimpleTestCase):
    databases = frozenset({"default", "billing"})

    def test_cache_sees_commit_and_rollback(self) -> None:
        self.assertEqual(count_both(), (0, 0))
        with transaction.atomic(durable=True):
            create_both()
            with self.assertRaises(KeyError), transaction.atomic():
                create_both()
                self.assertEqual(count_both(), (2, 2))
                raise KeyError
        with self.assertRaises(IntegrityError), transaction.atomic():
            Order.objects.create()
            Invoice.objects.create(replaces_id=-1)
            self.assertEqual(count_both(), (2, 2))
        self.assertEqual(count_both(), (1, 1))

    def test_local_setting_outlives_an_inner_block(self) -> None:
        if connections["billing"].vendor != "postgresql":
            self.skipTest("only PostgreSQL has local settings")
        with transaction.atomic(), connections["billing"].cursor() as cursor:
            for value, inner in ("north", transaction.atomic("billing")), ("south", gavel.django.atomic()):
                with inner:
                    cursor.execute("SELECT set_config('app.tenant', %s, true)", [value])
                cursor.execute("SHOW app.tenant")
                self.assertEqual(cursor.fetchone(), (value,))

    def test_blocks_of_the_orm_cover_receivers(self) -> None:
        @gavel.django.atomic
        def bill(instance: Order, **_: object) -> None:
            Invoice.objects.create(replaces_id=-1 if instance.id == -2 else None)

        for signal in post_save, post_delete:
            signal.connect(bill, Order)
            self.addCleanup(signal.disconnect, bill, Order)
        Order.objects.get_or_create(id=-1)[0].delete()
        with self.assertRaises(IntegrityError):
            Order.objects.update_or_create(id=-2)
        self.assertEqual(count_both(), (0, 2))

    def test_block_with_a_key_commits_once(self) -> None:
        work = gavel.django.atomic(idempotency_key=uuid.uuid4().hex)(transaction.atomic(create_both))
        with self.assertRaisesRegex(ValueError, "outermost"), transaction.atomic():
            work()
        work()
        self.assertRaises(gavel.AlreadyCommitted, work)
        self.assertEqual(count_both(), (1, 1))

    def test_named_block_leaves_room_for_separate_work(self) -> None:
        with gavel.django.atomic("default"):
            Order.objects.get_or_create(id=-1)
            with gavel.django.atomic("billing", separate=True):
                Invoice.objects.get_or_create(id=-1)
            transaction.set_rollback(True)
        self.assertEqual(count_both(), (0, 1))

    def test_blocks_can_end_in_the_order_of_their_start(self) -> None:
        blocks = [transaction.atomic("default"), transaction.atomic("billing")]
        for block in blocks:
            block.__enter__()
        create_both()
        for block in blocks:
            block.__exit__(None, None, None)
        self.assertEqual(count_both(), (1, 1))

    def test_query_counts_are_those_of_django(self) -> None:
        with self.assertNumQueries(3), self.assertNumQueries(0, using="billing"), transaction.atomic():
            Order.objects.create()

    def test_request_is_one_transaction(self) -> None:
        for done, post in enumerate([self.client.post, async_to_sync(self.async_client.post)]):
            self.assertEqual(post("/invalid").status_code, 400)
            self.assertRaises(IntegrityError, post, "/dangling")
            self.assertEqual(count_both(), (done, done))
            self.assertEqual(post("/ok").status_code, 200)
        self.assertEqual(count_both(), (2, 2))

    def test_exempt_database_keeps_autocommit(self) -> None:
        self.assertEqual(self.client.post("/exempt/marked").status_code, 200)
        self.assertEqual(count_both(), (0, 1))

    def test_block_cannot_span_an_exempt_database_and_the_request(self) -> None:
        for alias in "billing", "default":
            view = transaction.non_atomic_requests("billing")(transaction.atomic(alias)(create_both))
            self.assertEqual(count_both(), (0, 0))
            self.assertRaises(gavel.Refused, self.client.handler.make_view_atomic(view))

    def test_middleware_still_works(self) -> None:
        with self.settings(MIDDLEWARE=["gavel.django.AtomicRequestsMiddleware"]):
            self.test_request_is_one_transaction()

    def test_connection_of_the_program_stays_outside(self) -> None:
        with transaction.atomic(), contextlib.closing(connections.create_connection("billing")) as own:
            own.cursor().execute("VACUUM project_order")

    def test_invalid_timeout_names_the_setting(self) -> None:
        with self.settings(GAVEL_TIMEOUT="30"), self.assertRaisesRegex(ImproperlyConfigured, "GAVEL_TIMEOUT"):
            transaction.atomic(create_both)()
