"""One branch at PostgreSQL, on any driver: its SQL, its opening, and the guard of its statements."""
