"""Programs that speak PostgreSQL's protocol, the command line, and our packages."""

import datetime
import json

import pandas
import psycopg
import sqlalchemy
from harness import HERE, PROGRAMS, Case, copy_keys, postgres

KEYS = {f"app/{n:02}": json.dumps({"owner": f"team{n % 3}", "n": n, "c": n / 10}) for n in range(30)}


class Clients(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.it.load(KEYS)

    def test_scenario_12_answers_equal_those_of_postgresql(self):
        queries = [
            "SELECT count(*) FROM kv WHERE key LIKE 'app/1%' AND value->>'owner' = 'team1'",
            "SELECT key, (value->>'c')::float FROM kv ORDER BY key DESC LIMIT 3 OFFSET 1",
            "SELECT value->>'owner', sum((value->>'n')::int) FROM kv GROUP BY 1 HAVING count(*) > 1 ORDER BY 1",
            "SELECT key, rank() OVER (PARTITION BY value->>'owner' ORDER BY key) FROM kv ORDER BY 1",
            "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY (value->>'n')::float) FROM kv",
            "SELECT a.key, b.key FROM kv a LEFT JOIN kv b ON b.key = 'app/' || (a.value->>'n') ORDER BY 1",
            "SELECT key, (SELECT count(*) FROM kv b WHERE b.key = a.key) FROM kv a ORDER BY 1",
            "SELECT key, grouping(key), count(*) FROM kv WHERE key = 'app/01' GROUP BY ROLLUP (key) ORDER BY 1",
            "SELECT key, value->>'owner', count(*) FROM kv GROUP BY CUBE (key, value->>'owner') HAVING key IS NULL ORDER BY 2",
            "SELECT value::json->>'none', NULL, 7 / 2 FROM kv WHERE key BETWEEN 'app/01' AND 'app/02'",
        ]
        with postgres() as peer, self.it.connect() as own:
            copy_keys(peer, KEYS)
            for query in queries:
                with self.subTest(query):
                    expected = peer.execute(query).fetchall()
                    self.assertEqual(own.execute(query).fetchall(), expected)
                    self.assertEqual(own.execute(query, binary=True).fetchall(), expected)
                    self.assertEqual(self.it.sql(query), expected)

    def test_results_have_the_names_and_types_of_postgresql(self):
        instant = datetime.datetime.fromisoformat("2026-01-01T20:00:00+02:00")
        query = "SELECT count(*), %s AS a, %s AS b, %s AS c, lower('A'), json_build_object('n', 1)"
        with postgres() as peer, self.it.connect() as own:
            own.row_factory = peer.row_factory = psycopg.rows.dict_row
            self.assertEqual(*(it.execute(query, [instant, instant.date(), b"\0\xff"]).fetchall() for it in (own, peer)))

    def test_every_declared_table_can_be_read(self):
        names = {name for (name,) in self.it.sql("SHOW TABLES")}
        self.assertLess({table["name"] for table in self.it.json("sql", "table", "ls")["items"]}, names)
        with self.it.connect() as own:
            for name in names:
                own.execute(f"SELECT * FROM {name}").fetchall()

    def test_psql(self):
        self.assertRegex(self.it.run("psql", "-c", r"\d jobs"), r"created_at +\| timestamp with time zone")
        self.assertIn("kv_history", self.it.run("psql", "-c", r"\dt"))
        self.assertEqual(self.it.run("psql", "-Atc", "SELECT 1; SELECT current_setting('server_version_num')"), "1\n160000\n")

    def test_psycopg(self):
        with self.it.connect(autocommit=False) as own:
            for n in range(10):
                row = own.execute("SELECT key, %s, %s FROM kv WHERE (value->>'n')::int = %s", [n, "x", n]).fetchone()
                self.assertEqual(row, (f"app/0{n}", n, "x"))
            with self.assertRaises(psycopg.errors.UndefinedTable), own.transaction():
                own.execute("SELECT * FROM nothing")
            own.rollback()
            since = datetime.datetime.now(datetime.UTC) - datetime.timedelta(hours=1)
            self.assertGreater(own.execute("SELECT time FROM kv_history WHERE time > %s", [since]).fetchone()[0], since)
            self.assertEqual(own.execute("SELECT count(*) FROM kv WHERE key = ANY(%s)", [["app/01", "x"]]).fetchone(), (1,))
            self.assertEqual(own.execute("SELECT value->'owner' FROM kv LIMIT %s", [1]).fetchall(), [("team0",)])
            endless = own.cursor().stream("SELECT * FROM generate_series(1, 1000000000000)")
            self.assertEqual(next(endless), (1,))
            endless.close()

    def test_sqlalchemy_with_pandas(self):
        engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: self.it.connect(autocommit=False))
        self.addCleanup(engine.dispose)
        self.assertEqual(pandas.read_sql("SELECT (value->>'n')::int AS n FROM kv", engine).n.sum(), 435)
        self.assertIn("jobs", sqlalchemy.inspect(engine).get_table_names())

    def test_pg_from_npm(self):
        self.it.run("node", HERE / "client.cjs", NODE_PATH=str(PROGRAMS.parent / "sql-clients/node_modules"))

    def test_jdbc(self):
        self.it.run("java", "-ea", "-Duser.timezone=Europe/Berlin", "-cp", "/usr/share/java/postgresql.jar", HERE / "Client.java")

    def test_command_line(self):
        self.assertEqual(self.it.cli("sql", "--csv", "SELECT key, 'a,b' AS t FROM kv WHERE version = $1 LIMIT 1", 1), 'key,t\napp/00,"a,b"\n')
        self.it.cli("sql", "SELEC", code=2)
        self.it.cli("sql", "SELECT $1", code=2)
        self.assertIn("SHOW TABLES", self.it.cli("sql", "SELECT * FROM nothing", code=3))

    def test_own_packages(self):
        query = "'SELECT key FROM kv WHERE key = $1'"
        python = f"from aspen.blocking import connect\nwith connect() as c: print(c.sql({query}, 'app/01'))"
        self.assertEqual(self.it.run(PROGRAMS.parent / "sdk-python/venv/bin/python", "-c", python), "[{'key': 'app/01'}]\n")
        python = "from aspen.blocking import connect\ntry: connect().sql('SELECT $1', 2**64)\nexcept Exception as error: print(error)"
        self.assertIn("Pass it as text", self.it.run(PROGRAMS.parent / "sdk-python/venv/bin/python", "-c", python))
        (self.it.home / "node_modules").symlink_to(PROGRAMS.parent / "sdk-typescript/node_modules")
        script = f"""import {{ connect }} from 'aspen-cluster';
            const c = await connect(); console.log((await c.sql({query}, ['app/01'])).rows); await c.close();"""
        self.assertEqual(self.it.run("node", "--input-type=module", "-e", script), "[ { key: 'app/01' } ]\n")
