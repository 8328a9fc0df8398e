"""The connection to PostgreSQL."""
from contextlib import closing, contextmanager
from pathlib import Path

import psycopg2


@contextmanager
def transaction():
    """Yield a cursor, and commit unless the block raises an exception."""
    password = Path("/run/secrets/password").read_text().strip()
    connection = psycopg2.connect(host="db", user="postgres", password=password, connect_timeout=10)
    with closing(connection), connection, connection.cursor() as cursor:
        # A client whose machine has died must not keep its locks.
        cursor.execute("SET idle_in_transaction_session_timeout = '10s'")
        yield cursor
