from django.apps import AppConfig

import gavel.django

client = gavel.connect()


class Config(AppConfig):
    name = "project"

    def ready(self) -> None:
        gavel.django.register(client, "default", "billing")
