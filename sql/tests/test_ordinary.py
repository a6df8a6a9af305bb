"""The queries of ordinary.sql give the same rows as PostgreSQL does for a copy of the tables."""

import json
import re
from decimal import Decimal
from subprocess import DEVNULL

from harness import HERE, Case, eventually, postgres

TABLES = """kv kv_history jobs open_jobs completed_jobs failed_jobs job_types schedules members logs repos issued_tokens
    dns_records counters audit""".split()

# The two forms that PostgreSQL lacks.
OWN_FORMS = """
CREATE FUNCTION field(text, text) RETURNS text RETURN $1::json->>$2;
CREATE OPERATOR ->> (FUNCTION = field, LEFTARG = text, RIGHTARG = text);
CREATE FUNCTION log(text) RETURNS SETOF events LANGUAGE sql AS $$ SELECT * FROM events WHERE log LIKE replace($1, '*', '%') $$;
SET TIME ZONE 'UTC';
"""


def application(n):
    value = {"owner": ["web", "billing"][n % 2], "env": ["prod", "test", "prod"][n % 3], "host": f"db{n % 4}", "replicas": n % 5}
    value |= {"active": n % 4 > 0, "tags": ["web", "eu", "gpu"][: n % 4], "since": f"{2024 + n % 3}-{1 + n % 12:02}-{10 + n}"}
    return value | ({"limits": {"cpu": n % 4, "memory": "1Gi"}, "ports": [{"kind": "http", "number": 80 + n}]} if n % 3 else {})


def comparable(rows):
    """Numbers lose their type and their last digits."""
    return [[float(f"{it:.6g}") if isinstance(it, (int, float, Decimal)) else it for it in row] for row in rows]


class Ordinary(Case):
    def fill(self):
        it = self.it
        it.load({f"app/{n:02}": json.dumps(application(n)) for n in range(18)})
        it.load({"team/web": '{"lead": "ann"}', "team/billing": '{"lead": "ben"}', "gone": "{}"})
        it.cli("kv", "set", "app/01", json.dumps(application(2)))
        it.cli("kv", "set", "session/a", "{}", "--ttl", "2h")
        it.cli("kv", "rm", "gone")
        for log, count in [("roof", 60), ("roof", 40), ("cellar", 30)]:
            it.append(f"sensors/{log}", (json.dumps({"c": n * 7 % 30 + 0.5, "level": "info" if n % 17 else "error"}) for n in range(count)))
        for kind, program in [("mail", "true"), ("report", "false")]:
            it.spawn("aspen", "job", "worker", "start", "--type", kind, "--", program, stdout=DEVNULL, stderr=DEVNULL)
        for kind in ["mail", "mail", "mail", "report", "resize"]:
            it.cli("job", "submit", kind, "--retries", 0)
        for name, kind in [("yearly", "mail"), ("unused", "cleanup")]:
            it.cli("job", "schedule", "create", name, "--cron", "0 3 29 2 *", "--type", kind)
        for name in ["team/api", "team/web", "tools/ci"]:
            it.cli("repo", "create", name)
        it.cli("dns", "set", "api.example.com", "A", "10.0.0.5")
        it.cli("coord", "counter", "add", "visits", 7)
        eventually(lambda: it.sql("SELECT count(finished_at) FROM jobs") == [(4,)])

    def copy(self, own, peer, source, name):
        columns = own.execute(f"SELECT * FROM {source} LIMIT 0").description
        peer.execute(f"""CREATE TABLE {name} ({", ".join(f'"{it.name}" {it.type_display}' for it in columns)})""")
        with own.cursor().copy(f"COPY (SELECT * FROM {source}) TO STDOUT") as rows, peer.cursor().copy(f"COPY {name} FROM STDIN") as to:
            for row in rows:
                to.write(row)

    def test_all_ordinary_queries_are_answered(self):
        queries = [line for line in (HERE / "ordinary.sql").read_text().splitlines() if line and not line.startswith("--")]
        self.assertGreaterEqual(len(queries), 150)
        self.fill()
        with postgres() as peer, self.it.connect() as own:
            own.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
            for table in TABLES:
                self.copy(own, peer, table, table)
            self.copy(own, peer, "log('sensors/*')", "events")
            peer.execute(OWN_FORMS)
            for query in queries:
                with self.subTest(query):
                    expected, found = (comparable(it.execute(query)) for it in (peer, own))
                    self.assertTrue(expected, "the tables have no rows for this query")
                    (self.assertEqual if re.search(r"ORDER BY [^)]*$", query) else self.assertCountEqual)(found, expected)
