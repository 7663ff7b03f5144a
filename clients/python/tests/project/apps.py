from django.apps import AppConfig

import gavel.django

client = gavel.Client(plain_commit=True)


class Config(AppConfig):
    name = "project"

    def ready(self) -> None:
        gavel.django.register(client, "default", "billing")
