import os
from typing import Any
from urllib.parse import urlsplit


def describe(resource: str, engine: str = "django.db.backends.postgresql") -> dict[str, Any]:
    url = urlsplit(os.environ[resource.upper()])
    options = {}
    if url.scheme == "mysql":
        engine = "django.db.backends.mysql" if engine.startswith("django.") else "gavel.django.mysql"
        options = {"init_command": "SET sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO'"}
    return {
        "ENGINE": engine, "OPTIONS": options, "HOST": url.hostname, "PORT": url.port, "USER": url.username,
        "PASSWORD": url.password, "NAME": url.path[1:], "GAVEL_RESOURCE": resource, "ATOMIC_REQUESTS": True,
    }  # fmt: skip


DATABASES = {"default": describe("bank_a"), "billing": describe("bank_b")}
DATABASE_ROUTERS = ["project.models.Router"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
INSTALLED_APPS = ["project", "cachalot"]
MIDDLEWARE = ["gavel.django.AtomicRequestsMiddleware", "gavel.django.ServiceMiddleware"]
REST_FRAMEWORK = {"DEFAULT_AUTHENTICATION_CLASSES": (), "UNAUTHENTICATED_USER": None}
ROOT_URLCONF = "project.urls"
SECRET_KEY = "test"
TEST_RUNNER = "gavel.django.test.Runner"
