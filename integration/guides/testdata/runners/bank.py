"""An application that creates its client when it is imported."""

import gavel

client = gavel.connect(token="for-production")
