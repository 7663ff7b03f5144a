import os
from urllib.parse import unquote, urlsplit

url = urlsplit(os.environ["DATABASE_URL"])
DATABASES = {
    "default": {
        "ENGINE": "gavel.django.postgresql",
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": unquote(url.password or ""),
        "NAME": url.path[1:],
        "ATOMIC_REQUESTS": True,
        "GAVEL_RESOURCE": "orders",
    }
}
STOCK_URL = os.environ.get("STOCK_URL", "http://127.0.0.1:3000")

ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["orders"]
ROOT_URLCONF = "orders.urls"
SECRET_KEY = "only for this example"
