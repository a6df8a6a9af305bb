"""Queries that DataFusion alone answers wrongly give the rows of PostgreSQL, or fail."""

import struct
from decimal import Decimal

import psycopg
from harness import Case, postgres
from psycopg.types.json import Json, Jsonb

A = "(VALUES (1, 10), (2, NULL), (3, 30)) a(k, x)"
B = "(VALUES (2, 20), (4, NULL), (2, 5)) b(k, y)"
MOST = 2**63 - 1


class Guards(Case):
    def test_times_keep_their_hours_and_fractions(self):
        self.assert_as_postgresql([
            ("timestamp '2026-01-03 00:00:00' - timestamp '2026-01-01 00:00:00' > interval '1 day'",),
            ("date '2026-01-01' + interval '12 hours'",), ("-interval '1 hour 30 minutes'",),
            ("to_char(timestamp '2026-03-04 05:06:07', 'YYYY-MM-DD')",), ("to_char(date '2026-03-04', %s)", "DD.MM."),
            (f"avg(extract(epoch FROM to_timestamp(x / 8.0) - to_timestamp(k)))::float FROM {A}",),
            ("i FROM (VALUES (interval '48 hours'), (interval '1 day')) t(i) ORDER BY i",),
            ("max(i) FROM (VALUES (interval '48 hours'), (interval '1 day')) t(i)",),
        ])
        self.assertEqual(self.it.sql("SELECT to_char(date '2026-03-04', '%d/%m')"), [("04/03",)])
        self.assert_refused("not supported", [("to_char(now(), 'WW')",), ("to_char(now() - now(), 'HH24')",)])

    def test_no_arithmetic_wraps_around(self):
        numbers = f"(VALUES (1, {MOST}), (2, {MOST}), (3, -{MOST}), (4, NULL)) t(n, x)"
        long = "(SELECT timestamp '2200-01-01 00:00:00' - timestamp '2000-01-01 00:00:00' AS x FROM generate_series(1, 3)) t"
        self.assert_as_postgresql([
            (f"sum(x), sum(DISTINCT x), sum(-n * 2 + 1) FROM {numbers}",),
            (f"sum(x) OVER (ORDER BY n ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING) FROM {numbers} ORDER BY n",),
        ])
        self.assert_refused("has overflowed", [(it,) for it in [
            "x * y FROM (VALUES (50000::int, 50000::int)) t(x, y)", f"sum(x) FROM (VALUES ({MOST}), (1)) t(x)",
            f"{MOST} + 1", f"-{MOST} - 2", f"-(-{MOST} - 1)", f"count(*) FROM {numbers} WHERE x * 2 < 0",
            f"sum(x) OVER (ORDER BY n) FROM {numbers}", f"sum(x) FROM {long}", f"'{'9' * 38}'::numeric(38) + 1",
            "interval '1 day' * 1e18", "date '9999-12-31' + 1",
        ]])

    def test_groups_joins_and_sorts_keep_their_rows(self):
        union = "(SELECT * FROM generate_series(1, 3) UNION ALL SELECT * FROM generate_series(4, 5)) s(n)"
        self.assert_as_postgresql([(it,) for it in [
            "lower(k) AS k FROM (VALUES ('B'), ('a'), ('C')) t(k) GROUP BY t.k ORDER BY 1 LIMIT 1",
            f"k FROM {A} RIGHT JOIN {B} USING (k) ORDER BY k", f"* FROM {B} LEFT JOIN {A} USING (k) ORDER BY k, y",
            f"k, count(*) FROM {A} WHERE k = 1 GROUP BY ROLLUP (1) ORDER BY 1", f"DISTINCT ON (1) k, y FROM {B} ORDER BY 1, 2",
            f"n FROM {union} ORDER BY abs(n - 3), n", f"DISTINCT ON (k) k, y FROM {B} ORDER BY k, k DESC, y",
            f"* FROM (SELECT * FROM {A} ORDER BY k DESC OFFSET 1) s ORDER BY k",
            "DISTINCT a FROM (SELECT a, unnest(array[2, 1]) AS g FROM (SELECT DISTINCT 1 AS a) k) s",
            f"k FROM {A} WHERE k IS DISTINCT FROM 1 AND k>-1 ORDER BY k",
        ]])

    def test_plans_with_wrong_answers_are_refused(self):
        self.assert_refused("not supported", [(it,) for it in [
            f"k FROM {A} WHERE k = 1 OR x NOT IN (SELECT y FROM {B})",
            f"k FROM {A} WHERE EXISTS (SELECT count(*) FROM {B} WHERE b.k = a.k)",
            f"k FROM {B} EXCEPT ALL SELECT k FROM {A}", f"k FROM {B} INTERSECT ALL SELECT k FROM {A}",
            f"k, sum(y) OVER (w ORDER BY y) FROM {B} WINDOW w AS (PARTITION BY k)",
            f"* FROM {A}, LATERAL (SELECT count(*) OVER () FROM {B} WHERE b.k = a.k) s",
            "'abc' SIMILAR TO 'b'", "* FROM kv TABLESAMPLE bernoulli(1)", "+".join("1" * 300),
            "key FROM kv ORDER BY value->'n'", "value::jsonb || '{}' FROM kv",
        ]])

    def test_a_value_that_is_no_json_matches_nothing(self):
        rows = """FROM (VALUES ('{"a": 1}'), ('plain'), ('{"a": 1')) t(v)"""
        self.assertEqual(self.it.sql(f"""SELECT count(v::jsonb), count(*) FILTER (WHERE v::jsonb @> '{{"a": 1}}') {rows}"""), [(1, 1)])
        self.assert_refused("takes JSON", [(f"v::jsonb @> '{{a: 1}}'::jsonb {rows}",)])

    def test_other_conditions_protect_a_cast(self):
        self.it.append("mixed", ['{"type": "temp", "v": 21}', '{"type": "state", "v": "on"}', '{"type": "temp", "v": 23}'])
        guard, cast = "value->>'type' = 'temp'", "(value->>'v')::float BETWEEN 22 AND 30"
        for rest in [f"log('mixed') WHERE {guard} AND {cast}", f"(SELECT * FROM log('mixed') WHERE {guard}) s WHERE {cast}"]:
            self.assertEqual(self.it.sql(f"SELECT seq, (value->>'v')::float AS v FROM {rest}"), [(2, 23)])

    def test_events_with_one_time_keep_their_order(self):
        self.it.append("batch", range(500))
        newest = self.it.sql("SELECT value FROM log('batch') ORDER BY time DESC LIMIT $1", 20)
        self.assertEqual(newest, [(str(n),) for n in range(499, 479, -1)])

    def test_the_imitation_of_the_catalogue_never_sees_data(self):
        count = "(SELECT count(*) FROM kv b WHERE b.key = a.key) AS n"
        queries = [f"{count}, current_user FROM kv a", "(SELECT count(*) FROM public.kv WHERE key = relname) FROM pg_class"]
        self.assert_refused("name of the catalogue", [(it,) for it in queries])
        self.assertEqual(self.it.sql("SELECT current_schema()"), [("public",)])

    def test_parameters_keep_their_values(self):
        numbers = ["0", "-0.0001", "10000", "1E+25", "0." + "1234567" * 5, "-" + "9" * 50 + ".25"]
        self.assert_as_postgresql([
            *(("%s", Decimal(number)) for number in numbers),
            ("""'{"a": 1, "b": 2}'::jsonb @> %s""", Jsonb({"a": 1})), ("%s->>'a'", Json({"a": "é"})),
            ("%s * interval '1 day'", 3), ("%s::jsonb @> %s::jsonb", '{"a": 1, "b": 2}', '{"a": 1}'),
        ])

    def test_an_array_of_texts_keeps_its_elements(self):
        texts = ["", "null", "NULL", None, " a", 'b "c" \\', "{d,e}", "é"]
        self.assert_as_postgresql([("%s::text[]", it) for it in [texts, []]] + [("'b' <> ALL(%s)", texts[:3]), ("NULL::text[]",)])
        with postgres() as peer, self.it.connect() as own:
            for array in [' { a b , nUll,"" ,"\\x" } ', "{ }"]:
                self.assertEqual(*(it.execute("SELECT %s::text[]", [array]).fetchall() for it in (own, peer)))
        self.assert_refused("one dimension", [("%s::text[]", it) for it in ["{{a},{b}}", "{a,}", '{"a"b}', '{"a}', "a"]])

    def test_a_parameter_is_read_by_its_type_and_never_by_a_guess(self):
        unknown, text, texts, char, oid, time_of_day, interval, intervals = 705, 25, 1009, 18, 26, 1083, 1186, 1187
        with self.it.connect() as own:
            run = own.pgconn.exec_params
            self.assertEqual(run(b"SELECT $1", [b'{"a": 1}'], [unknown]).get_value(0, 0), b'{"a": 1}')
            self.assertEqual(run(b"SELECT 'a,b' = ANY($1)", [b'{"a,b"}'], [unknown]).get_value(0, 0), b"t")
            for refused in [char, oid]:
                self.assertIn(b"Pass a text", run(b"SELECT $1::text", [b"01"], [refused]).error_message)
            self.assertIn(b"24:00:00", run(b"SELECT $1", [struct.pack(">q", 86400 * 10**6)], [time_of_day], [1]).error_message)
            from_zero = struct.pack(">6i", 1, 0, text, 1, 0, 1) + b"a"
            self.assertIn(b"first position", run(b"SELECT ($1)[1]", [from_zero], [texts], [1]).error_message)
            below = "SELECT count(*) > 0 FROM pg_class WHERE oid < %s"
            self.assertEqual(own.execute(below, [str(2**31 - 1)]).fetchall(), [(True,)])
            self.assertRaisesRegex(psycopg.Error, "an oid", own.execute, below, [str(2**31)])
            self.assertIn(b"292 years", run(b"SELECT $1::interval", [struct.pack(">qii", -2**62, 0, 0)], [unknown], [1]).error_message)
            for size in [0, 15, 17]:
                self.assertIn(b"16 bytes", run(b"SELECT $1", [bytes(size)], [interval], [1]).error_message)
                after_null = struct.pack(">7i", 1, 1, interval, 2, 1, -1, size) + bytes(size)
                self.assertIn(b"16 bytes", run(b"SELECT ($1)[1]", [after_null], [intervals], [1]).error_message)
            for words in [(1, 0, text, 2**31 - 1, 1), (1, 0, text, 1, 1, -2), (1, 0, interval, 0, 1), (1, 0, text, 0, 1, 0), (0, 0)]:
                self.assertIn(b"no valid", run(b"SELECT ($1)[1]", [struct.pack(f">{len(words)}i", *words)], [texts], [1]).error_message)
        self.assert_refused("292 years", [("%s::interval", "3000000 hours"), ("(%s::interval[])[1]", '{"1 day",3000000:00:00}')])

    def test_now_in_an_argument_is_the_time_of_each_execution(self):
        with self.it.connect() as own:
            query = "SELECT t = now() FROM generate_series(now(), now(), interval '1 day') t"
            self.assertEqual([own.execute(query, prepare=True).fetchall() for _ in range(2)], [[(True,)]] * 2)
