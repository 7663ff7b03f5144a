"""With DRIVER=psycopg2 or pymysql, Django uses that driver. With CACHE=off, transactions can be ordinary."""

import os
import sys
from typing import Any, cast

from django.apps import AppConfig

from .. import settings

if os.environ.get("DRIVER") == "psycopg2":
    sys.modules["psycopg"] = cast(Any, None)
if os.environ.get("DRIVER") == "pymysql":
    import pymysql

    pymysql.install_as_MySQLdb()


class Config(AppConfig):
    name = "project"


DATABASES = {
    "default": settings.describe("bank_a", "gavel.django.postgresql"),
    "billing": settings.describe("bank_b", "project.engine.combined"),
    "plain": {**settings.describe("bank_a"), "ATOMIC_REQUESTS": False, "TEST": {"MIRROR": "default"}},
}
CACHALOT_ADDITIONAL_SUPPORTED_DATABASES = {"gavel.django.postgresql", "project.engine.combined"}
DATABASE_ROUTERS = settings.DATABASE_ROUTERS
DEFAULT_AUTO_FIELD = settings.DEFAULT_AUTO_FIELD
INSTALLED_APPS = ["project.engine.settings.Config", *(["cachalot"] if os.environ.get("CACHE") != "off" else [])]
REST_FRAMEWORK = settings.REST_FRAMEWORK
ROOT_URLCONF = settings.ROOT_URLCONF
SECRET_KEY = settings.SECRET_KEY
