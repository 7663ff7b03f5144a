from django.db.backends.postgresql import base, creation

from gavel.django.postgresql import base as gavel_base


class OtherCreation(creation.DatabaseCreation):
    pass


class OtherWrapper(base.DatabaseWrapper):
    creation_class: type = OtherCreation


class DatabaseWrapper(gavel_base.DatabaseWrapper, OtherWrapper):
    pass
