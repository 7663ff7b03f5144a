"""psycopg 3, blocking and for asyncio."""
