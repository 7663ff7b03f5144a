import os
from urllib.parse import urlsplit


def parse_database(variable: str) -> dict[str, object]:
    url = urlsplit(os.environ[variable])
    login = {"HOST": url.hostname, "PORT": url.port, "USER": url.username, "PASSWORD": url.password}
    return {"ENGINE": "django.db.backends.postgresql", "NAME": "bank", **login}


DATABASES = {"default": parse_database("ADMIN_A"), "billing": parse_database("ADMIN_B")}
INSTALLED_APPS = ["django_suite.Config"]
TEST_RUNNER = "gavel.django.test.Runner"
