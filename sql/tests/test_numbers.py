"""Numbers and intervals are exact, or the query fails."""

import struct
from datetime import time, timedelta
from decimal import Decimal
from itertools import combinations

import psycopg
from harness import Case, postgres
from psycopg.types.json import Jsonb


class Numbers(Case):
    def test_no_digit_of_a_large_number_is_lost(self):
        field = """'{"a": {"b": 9223372036854775808, "c": 7.0, "d": null}}'::json->'a'"""
        exact = [
            "18446744073709551617::numeric(38) = 18446744073709551618::numeric(38)", "18446744073709551617::float",
            "(-1234567890123456.78)::numeric(20, 2)::text", "(+1234567890123456.78)::numeric(20, 2)::text",
            f"({field}->'b')::numeric(38)::text", f"({field}->'c')::int", f"({field}->'c')::smallint",
            f"{field}->'none' IS NULL", "18446744073709551617 = 18446744073709551618", "-9223372036854775809",
        ]
        refused = [
            f"{field}->'b'", f"{field}->'b' IS NULL", f"({field}->'b')::bigint", f"{field}#>>'{{c}}'",
            "1e300", """'{"a": 1e400}'::json->'a'""", """('{"a": 1.5}'::json->'a')::int""",
        ]
        with postgres() as peer, self.it.connect() as own:
            for value in exact:
                with self.subTest(value):
                    # PostgreSQL casts only the fields of jsonb to numbers.
                    expected = peer.execute(f"SELECT {value.replace('::json', '::jsonb')}").fetchall()
                    self.assertEqual(own.execute(f"SELECT {value}").fetchall(), expected)
            self.assertEqual(own.execute(f"SELECT {field}->'d' IS NULL").fetchall(), [(True,)])
            for value in refused:
                self.assertRaises(psycopg.Error, own.execute, f"SELECT {value}")

    def test_no_arithmetic_wraps_around(self):
        most, nines = 2**63 - 1, f"{'9' * 38}::numeric(38)"
        numbers = f"(VALUES (1, {most}), (2, {most}), (3, -{most}), (4, NULL)) t(n, x)"
        large = f"(SELECT n, {nines} AS x FROM generate_series(1, 7) s(n)) t"
        long = "(SELECT timestamp '2200-01-01 00:00:00' - timestamp '2000-01-01 00:00:00' AS x FROM generate_series(1, 3)) t"
        units = ["epoch", "day", "hour", "minute"]
        exact = [
            f"sum(x) FROM {numbers}",
            f"sum(DISTINCT x), sum(x) FILTER (WHERE n > 1), sum(-n * 2 + 1) FROM {numbers}",
            f"n + 1, sum(n) FROM {numbers} GROUP BY ROLLUP (n + 1) HAVING sum(n) > 1 ORDER BY 1",
            f"sum(x) OVER (ORDER BY n ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING) FROM {numbers} ORDER BY n",
            f"(SELECT sum(m + 1) FROM generate_series(1, 2) u(m) WHERE m = n) FROM {numbers} ORDER BY n",
            f"sum(x::numeric(76)) FROM {large}",
            f"count(DISTINCT n), sum(n) FROM {numbers}",
            f"count(*) FILTER (WHERE n - n = 0), array_agg(n ORDER BY -n) FROM {numbers}",
            f"rank() OVER (ORDER BY -n) FROM {numbers} ORDER BY n",
            f"extract(epoch FROM avg(x))::bigint FROM {long}",
            *(f"extract({unit} FROM timestamp '2026-03-01 10:20:30.5' - timestamp '2026-01-01 00:00:00')" for unit in units),
        ]
        refused = [
            f"{most} + 1", f"-{most} - 2", f"-(-{most} - 1)", f"count(*) FROM {numbers} WHERE x * 2 < 0", "(2147483647::int + 1::int)",
            f"({nines} + 1)::text", f"sum(x) FROM {numbers} WHERE n < 3", f"sum(x) OVER (ORDER BY n) FROM {numbers}", f"sum(x) FROM {long}",
            *(f"{total}::text FROM {large}" for total in ["sum(x)", "(sum(x) > 0)", "(sum(x) OVER ())", "sum(DISTINCT x - n)"]),
            f"sum(x)::text FROM {large} GROUP BY n % 2", "to_timestamp(1700000000000::float)",
        ]
        with postgres() as peer, self.it.connect() as own:
            for rest in exact:
                with self.subTest(rest):
                    self.assertEqual(own.execute(f"SELECT {rest}").fetchall(), peer.execute(f"SELECT {rest}").fetchall())
        for rest in refused:
            with self.subTest(rest):
                self.assertIn("has overflowed", self.it.cli("sql", f"SELECT {rest}", code=2))

    def test_the_port_keeps_all_digits(self):
        numbers = ["0", "-0.0001", "10000", "1E+25", "1.5", "0." + "1234567" * 5, "-" + "9" * 50 + ".25"]
        self.assert_as_postgresql([
            *(("%s", Decimal(number)) for number in numbers),
            ("3 * %s", Decimal("1.5")), ("coalesce(NULL::int, %s)", Decimal("1.5")), ("1.25::numeric(10, 2) * %s", Decimal("1.0555")),
            ("1.00::numeric(10, 2) = %s", Decimal("1.001")), ("100000::numeric * 100000::numeric",), ("NULL::numeric",),
            ("1 UNION ALL SELECT 2.5 ORDER BY 1",), ("sum(x) FROM (SELECT 1::numeric(10) UNION ALL SELECT 2.55::numeric(10, 2)) t(x)",),
            ("date '2020-01-01' UNION ALL SELECT timestamp '2020-01-01 10:00:00' ORDER BY 1",),
            ("array[12345678901234567890123456789012.12, -1]::numeric(38, 2)[]",), ("(-(12345678901234567890.12))::numeric(38, 2)",),
        ])

    def test_mixed_types_give_the_answers_of_postgresql(self):
        prices = "(SELECT n, n::numeric(10, 2) / 100::numeric(3) AS d FROM generate_series(1, 2000) s(n))"
        self.assert_as_postgresql([
            ("8.03::numeric(10, 2) = 8.03",), (f"count(*) FROM {prices} t WHERE d = n::float / 100",), ("'1e-05'::numeric",),
            (f"n FROM {prices} t JOIN (VALUES (1)) v(k) ON d = k",), (f"n FROM {prices} t WHERE d IN (SELECT 2::bigint)",),
            ("CASE WHEN false THEN 1 ELSE 2.5 END",), ("CASE WHEN true THEN 1.25::numeric(10, 2) ELSE '0' END",),
            ("* FROM (VALUES (1), (%s)) v", Decimal("2.5")), ("array[1234567890123456.78, NULL]::numeric(38, 2)[]",),
            ("(row_number() OVER (ORDER BY n) - 1) / 2 FROM generate_series(1, 4) s(n)",), ("NULL::interval",),
            ("rank() OVER (ORDER BY -abs(x)) FROM (VALUES (1.5), (2.5)) v(x) ORDER BY x",),
            ("rank() OVER (ORDER BY n) - rank() OVER (ORDER BY n DESC) FROM generate_series(1, 2) s(n) ORDER BY n",),
            ("n FROM generate_series(1, 3) s(n) WHERE n = ANY(SELECT n FROM generate_series(2, 2) s(n))",),
        ])
        refused = [
            ("lag(1, 1, 1.0) OVER ()",), ("lag(1, NULL::int) OVER ()",), ("unnest(%s)", [Decimal("1.5")]), ("1 WHERE 1 > ALL(SELECT version FROM kv)",),
            ("1 FROM kv a WHERE EXISTS (SELECT 1 FROM kv b WHERE b.key = a.key OFFSET 1)",),
            ("CASE interval '1 day' WHEN interval '24 hours' THEN 1 END",), ("x::float FROM (SELECT value->'n' AS x FROM kv) t",),
        ]
        self.assert_refused("not supported|more decimals", refused)

    def test_only_a_cast_rounds(self):
        row = "FROM (VALUES (1.26::numeric(10, 2))) t(x)"
        self.assert_as_postgresql([(f"{test} {row}",) for test in ["x::int = 1", "x::numeric(10) > 1", "x = '1.260'", "x = '1.259'::numeric(10, 2)"]])
        self.assertEqual(self.it.sql("SELECT 1000::numeric(10) * $1", "0.19"), [("190.00",)])
        self.assertIn("more decimals", self.it.cli("sql", "VALUES (1.00::numeric(10, 2)), ($1)", "0.004", code=2))
        tests = ["x = '1.259'", "x IN ('1', '1.259')", "x IN ('1.259', '2', '3', '4')", "(x, 1) = ('1.259', 1)", "coalesce('15', 0.0)"]
        self.assert_as_postgresql([(f"{test} {row}",) for test in tests])
        self.assertIn("more decimals", self.it.cli("sql", f"SELECT x > '1.259' || '' {row}", code=2))
        window = "count(*) OVER (ORDER BY x RANGE {} PRECEDING) " + row
        series = "* FROM (WITH RECURSIVE r(i, n) AS (SELECT 1, {} UNION ALL SELECT i + 1, {} FROM r WHERE i < 4) SELECT * FROM r) t"
        self.assert_as_postgresql([
            ("* FROM (VALUES ('1.005'::numeric(10, 2)), ('0.04'), (1.5::int)) v",), (window.format(0.5),),
            (series.format("100::float", "n * 1.055"),), (series.format("100::bigint", "(n * 1.055)::bigint"),),
            (f"x * 1.19, x + 0.001, x = ANY(array['1.259']::numeric(10, 2)[]) {row}",), ("2.5::int, (-1.5)::bigint, avg(n)::int FROM (VALUES (1), (2)) v(n)",),
            ("'abc'::varchar(2)",), ("'a''''b\\''c'::varchar(9)",), ("timestamp '2020-01-01 00:00:00.7'::timestamp(0)",),
        ])
        self.assert_refused("more decimals", [
            ("* FROM (VALUES (1.00::numeric(10, 2)), ('0.004')) v",), (f"x = ANY(%s) {row}", ["1.259"]),
            (window.format(0.495),), (series.format("100", "n * 1.055"),),
            ("lead(1::numeric(10, 2), 1, 1.004::numeric) OVER ()",), ("(array[1.6] || 2.6)::int[]",),
        ])
        self.assert_refused("not supported", [(f"x > ANY(%s) {row}", ["9", "10"]), ("* FROM generate_series(1, 2.5::bigint)",)])
        self.assert_refused("Cast it to bigint", [("* FROM generate_series(1, extract(day FROM current_date))",)])

    def test_a_literal_beside_a_numeric_is_exact(self):
        values = [
            "round(p * (1 + 0.19), 2)", "round(3 * 0.5 * p, 2)", "p * CASE WHEN p > 1 THEN 1.5 ELSE 1 END", "p + 1234567890123456.78",
            "p / 25 = 0.10000000000000000001", "p - p < 1e-20", "p - p < 1e-20::float", "coalesce(nullif(p, p), 1e-20::float)",
            "extract(hour FROM time '07:00:00') * 0.1 = 0.7", "array[1e-20::float, p]", "10000000000000000.0 + 1",
            "p = ANY(array[2.5, 1])", "0.1::float + 0.2::float = 0.30000000000000004",
        ]
        self.assert_as_postgresql([(f"{value} FROM (VALUES (2.5::numeric(10, 2))) t(p)",) for value in values])

    def test_a_float_wins_beside_a_numeric_wherever_they_meet(self):
        floats = "(VALUES (1e-20::float), (1::float / 3), (2.5::float)) f(x)"
        numerics = "(VALUES (0::numeric(30, 15)), (0.333333333333333::numeric(30, 15)), (2.5::numeric(30, 15))) n(x)"
        long = "1234567890123456.78::numeric(20, 2)"
        for a, b in [(floats, numerics), (numerics, floats)]:
            self.assert_as_postgresql([
                (f"x FROM {a} UNION SELECT x FROM {b} ORDER BY 1",),
                (f"count(*) FROM (SELECT x FROM {a} EXCEPT SELECT x FROM {b}) t",),
                (f"count(*) FROM {a} WHERE x IN (SELECT x FROM {b})",), (f"count(*) FROM {a} WHERE x NOT IN (SELECT x FROM {b})",),
                (f"count(CASE f.x WHEN n.x THEN 1 END) FROM {a}, {b}",),
            ])
        self.assert_as_postgresql([
            ("* FROM (VALUES (0::numeric), (1e-20::float)) v",), (f"* FROM (VALUES ({long}), (0.5)) v",),
            (f"0.5 UNION SELECT 1 UNION SELECT {long} ORDER BY 1",), (f"count(*) FROM {floats} WHERE x = ANY(array[0, 2.5]::numeric[])",),
        ])
        self.assert_refused("more decimals", [(f"array[x] FROM {floats} UNION ALL SELECT array[x] FROM {numerics}",)])

    def test_a_set_operation_gives_the_common_type(self):
        self.assert_as_postgresql([
            (f"x / 2 FROM (SELECT 1 AS x {rest}) t",) for rest in ["EXCEPT SELECT 2.5::float", "INTERSECT SELECT 1::numeric"]
        ] + [("9007199254740992::float UNION SELECT 9007199254740993::numeric(30)",), ("9::float UNION SELECT '10' ORDER BY 1",)])
        halves = "WITH RECURSIVE r(x) AS (SELECT 1 UNION SELECT 1::float UNION ALL SELECT x / 2 FROM r WHERE x > 0.6) SELECT * FROM r"
        self.assert_refused("first rows", [(f"* FROM ({halves}) t",)])

    def test_a_real_wins_among_alternatives_and_is_widened_by_an_operator(self):
        reals = "(VALUES (1, 0.1::real), (2, 16777216::real)) v(k, r)"
        others = ["0.1", "0.1::numeric", "0.1::float8", "16777217", "0.1::numeric(5, 2)"]
        values = [
            "coalesce(r, #)", "greatest(r, #)", "nullif(r, #)", "CASE k WHEN 1 THEN r ELSE # END", "array[r, #]", "r = #", "r + #", "sqrt(r) + #",
            "r BETWEEN # AND #", "r IN (#)", "r IN (#, 7)", "r IN (#, k)", "CASE r WHEN # THEN 1 END",
            "r BETWEEN '0.1' AND # * 9", "r IN ('0.1', k, k + #)", "CASE r WHEN '0.1' THEN 1 WHEN # THEN 2 END", "r IN (#, 2 * 0.05)",
        ]
        queries = [f"{value} FROM {reals} ORDER BY k" for value in values] + ["DISTINCT * FROM (VALUES (0.1::real), (#)) v ORDER BY 1"]
        queries += [f"k FROM {reals} WHERE r IN (SELECT #)", "0.1 EXCEPT SELECT 0.2 EXCEPT SELECT 0.1::real UNION SELECT #"]
        queries += [f"0.1 {operation} SELECT # EXCEPT SELECT 0.1::real ORDER BY 1" for operation in ["UNION", "EXCEPT"]]
        queries += [f"0.1 EXCEPT SELECT {it} FROM {reals} EXCEPT SELECT 0.1::real EXCEPT SELECT #" for it in ["k", "k::float8", "count(*)", "NULL"]]
        queries += [f"r FROM {reals} {operation} SELECT # ORDER BY 1" for operation in ["UNION", "INTERSECT", "EXCEPT"]]
        with postgres() as peer, self.it.connect() as own:
            for query in (f"SELECT {query}".replace("#", it) for query in queries for it in others):
                with self.subTest(query):
                    self.assertEqual(own.execute(query).fetchall(), peer.execute(query).fetchall())

    def test_a_parameter_gets_the_type_of_the_other_operand(self):
        reals = "(VALUES (24.4::real, 24.4::numeric(20, 2)), (0.5, 0)) v(r, d)"
        tests = ["coalesce(r, 0.0) = %s", "%s = nullif(r, 0.5)", "r * 1 = %s", "greatest(r, 0.5) BETWEEN %s AND 99", "coalesce(r, 0.0) IN (%s)"]
        tests += ["r = %s", "d / 3 * 1.19 < %s", "coalesce(r, d) = %s", "CASE WHEN d IS NULL THEN 0 ELSE d END = %s", "d * 1.0 + 1e-18::numeric(20, 18) > %s"]
        queries = [f"count(*) FROM {reals} WHERE {test}" for test in [*tests, "%s IN (SELECT coalesce(24.4::real, 0.0))"]]
        with postgres() as peer, self.it.connect() as own:
            for query in [*queries, f"x = %s FROM (SELECT coalesce(r, 0.0) AS x FROM {reals}) t"]:
                with self.subTest(query):
                    own_rows, rows = (it.execute(f"SELECT {query}", ["24.4"]).fetchall() for it in (own, peer))
                    self.assertEqual(own_rows, rows)

    def test_a_parameter_keeps_its_offset_where_it_does_in_postgresql(self):
        times = ["date '2020-01-01'", "timestamp '2020-01-01 00:00:00'"]
        forms = ["# = %s", "date_trunc('day', #) = %s", "coalesce(#, now()) = %s", "CASE WHEN true THEN # ELSE now() END IN (%s)"]
        forms += ["# IN (%s, now())", "1 WHERE %s IN (SELECT # UNION SELECT now())", "nullif(#, now()) = %s", "CASE coalesce(#, now()) WHEN %s THEN 1 END"]
        queries = [form.replace("#", time) for form in forms for time in times]
        queries += ["r IN (%s, 0.5::float8) FROM (VALUES (0.1::real)) v(r)"]
        with postgres() as peer, self.it.connect() as own:
            for query in queries:
                with self.subTest(query):
                    value = "0.1" if "real" in query else "2020-01-01 02:00:00+02"
                    self.assertEqual(*(it.execute(f"SELECT {query}", [value]).fetchall() for it in (own, peer)))

    def test_a_parameter_of_the_command_line_is_read_as_a_text_in_quotes(self):
        for time, reason in [("1960-06-01 12:00:00 Europe/Oslo", "before 1970"), ("2020-06-01 12:00:00 CET", "Name a place")]:
            self.assertIn(reason, self.it.cli("sql", "SELECT now() > $1", time, code=9))
        query = "SELECT timestamptz '2020-06-01 10:00:00+00' = $1 AS a, 'A'::bytea = $2 AS b, 0::float = $3 AS c"
        self.assertEqual(self.it.sql(query, "--", "2020-06-01 12:00:00 Europe/Oslo", r"\x41", "-0"), [(True, True, True)])

    def test_each_comparison_has_its_own_type(self):
        text, big = "'2020-01-01 05:00:00'", 2**53
        rows = f"FROM (VALUES (date '2020-01-01', now(), {big + 1}, 0::float8)) v(d, t, n, f)"
        tests = [f"d BETWEEN {text} AND t", f"d IN ({text}, now())", f"t BETWEEN {text} AND d", f"t IN ({text}, d)"]
        tests += [f"n BETWEEN f AND {big}", f"n NOT BETWEEN f AND '{big}'", "0.1 BETWEEN f AND 0.09999999999999999999", "f IN (n, 0.0)"]
        self.assert_as_postgresql([(f"{it} {rows}",) for it in tests])
        tests = [f"d IN ({text}, t)", f"CASE d WHEN {text} THEN 1 WHEN t THEN 2 END", f"{text} BETWEEN d AND t", f"d = ANY(ARRAY[{text}, t])"]
        tests += [f"n IN (f, {big})", f"CASE n WHEN f THEN 1 WHEN {big} THEN 2 END", "'0.1' BETWEEN 0.1::real AND f"]
        tests += ["'10' BETWEEN '9' AND 20", "'1' IN ('01', n)", f"n IN ({big}, (SELECT max(x::float8) FROM generate_series(1, 2) u(x) WHERE x = n))"]
        self.assert_refused("to one type", [(f"{it} {rows}",) for it in tests] + [(f"%s IN (d, t) {rows}", text.strip("'"))])

    def test_a_parameter_keeps_its_type_in_a_result(self):
        lists = [[True], [0.5], [timedelta(days=1, seconds=5)]]
        self.assert_as_postgresql([("%s", time(11))] + [("(%s)[1]", it) for it in lists] + [("0.5::float8 = ANY(%s)", [0.5])])

    def test_an_array_of_texts_keeps_its_elements(self):
        texts = ["", "null", "NULL", None, " a", 'b "c" \\', "{d,e}", "é"]
        self.assert_as_postgresql([("%s::text[]", it) for it in [texts, []]] + [("'b' <> ALL(%s)", texts[:3]), ("NULL::text[]",)])
        with postgres() as peer, self.it.connect() as own:
            for array in [' { a b , nUll,"" ,"\\x" } ', "{ }"]:
                self.assertEqual(*(it.execute("SELECT %s::text[]", [array]).fetchall() for it in (own, peer)))
        self.assert_refused("one dimension", [("%s::text[]", it) for it in ["{{a},{b}}", "{a,}", '{"a"b}', '{"a}', "a"]])
        self.assert_refused("as an array", [("'a' = ANY('{a,b}'::text[])",), ("cardinality(cast('{}' AS varchar[]))",)])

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

    def test_a_text_that_would_be_misread_as_a_time_is_refused(self):
        time = "timestamp '2020-01-01 00:00:00'"
        forms = ["'#'::interval", "array['#']::interval[]", f"date_bin('#', {time}, {time})", "lag(interval '1 day', 1, '#') OVER ()"]
        forms += [f"count(*) OVER (ORDER BY t RANGE {it}'#' PRECEDING) FROM (SELECT {time} AS t) s" for it in ["", "interval "]]
        self.assert_refused("without a unit", [(it.replace("#", text),) for it in forms for text in ["60", "1 day 5"]])
        self.assert_refused("fraction of a month", [(it.replace("#", "1.01 months"),) for it in [*forms, "interval '#'"]])
        self.assert_refused("Write interval", [("interval(0) '1.9 seconds'",), ("interval '2' days",), ("interval '2' week",)])
        self.assert_refused("or a microsecond", [(f"interval '{it}'",) for it in ["1.9999999", "1.0005 ms", "1.5 microseconds"]])
        self.assert_as_postgresql([(it.replace("#", "1.5 days"),) for it in forms] + [("interval '60'",), ("'11:00'::time",)])
        self.assert_refused("without a colon", [("time '110000'",), ("time '10:00:00' > '1100'",)])
        self.assert_refused("second 60", [("time '23:59:60'",), ("%s::time", "23:59:60")])
        texts = [("date", "12-11-10"), ("date", "2020-01-02 BC"), ("interval", "0.1 days"), ("interval", "")]
        texts += [("interval", it) for it in ["8589934592.000001 seconds", "3000000000 days", "3e9 days", "nan days"]]
        texts += [("interval", "0:00:01.9999999"), ("interval", "5 00:00:00 seconds"), ("interval[]", '{""}')]
        self.assert_refused("as a parameter", [(f"%s::{of}", text) for of, text in texts])
        self.assert_as_postgresql([("%s::interval", timedelta(days=days, microseconds=5)) for days in [-1, 0, 1, 2]])

    def test_a_rounded_numeric_compares_as_any_other(self):
        prices = "(VALUES (1.25::numeric(10, 2), 1), (1.3::numeric(10, 2), 1))"
        tests = ["# > 1.2", "# IN (1.3, 2.5)", f"# IN (SELECT e FROM {prices} w(e, m))", "# = one.e"]
        self.assert_as_postgresql([
            (f"count(*) FROM {prices} v(d, n), (SELECT 1 AS k, 1.3::numeric(10, 2) AS e) one WHERE {test.replace('#', f'round(d, {digits})')}",)
            for test in tests for digits in ["1", "2 - 1", "n", "k"]
        ] + [("round(7, 2) / 2 = 3.5",), ("round(7) / 2 = 3.5",), ("trunc(9007199254740993, 0) + 0.5",), ("abs(round(3, 1)) * 0.1",)])

    def test_a_factorial_divides_as_a_numeric(self):
        values = ["factorial(n) / 4", "factorial(n) * 0.1", "factorial(5) / (factorial(n) * 8)", "factorial(n + 17) + 0.5"]
        self.assert_as_postgresql([(f"{value} FROM generate_series(2, 3) s(n) ORDER BY n",) for value in values])

    def test_a_literal_does_not_round_the_bigint_beside_it(self):
        queries = ["# EXCEPT SELECT 0.5", "0.5 UNION ALL SELECT #", "* FROM (VALUES (#), (0.5)) v", "coalesce(#, 0.5)", "greatest(0.5, #)"]
        queries += ["coalesce(#, coalesce(1, 0.5))", "CASE # WHEN 0.5 THEN 1 ELSE 2 END", "1 FROM (SELECT # AS n) t WHERE n IN (SELECT 0.5)"]
        queries += [f"# = coalesce({2**53}, 0.5)", f"# > ANY(array[{2**53}, 1e18])", f"# = {2**53}.0", "# UNION ALL SELECT 0.5 + 1"]
        self.assert_as_postgresql([(query.replace("#", str(it)),) for query in queries for it in [2**53, 2**53 + 1, 2**63 - 1]])
        self.assert_as_postgresql([(f"{2**53 + 1} {test}",) for test in [f"IN ({2**53}, 0.5)", f"BETWEEN 0.5 AND {2**53}"]])

    def test_a_literal_with_a_point_or_an_exponent_is_a_numeric(self):
        values = ["0.1 + 0.2 = 0.3", "1e3 / 16", "1.5e-3", "ceil(9.5)", "lag(0.5, 1, 100) OVER ()", "count(*) WHERE 0.5 = ANY(array[4] || 1)", "1e300::float"]
        values += ["round(1 / 3.0 / 7.0 * 1.5 / 9 * 100.0, 9)", "1e-15 / 1"]
        values += ["* FROM (WITH RECURSIVE r(n) AS (SELECT 0.0 UNION ALL SELECT n + 2.5 FROM r WHERE n < 20) SELECT * FROM r) t"]
        self.assert_as_postgresql([(it,) for it in values])
        self.assert_refused("too small", [("1 / 3e30",), ("1e-7 / 3000000",)])
        self.assertEqual(self.it.sql("SELECT t > 21.5 FROM (VALUES ('100.25')) v(t)"), [(True,)])

    def test_a_value_within_a_text_has_the_form_of_postgresql(self):
        values = ["true", "1::float", "1e-5::float", "1e15::float", "'-inf'::float", "1234567::real", "0.1::real", "time '10:00:00.25'"]
        values += ["timestamp '2020-01-01 10:00:00.5'", "timestamptz '2020-01-01 10:00:00+02' AT TIME ZONE 'UTC'", "date '2020-01-01'"]
        forms = ["(#)::text", "concat(#, NULL)", "concat_ws(',', 1, #)", "'x' || (#)", "array_to_string(array[#, NULL], ',', '*')"]
        self.assert_as_postgresql([(form.replace("#", it),) for form in forms for it in values] + [(r"'\x61'::bytea::text",)])
        self.assert_refused("not supported", [(it,) for it in ["interval '1 day'::text", "concat(array[1])", "'ab'::char(4) ~ 'b$'", "char 'a'"]])

    def test_a_text_is_read_as_bytes_wherever_it_stands(self):
        values = [r"'a'::bytea = '\x61'", r"bytea '\x6A'", r"'\141\\z'::bytea", r"encode('\x61', 'hex')", r"sha256('\x61')", r"md5('a\b')"]
        self.assert_as_postgresql([(it,) for it in [*values, "'a'::bytea::text::bytea", r"'a'::bytea UNION SELECT '\x61'"]])
        self.assert_refused("not supported", [("length('é'::bytea)",), ("string_agg('a'::bytea, ',')",), ("x'41'",)])
        self.assert_refused("no bytea", [(r"'a\b'::bytea",), (r"'\x6'::bytea",)])

    def test_a_date_becomes_a_time_with_a_zone_where_it_does_in_postgresql(self):
        values = ["date_trunc('day', #)", "coalesce(#, now())", "CASE WHEN true THEN # ELSE now() END", "nullif(#, now())", "date_bin('1 day', #, #)"]
        queries = [f"({it})::text" for it in values] + ["x::text FROM (SELECT # AS x UNION SELECT now() ORDER BY 1 LIMIT 1) t"]
        queries += [f"x::text FROM generate_series({it}, #, interval '1 day') t(x)" for it in ["#", "# - interval '1 day'"]]
        series = "generate_series(#::timestamp, #::timestamptz, interval '1 day')"
        queries += [f"x::text FROM {series} t(x)", f"x::text FROM (SELECT {series} AS x) t"]
        self.assert_as_postgresql([(it.replace("#", "date '2020-01-01'"),) for it in queries])
        self.assert_refused("one type", [("lag(current_date, 1, timestamptz '2020-01-01 00:00:00+00') OVER ()",)])

    def test_a_logarithm_of_a_power_is_whole_and_a_shift_keeps_its_width(self):
        self.assert_as_postgresql([(it,) for it in ["log(1000)", "floor(log(5, 125))", "log(0.001::float)", "1::int << 31", "1::int << 32"]])

    def test_forms_that_would_be_misread_are_refused(self):
        values = ["x FROM (VALUES ('5')) t(x jsonb)", "x FROM (WITH t(x int) AS (SELECT 0.5) SELECT x FROM t) u", "1 ISNULL", "'a'\n'b'", "'abc'::pg_catalog.char FROM pg_class", """('{"a": "s"}'::json->'a')::text"""]
        self.assert_refused("not supported", [(it,) for it in values])

    def test_jsonb_is_never_taken_for_json(self):
        values = ["'5'::jsonb->>0", "cast('5' AS jsonb)->0", "jsonb '5'->>0", "(array['5']::jsonb[])[1]->>0"]
        self.assert_refused("jsonb|JSONB", [(it,) for it in values] + [("%s->>0", Jsonb(5))])
        self.assert_as_postgresql([("'5'::json->>0",), ("json '[5]'->>0",)])

    def test_to_char_obeys_its_pattern_or_fails(self):
        time = "timestamp '2020-01-02 03:04:05'"
        arguments = [f"{time} - {time}, '%%H'", "interval '1 hour', '%%H'", "'2020-01-02 03:04:05', '%%H'", "5, '%%H'"]
        arguments += [f"{time}, 'YYYY'", f"date '2020-01-02' + 7 %% 2, 'YYYY'", f"{time}, CASE WHEN 'a' LIKE 'a%%' THEN 'YYYY' END"]
        names = ["to_char", '"to_char"', "date_format"]
        self.assert_refused("to_char", [(f"{name}({it})",) for name in names for it in arguments] + [(f"to_char({time}, %s)", "YYYY")])
        self.assertEqual(self.it.sql(f"SELECT to_char({time}, '%Y %H:%M') a, to_char({time}, $1) b", "%d"), [("2020 03:04", "02")])

    def test_the_result_of_an_arrow_is_never_compared(self):
        rows = """FROM (SELECT j->'a' AS a, j->'b' AS b FROM (VALUES ('{"a": 9.5, "b": 10}')) v(j)) t"""
        queries = ["a > b #", "a # ORDER BY 1", "DISTINCT a #", "1 # GROUP BY a", "count(DISTINCT a) #", "rank() OVER (ORDER BY a) #"]
        queries += ["a # EXCEPT SELECT b #", "1 # WHERE a IN (SELECT b #)", "max(a) #"]
        self.assert_refused("result of ->", [(it.replace("#", rows),) for it in queries])
        self.assert_refused("json_contains", [("""'["x"]' ? 'x'""",)])
        self.assert_refused("is an integer", [("'[1, 2]'->>'1'",), ("""('{"a": [1, 2]}'->'a'->'1')::float""",)])
        self.assert_as_postgresql([("""'{"1": [7, 8]}'::json->'1'->>1""",), ("""count('{"a": 1}'::json->'a')""",)])

    def test_json_that_the_parser_cannot_read_hides_no_field(self):
        def field(value):
            return (f"""'{{"a": {value}, "b": 1}}'::json->>'b'""",)

        self.assert_as_postgresql([field(it) for it in ["[" * 200 + "]" * 200, "-" + "9" * 4300, f'"{"[" * 999}"']])
        self.assert_refused("Leave out this row", [field(it) for it in ["[" * 202 + "]" * 202, "9" * 4301]])

    def test_each_key_of_an_object_is_a_row(self):
        self.assert_as_postgresql([(f"json_object_keys('{it}'::json)",) for it in ['{"b": 1, "a": 2}', "{}"]])
        deep = f"""'{{"a": {"[" * 300}{"]" * 300}, "b": 1}}'"""
        self.assert_refused("Leave out this row", [(f"json_object_keys({deep})",), (f"json_contains({deep}, 'b')",)])

    def test_base64_is_padded_and_has_lines(self):
        texts = "FROM (SELECT n, repeat('a', n::int)::bytea AS b FROM generate_series(0, 120) s(n)) t ORDER BY n"
        self.assert_as_postgresql([(f"{it} {texts}",) for it in ["encode(b, 'base64')", "decode(encode(b, 'base64'), 'base64')"]])

    def test_a_date_has_a_year_from_1_to_9999(self):
        self.assert_as_postgresql([("date '9999-12-30' + 1",), ("date '0001-01-02' - 1",)])
        values = ["date '9999-12-31' + 1", "date '0001-01-01' - 1", "make_date(-1, 1, 1)", "date '0001-01-01' - interval '1 second'"]
        self.assert_refused("has overflowed", [(it,) for it in values])

    def test_a_default_of_lag_never_narrows_the_common_type(self):
        wider = ["0.1, 1, 0::float8", "0.1::real, 1, 0::float8", "array[1], 1, array[2.0]"]
        self.assert_refused("one type", [(f"lag({it}) OVER ()",) for it in wider])
        same = ["1::int, 1, 0", "1::float, 1, 0.5", "1::real, 1, 0.5", "0.5, 1, 0", "'a'::text, 1, 'b'", "array[1], 1, NULL", "true, 1, false"]
        self.assert_as_postgresql([(f"lag({it}) OVER ()",) for it in same])
        self.assert_as_postgresql([("lag(1::int, 0, 0::bigint) OVER () << 32",), ("lag(1::int, 1, %s) OVER ()", 5)])

    def test_a_zone_is_refused_where_its_summer_time_is_unknown(self):
        forms = ["timestamptz '#-07-01 12:00:00+00' AT TIME ZONE 'Europe/Berlin'", "timestamp '#-07-01 12:00:00' AT TIME ZONE 'Europe/Berlin'"]
        text = "'#-07-01 12:00:00 Europe/Berlin'"
        forms += [f"{text}::timestamptz", f"array[{text}]::timestamptz[]", f"lag(now(), 1, {text}) OVER ()"]
        self.assert_refused("Name a place", [(it.replace("#", "2020").replace("Europe/Berlin", "CET"),) for it in forms])
        self.assert_as_postgresql([(it.replace("#", year),) for it in forms for year in ["1970", "2099"]])
        self.assert_as_postgresql([(f"timestamptz '{year}-07-01T12:00:00Z' AT TIME ZONE 'UTC'",) for year in [1900, 2200]])
        self.assert_refused("before 1970 or after 2099", [(it.replace("#", year),) for it in forms for year in ["1969", "2100"]])

    def test_a_count_may_be_a_parameter_without_a_type(self):
        query = "SELECT round(n * 1.25::numeric(4, 2), %s) FROM generate_series(1, 9) s(n) ORDER BY n LIMIT %s OFFSET %s"
        with self.it.connect() as own:
            self.assertEqual(own.execute(query, ["1", "2", "2"]).fetchall(), [(Decimal("3.8"),), (Decimal("5"),)])

    def test_zero_and_nan_have_no_sign(self):
        tests = ["CASE z WHEN 0 THEN 1 END", "z IN (0, 1, 2, 3, 4)", "nullif(z, 0)", "z = ANY(array[0, 1]::float[])", "0 = ANY(array[z]::float[])"]
        self.assert_as_postgresql([(f"{test} FROM (VALUES (round(-0.2::float))) t(z)",) for test in tests])
        zeros = "(VALUES (0::float), ('-0'::float), (0::float * -1), (-(0::float)), (-0.0)) t(z)"
        self.assert_as_postgresql([(f"{test} FROM {zeros}",) for test in ["count(DISTINCT z)", "rank() OVER (ORDER BY z)"]])
        self.assert_as_postgresql([
            ("0::float = ANY(%s)", [-0.0]), ("'inf'::float * 0 > 0",), ("sum(x) > 0 FROM (VALUES ('inf'::float), ('-inf'::float)) t(x)",),
        ])

    def test_a_moving_window_forgets_the_rows_that_leave_it(self):
        for first in ["1e20", "'inf'", "'nan'"]:
            rows = f"FROM (VALUES (1, {first}::float), (2, 1), (3, 2), (4, NULL), (5, 3)) t(n, x) ORDER BY n OFFSET 2"
            self.assert_as_postgresql([(f"{of}(x) OVER (ORDER BY n ROWS 1 PRECEDING) {rows}",) for of in ["sum", "avg"]])
        self.assert_as_postgresql([("var_pop(x) OVER (ORDER BY x ROWS 1 PRECEDING) FROM (VALUES (-1e9), (1), (2)) t(x) ORDER BY x OFFSET 2",)])
        self.assert_refused("beyond 1e70", [("var_pop('nan'::float)",), ("corr(1, 'inf'::float) OVER ()",)])

    def test_the_extremes_of_groups_may_be_infinite(self):
        rows = "FROM (VALUES (1, 'inf'::float), (2, 1), (2, 'nan'), (2, 5), (3, '-inf')) t(n, x) GROUP BY n ORDER BY n"
        self.assert_as_postgresql([(f"min(x), max(x) > 5 AS is_large {rows}",)])

    def test_joins_that_merge_columns_are_refused(self):
        self.assert_refused("Write ON", [("1 FROM kv a JOIN kv b USING (key)",), ("1 FROM (kv a NATURAL FULL JOIN kv b)",)])

    def test_a_range_keeps_its_bounds(self):
        days = "(VALUES (date '2020-01-01'), (date '2020-01-02'), (NULL)) t(x) ORDER BY x"
        self.assert_as_postgresql([
            (f"count(*) OVER (ORDER BY x RANGE BETWEEN interval '1 day' PRECEDING AND interval '1 second' PRECEDING) FROM {days}",),
            (f"count(*) OVER (ORDER BY x::timestamp RANGE BETWEEN CURRENT ROW AND interval '300 years' FOLLOWING) FROM {days}",),
            ("count(*) OVER (ORDER BY x::smallint RANGE BETWEEN CURRENT ROW AND 30000 FOLLOWING) FROM (VALUES (5000), (NULL)) t(x) ORDER BY x",),
        ])

    def test_quotients_have_twenty_decimals(self):
        parts = "FROM (VALUES (0::numeric(10, 2)), (1), (1)) t(x)"
        self.assert_as_postgresql([
            ("1::numeric(38) / 100000",), ("2::numeric / 3",), ("-2 / 3::numeric(10, 2)",), (f"avg(x) {parts}",),
            (f"avg(x) OVER () {parts}",), (f"sum(CASE WHEN x = 0 THEN 0 ELSE x END) / count(*) {parts}",),
            (f"array_agg(x / 3 ORDER BY x) {parts}",), ("(803::numeric / 100)::float",), ("* FROM (VALUES (1::numeric / 3)) v",),
            ("x / 3 FROM (SELECT 1 UNION ALL SELECT 2.5::numeric(10, 2)) t(x) ORDER BY 1",),
            (f"q FROM (SELECT x / 3 AS q {parts}) a WHERE EXISTS (SELECT 1 {parts} WHERE x / 3 = q AND x > 0)",),
        ])

    def test_the_limits_and_the_advice_of_the_guide_hold(self):
        self.assert_as_postgresql([
            (f"CASE WHEN x < 100 THEN x END * 2 FROM (VALUES (1), ({2**63 - 1})) t(x)",), (f"sum({'9' * 57}::numeric(76))",),
            (f"avg({'9' * 41}::numeric(76))",),
        ])
        self.assert_refused("too large|overflow", [(f"sum({'9' * 58}::numeric(76))",), (f"avg({'9' * 42}::numeric(76))",)])

    def test_null_in_a_row_or_an_array_is_unknown(self):
        pairs = "FROM (VALUES (1, 2), (1, NULL), (NULL, 2), (3, 1), (0, NULL)) t(a, b)"
        tests = [f"(a, b) {operator} (1, 2)" for operator in ["=", "<>", "<", "<=", ">", ">="]]
        tests += ["(a, b) NOT IN ((1, 2), (3, 4), (5, 6))", "row(a + 0, b) IN (row(1, 2))", "a = ANY(array[]::int[])"]
        tests += [f"a {operator} {word}(array[b, 1])" for operator in ["=", "<>", "<", ">="] for word in ["ANY", "ALL"]]
        tests += ["a = 3 AND a IS DISTINCT FROM b OR NOT (a > 0) IS NOT DISTINCT FROM true AND b IS DISTINCT FROM 2 AND true"]
        lists = ["a IN (1, 3)", "a IN (b - 1, 7)", "a NOT IN (0, NULL)", "a NOT IN (4, 5)", "a = ANY(array[0] || 9)", "(a = 4 OR a = 5)", "(a = 0 OR a = 1)"]
        tests += [f"{one} {word} {other}" for one, other in combinations(lists, 2) for word in ["AND", "OR"]]
        self.assert_as_postgresql([(f"{test} {pairs}",) for test in tests])
        self.assert_as_postgresql([(f"a FROM (SELECT * {pairs} WHERE a IN (1, 3)) t WHERE a IN (b - 1, 7)",)])
        self.assert_refused("not supported", [(f"(a, b) IS NULL {pairs}",), ("'a''''b' IS DISTINCT FROM 'a' AND true",)])

    def test_times_keep_their_hours_and_fractions(self):
        long = "timestamp '2020-01-01 20:00:01.25' - timestamp '2020-01-01 00:00:00'"
        self.assert_as_postgresql([
            ("date '2020-01-01' - interval '1 hour'",), ("extract(epoch FROM interval '1001 years 1 month')",),
            *((f"extract({unit} FROM {of})",) for unit in ["second", "millisecond"] for of in [long, "timestamp '1960-01-01 00:00:01.25'"]),
            ("extract(hour FROM timestamp '2020-01-01 01:00:00' AT TIME ZONE 'Europe/Berlin')",),
            ("extract(minute FROM time '05:30:00') / 60",), ("timestamp(0) '2020-01-01 00:00:00.7' - interval '1 millisecond'",),
            ("count(*) FROM generate_series(now(), now(), interval '1 day') s(x) WHERE x = now()",), ("generate_series(1, 3)",),
            ("generate_series(date '2020-01-01', date '2020-01-05', interval '36 hours')::timestamp",),
            ("count(*) FROM generate_series(current_date - interval '2 days', current_date, interval '1 day')",),
        ])
        self.it.load({"timed": "1"})
        self.assertEqual(self.it.sql("SELECT time + interval '1 microsecond' > time FROM kv_history WHERE key = 'timed'"), [(True,)])
        self.assert_refused("not supported|has overflowed", [
            ("now() AT TIME ZONE '+02:00'",), ("interval '1.5' day",),
            (f"extract(hour FROM sum({long}))",), ("date_bin('1 day', timestamp '2250-01-01 00:00:00', timestamp '1700-01-01 00:00:00')",),
        ])

    def test_now_in_an_argument_is_the_time_of_each_execution(self):
        query = "SELECT x FROM generate_series(now(), now(), interval '1 hour') s(x)"
        with self.it.connect() as own:
            for is_prepared in [False, True, True]:
                [(before,)] = own.execute("SELECT now()")
                self.assertGreater(own.execute(query, prepare=is_prepared).fetchone()[0], before)

    def test_a_literal_interval_is_read_as_a_whole(self):
        values = ["'1 hour 30 minutes'", "'-1 day 2 hours'", "'-2' day", "'1.5' second"]
        self.assert_as_postgresql([(f"timestamp '2020-01-02 00:00:00' + -interval {it}",) for it in values])
        self.assert_refused("not supported", [("interval - 1 FROM (SELECT 5 AS interval) t",), ("interval '1 hour 2' day",)])
        frame = "count(*) OVER (ORDER BY t RANGE interval # PRECEDING) FROM (SELECT now() AS t) s"
        self.assert_refused("TO or a precision", [(frame.replace("#", it),) for it in ["'1' day to hour", "'1.9' second(0)"]])

    def test_the_name_of_a_column_is_never_taken_for_a_literal(self):
        self.assert_refused("Put AS", [(f'{name} "Id" FROM (SELECT 5 AS {name}) t',) for name in ["text", "json", "time", "bytes"]])

    def test_intervals_compare_by_their_length(self):
        days = "timestamp '2020-01-03 00:00:00' - timestamp '2020-01-01 00:00:00'"
        self.assert_as_postgresql([
            (f"{days} > interval '1 day'",), (f"{days} = interval '2 days'",), (f"{days} > %s", timedelta(days=1)),
            (f"{days} - interval '4 days' BETWEEN interval '-1 month' AND interval '-47 hours'",), (f"{days} IN (interval '48 hours', interval '1 day')",),
            ("interval '48 hours' > interval '1 day'",), (f"extract(day FROM {days} + interval '1 hour')",),
        ])
        tests = ["array[a] = array[b]", "row(a) IS DISTINCT FROM row(b)", "array[a] @> array[b]", "array_position(array[a], b)", "array_remove(array[a], b)"]
        self.assert_refused("use of intervals", [(f"{it} FROM (VALUES (interval '1 day', interval '24 hours')) t(a, b)",) for it in tests])
        self.assert_refused("Cast each", [(f"array[{days}]::interval[]",), (f"coalesce(array[{days}], array[interval '1 day'])",)])
        self.assert_as_postgresql([(f"extract(day FROM (array[({days})::interval] || interval '1 day')[1])",)])
        steps = f"WITH RECURSIVE r(n, a) AS (SELECT 1, {days} UNION ALL SELECT n + 1, interval '50 hours' FROM r WHERE n < 2) SELECT a FROM r"
        self.assert_refused("not supported", [(f"* FROM ({steps}) t",), (f"lag(array[{days}], 1, array[interval '50 hours']) OVER ()",)])
        doubles = f"WITH RECURSIVE r(v) AS (SELECT {days} UNION ALL SELECT v + v FROM r WHERE extract(day FROM v) < 9) SELECT v FROM r"
        outer = f"1 FROM (SELECT ({days}) + ({days}) AS v) q WHERE EXISTS (SELECT 1 FROM (VALUES (4)) w(x) WHERE x = extract(day FROM v))"
        self.assert_refused("beside a sum", [(f"* FROM ({doubles}) t",), *((outer.replace("day F", f"{it} F"),) for it in ["day", "minute", "second"])])
        same = "FROM (VALUES (interval '1 day'), (interval '24 hours')) t(x)"
        self.assert_refused("not supported", [(f"DISTINCT x {same}",), (f"count(DISTINCT x) {same}",), (f"1 {same} GROUP BY x",)])
