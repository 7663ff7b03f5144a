import os
from urllib.parse import urlsplit


def describe_database(resource: str) -> dict[str, object]:
    url = urlsplit(os.environ[resource.upper()])
    return {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": url.password,
        "NAME": "bank",
        "TEST": {"NAME": "bank"},
        "GAVEL_RESOURCE": resource,
    }


SECRET_KEY = "test"
ALLOWED_HOSTS = ["testserver"]
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.views"
DATABASES = {"default": describe_database("bank_a"), "billing": describe_database("bank_b")}
MIDDLEWARE: list[str] = []
# {{django.md: ATOMIC_REQUESTS}}
if os.environ.get("KEEP_ENGINE"):
    DATABASES["billing"]["ATOMIC_REQUESTS"] = True
    # {{python-client.md: TEST_RUNNER}}
else:
    # {{django.md: ["ENGINE"] = DATABASES}}
    pass
