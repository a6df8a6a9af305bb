"""COPY, cursors, transactions and time zones, and the tools that need them."""

import asyncio
import csv
import json
import ssl
from datetime import date, datetime, timedelta

import asyncpg
import polars
import psycopg
from harness import Case, postgres

KEYS = {f"app/{n:04}": json.dumps({"env": "prod" if n % 2 else "test", "n": n}) for n in range(3000)}
ALL = "SELECT key FROM kv WHERE key LIKE 'app/%' ORDER BY key"


def copied(connection, statement):
    with connection.cursor().copy(statement) as copy:
        return b"".join(copy)


class Sessions(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.it.load(KEYS)

    def test_copy_sends_the_bytes_that_postgresql_sends(self):
        texts = r"""(''), (NULL), ('a,b|c'), ('"q"'), (E'1\n2\t3\\4\r'), ('none'), ('é')"""
        rows = f"SELECT t, 7::bigint AS n, true AS \"a,b\", date '2026-01-02' AS d, 1.5::float AS f FROM (VALUES {texts}) v(t)"
        forms = ["", "CSV", "CSV HEADER", "WITH BINARY", "(FORMAT binary)", "(FORMAT csv, DELIMITER '|', NULL 'none')", "(HEADER, DELIMITER ',')"]
        with postgres() as peer, self.it.connect() as own:
            for statement in (f"COPY ({rows} {rest}) TO STDOUT {form}" for form in forms for rest in ["", "WHERE false"]):
                with self.subTest(statement):
                    self.assertEqual(copied(own, statement), copied(peer, statement))

    def test_a_copy_that_fails_leaves_the_connection_open(self):
        with self.it.connect() as own:
            late = "COPY (SELECT 1 / (20000 - value) FROM generate_series(1, 30000)) TO STDOUT"
            self.assertRaisesRegex(psycopg.DataError, "zero", copied, own, late)
            self.assertRaises(psycopg.errors.ReadOnlySqlTransaction, copied, own, "COPY kv FROM STDIN")
            self.assertIn(b"app/0007\t1\n", copied(own, "COPY kv (key, version) TO STDOUT"))

    def test_psql_copies_to_a_file(self):
        self.it.run("psql", "-c", r"""\copy (SELECT * FROM kv WHERE value::jsonb @> '{"env": "prod"}') TO keys.csv CSV""")
        rows = csv.reader((self.it.home / "keys.csv").read_text().splitlines())
        self.assertEqual({row[0]: row[1] for row in rows}, {key: value for key, value in KEYS.items() if "prod" in value})
        self.assertIn("is_leader", self.it.run("psql", "-c", r"\copy members TO STDOUT CSV HEADER"))

    def test_polars_reads_a_table(self):
        uri = f"postgresql://ann:{self.it.env['PGPASSWORD']}@127.0.0.1:{self.it.ports[0]}/aspen?sslmode=require"
        for engine in ["connectorx", "adbc"]:
            with self.subTest(engine):
                frame = polars.read_database_uri("SELECT * FROM kv_history WHERE key LIKE 'app/%'", uri, engine=engine)
                self.assertEqual(dict(frame.select("key", "value").rows()), KEYS)
                self.assertEqual((frame["revision"].dtype, frame["time"].dtype), (polars.Int64, polars.Datetime))

    def test_the_pool_of_asyncpg_resets_its_connection(self):
        async def use():
            tls = ssl.create_default_context(cafile=self.it.env["PGSSLROOTCERT"])
            tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
            login = {"host": "127.0.0.1", "port": self.it.ports[0], "user": "ann", "password": self.it.env["PGPASSWORD"]}
            async with asyncpg.create_pool(**login, ssl=tls, min_size=1, max_size=1) as pool:
                processes = set()
                for key in list(KEYS)[:3]:
                    async with pool.acquire() as own:
                        processes.add(own.get_server_pid())
                        self.assertEqual(await own.fetchval("SHOW timezone"), "UTC")
                        await own.execute("SET TIME ZONE 'Asia/Tokyo'")
                        self.assertEqual(await own.fetchval("SELECT value FROM kv WHERE key = $1", key), KEYS[key])
                        async with own.transaction(isolation="repeatable_read", readonly=True):
                            self.assertEqual([row["key"] async for row in own.cursor(ALL, prefetch=1000)], list(KEYS))
                self.assertEqual(len(processes), 1)

        asyncio.run(use())

    def test_postgres_fdw_reads_a_table(self):
        with postgres() as peer:
            peer.execute(f"""CREATE EXTENSION postgres_fdw;
                CREATE SERVER aspen FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{self.it.ports[0]}');
                CREATE USER MAPPING FOR ann SERVER aspen OPTIONS (password '{self.it.env["PGPASSWORD"]}');
                CREATE FOREIGN TABLE kv (key text, value text) SERVER aspen""")
            self.assertEqual(dict(peer.execute("SELECT * FROM kv WHERE key LIKE 'app/%'").fetchall()), KEYS)
            self.assertEqual(peer.execute("SELECT count(*) FROM kv WHERE key = 'app/0001'").fetchall(), [(1,)])

    def test_the_queries_of_duckdb_are_answered(self):
        indexes = "SELECT pg_namespace.oid, tablename, indexname FROM pg_indexes JOIN pg_namespace ON (schemaname=nspname)"
        scan = """SELECT "key" FROM "public"."kv" WHERE ctid BETWEEN '(0,0)'::tid AND '(4294967295,0)'::tid """
        scan += """AND "key" = 'app/0007' COLLATE "C" """
        with self.it.connect() as own:
            self.assertEqual(own.execute(indexes).fetchall(), [])
            self.assertIn(b"app/0007", copied(own, f'COPY ({scan}) TO STDOUT (FORMAT "binary")'))

    def test_a_cursor_gives_each_row_once_and_ends_with_its_transaction(self):
        with self.it.connect(autocommit=False) as own:
            for binary in (False, True):
                with own.cursor("keys", binary=binary) as cursor:
                    cursor.execute("SELECT key, version FROM kv WHERE key LIKE %s ORDER BY key", ["app/%"])
                    rows = [cursor.fetchone(), *cursor.fetchmany(1500), *cursor.fetchall()]
                    self.assertEqual((rows, cursor.fetchone()), ([(key, 1) for key in KEYS], None))
            own.execute(f"DECLARE brief CURSOR FOR {ALL}; DECLARE held CURSOR WITH HOLD FOR {ALL}")
            own.commit()
            self.assertEqual(own.execute("FETCH 2 FROM held").fetchall(), [("app/0000",), ("app/0001",)])
            self.assertRaisesRegex(psycopg.Error, "no cursor brief", own.execute, "FETCH 2 FROM brief")
            self.assertRaisesRegex(psycopg.Error, "only forward", own.execute, "FETCH PRIOR FROM held")
            for n in range(15):
                own.execute(f"DECLARE c{n} CURSOR FOR SELECT 1")
            self.assertRaisesRegex(psycopg.Error, "at most 16", own.execute, "DECLARE more CURSOR FOR SELECT 1")

    def test_repeatable_read_keeps_one_revision(self):
        def write():
            self.it.cli("coord", "counter", "add", "writes", 1)
            self.it.append("writes", [1])

        write()
        query = "SELECT value, (SELECT count(*) FROM log('writes')) FROM counters"
        with self.it.connect() as own:
            for begin, repeats in [
                ("BEGIN ISOLATION LEVEL REPEATABLE READ", True), ("BEGIN", False),
                ("BEGIN; SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", True),
                ("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL REPEATABLE READ; BEGIN", True),
            ]:
                own.execute(begin)
                before = own.execute(query).fetchone()
                write()
                after = (before[0] + 1, before[1] + 1)
                self.assertEqual(own.execute(query).fetchone(), before if repeats else after, begin)
                own.execute("COMMIT")
                self.assertEqual(own.execute(query).fetchone(), after)

    def test_the_time_zone_holds_for_columns_literals_and_replicas(self):
        self.it.append("local", ['{"at": "2026-07-01 23:30"}'])
        constants = """SELECT t, t::date, t::timestamp, date_trunc('day', t), extract(hour FROM t)::int, to_char(t, 'DD HH24:MI'),
            t >= date '2026-07-02', t > '2026-07-02 01:00', to_timestamp('2026-01-01 10:00', 'YYYY-MM-DD HH24:MI')
            FROM (SELECT timestamptz '2026-07-01 23:30:00+00' AS t) s"""
        with postgres() as peer, self.it.connect() as own:
            for zone, minutes in [("Europe/Berlin", 120), ("Asia/Kolkata", 330), ("UTC", 0)]:
                for it in (own, peer):
                    it.execute(f"SET TIME ZONE '{zone}'")
                self.assertEqual(own.execute(constants, prepare=True).fetchall(), peer.execute(constants).fetchall())
                for table in ["log('local')", "kv_history"]:
                    time, hour = own.execute(f"SELECT time, to_char(time, 'HH24:MI') FROM {table} LIMIT 1").fetchone()
                    self.assertEqual(hour, f"{time:%H:%M}")
                local = "SELECT to_timestamp(value->>'at', 'YYYY-MM-DD HH24:MI'), (value->>'at')::timestamptz FROM log('local')"
                for time in own.execute(local).fetchone():
                    self.assertEqual((time.replace(tzinfo=None), time.utcoffset()), (datetime(2026, 7, 1, 23, 30), timedelta(minutes=minutes)))
                self.assertEqual(own.execute("SELECT %s::timestamptz::date", ["2026-07-01 23:30"]).fetchone(), (date(2026, 7, 1),))
            self.assertRaisesRegex(psycopg.Error, "a place", own.execute, "SET TIME ZONE 'Mars/Olympus'")
