"""Sorts and subqueries give the rows of PostgreSQL, or the query fails."""

import psycopg
from harness import Case, postgres

OUTER = "(VALUES (1), (2), (3)) o(x)"
INNER = "(VALUES (1, 5), (2, 5), (2, 6), (4, 7)) i(b, e)"


class Plans(Case):
    def test_a_key_of_a_sort_may_be_any_expression(self):
        rows = "(SELECT * FROM generate_series(1, 3) UNION ALL SELECT * FROM generate_series(4, 5)) s(n)"
        queries = [
            f"n FROM {rows} ORDER BY #, n", f"array_agg(n ORDER BY #, n) FROM {rows}", f"cardinality(array_agg(DISTINCT # ORDER BY #)) FROM {rows}",
            f"rank() OVER (ORDER BY #), count(*) OVER (PARTITION BY #) FROM {rows} ORDER BY n",
        ]
        keys = ["abs(n - 3)", "sqrt(n + 1)", "acos(n / 9.0)", "exp(n / 2.0)", "n / 2.0 > 1"]
        self.assert_as_postgresql([(query.replace("#", key),) for query in queries for key in keys])

    def test_distinct_rows_sort_by_their_expression(self):
        self.assert_as_postgresql([("DISTINCT (n / 3)::int FROM generate_series(1, 9) s(n) ORDER BY (n / 3)::int DESC",)])

    def test_groups_sort_by_a_formula_of_their_key(self):
        columns = ["b + 1, count(*)", "b IN (1, 2), count(*)", "'a', count(*)", "abs(b), abs(b - 9)"]
        self.assert_as_postgresql([(f"{it} FROM {INNER} GROUP BY b ORDER BY 1, 2",) for it in columns])

    def test_the_imitation_of_the_catalogue_never_sees_data(self):
        count = "(SELECT count(*) FROM kv b WHERE b.key = a.key) AS n"
        queries = [f"{count}, {other} FROM kv a" for other in ["current_user", "1 AS pg_type", "pg_catalog.upper(key)"]]
        queries += ["(SELECT count(*) FROM public.kv WHERE key = relname) FROM pg_class", "current_user FROM log('*')"]
        queries += ["'{a,NULL}'::text[], current_user", "quote_ident('Ab')"]
        queries += ["* FROM (WITH pg_x AS (SELECT 1) SELECT quote_ident('Ab') FROM pg_x) t", "1 FROM pg_class, LATERAL log('*')"]
        queries += ["quote_ident('Ab') FROM pg_catalog.generate_series(1, 1)"]
        self.assert_refused("name of the catalogue", [(it,) for it in queries])
        self.assertEqual(self.it.sql("SELECT current_schema()"), [("public",)])

    def test_a_window_never_loses_the_one_that_it_builds_on(self):
        rows = "FROM (VALUES (1), (2), (3)) v(x) WINDOW w AS (PARTITION BY x %% 2)"
        self.assert_as_postgresql([(f"sum(x) OVER w {rows} ORDER BY x",)])
        queries = [f"sum(x) OVER (w {it}) {rows}" for it in ["", "ORDER BY x"]]
        queries += [f"sum(x) OVER u {rows}, u AS (w ORDER BY x)"]
        self.assert_refused("builds on another", [(it,) for it in queries])
        queries = [f"x {rows} ORDER BY sum(x) OVER w", f"DISTINCT ON (count(*) OVER w) x {rows}", f"(SELECT sum(x) OVER w {rows}) AS a WINDOW w AS ()"]
        self.assert_refused("name of a window", [(it,) for it in queries])
        self.assert_refused("no result column uses", [(f"x {rows}",)])

    def test_an_aggregate_obeys_distinct_or_fails(self):
        self.assert_refused("DISTINCT in this call", [("regr_count(DISTINCT 1, 2)",), ("bit_xor(DISTINCT 1)",)])

    def test_a_key_needs_no_column(self):
        self.assert_as_postgresql([("row_number() OVER (ORDER BY random()) FROM generate_series(1, 3) ORDER BY 1",)])

    def test_a_window_sorts_by_a_difference_of_times(self):
        self.assert_as_postgresql([(f"rank() OVER (ORDER BY to_timestamp(e) - to_timestamp(b)) FROM {INNER} ORDER BY b, e",)])

    def test_only_a_plain_name_in_order_by_means_a_result_column(self):
        self.assert_as_postgresql([
            *((f"-e AS e FROM {INNER} ORDER BY {key} LIMIT 2",) for key in ["e", "(e)", "e + 0", "abs(E)", "i.e", "1"]),
            (f"b, sum(e) AS e FROM {INNER} GROUP BY b ORDER BY sum(e) DESC",), (f"DISTINCT -e AS e FROM {INNER} ORDER BY -e",),
            (f"* FROM ((SELECT -e AS e FROM {INNER}) ORDER BY e + 0) s",), (f"* FROM ((SELECT -e AS e FROM {INNER} LIMIT 2) ORDER BY e) s",),
            (f"-e AS e FROM {INNER} GROUP BY i.e ORDER BY 1 LIMIT 1",),
        ])
        self.assert_refused("parenthesis", [(f"* FROM ((SELECT -e AS e FROM {INNER} LIMIT 2) OFFSET 1) s",)])
        self.assert_refused("DISTINCT", [(f"DISTINCT -e AS e FROM {INNER} ORDER BY e + 0",)])

    def test_a_subquery_keeps_its_order(self):
        subqueries = [
            f"* FROM {INNER} ORDER BY e DESC, b DESC", f"* FROM {INNER} ORDER BY e DESC, b DESC OFFSET 0", f"DISTINCT * FROM {INNER} ORDER BY e DESC, b",
            f"DISTINCT ON (e) * FROM {INNER} ORDER BY e DESC, b", f"* FROM {INNER} UNION ALL SELECT 9, 6 ORDER BY e DESC, b",
        ]
        queries = [
            "* FROM # LIMIT 2", "array_agg(b), string_agg(e::text, ',') FROM # WHERE b > 1", "unnest(array[b]) FROM # LIMIT 2",
            "sum(b * n)::int FROM (SELECT b, row_number() OVER () AS n FROM #) t",
        ]
        self.assert_as_postgresql([(query.replace("#", f"(SELECT {it}) s"),) for query in queries for it in subqueries])

    def test_a_later_sort_does_not_change_the_rows_of_a_subquery(self):
        limits = ["", "OFFSET 1", "LIMIT 2 OFFSET 1", "LIMIT 3"]
        sorts = ["ORDER BY e, b", "ORDER BY e DESC, b, e + b", "WHERE b < 4 ORDER BY e DESC, b LIMIT 2"]
        self.assert_as_postgresql([(f"* FROM (SELECT * FROM {INNER} ORDER BY e DESC, b {limit}) s {sort}",) for limit in limits for sort in sorts])

    def test_an_aggregate_has_one_row_for_each_outer_row(self):
        keys = ["e / 3 = x", "to_timestamp(b * 86400 + e)::date = to_timestamp(x * 86400)::date", "t::date = to_timestamp(x * 86400)::date"]
        rows = f"(SELECT *, to_timestamp(b * 86400 + e) AS t FROM {INNER}) j"
        queries = [f"x, (SELECT count(*) FROM {rows} WHERE #) FROM {OUTER}", f"* FROM {OUTER}, LATERAL (SELECT sum(e) FROM {rows} WHERE #) s"]
        self.assert_as_postgresql([(f"{query.replace('#', key)} ORDER BY x",) for query in queries for key in keys])

    def test_a_result_column_never_hides_one_of_the_outer_row(self):
        queries = [f"b AS x FROM {INNER} GROUP BY b HAVING b = x", "1 AS x HAVING sum(x) > 4", f"1 AS X FROM {INNER} GROUP BY b * x"]
        queries += [f"1 AS x FROM {INNER} GROUP BY ROLLUP (b * x)", f"DISTINCT ON (b * x) 1 AS x FROM {INNER}", f"1 UNION SELECT {queries[0]}"]
        places = [f"x FROM {OUTER} WHERE EXISTS (SELECT #)", f"* FROM {OUTER}, LATERAL (SELECT #) s"]
        self.assert_refused("name of a result column", [(place.replace("#", it),) for place in places for it in queries])
        queries = [f"b / 2 AS x FROM {INNER} GROUP BY x", f"b::int FROM {INNER} GROUP BY b::int", f"max(b) AS b FROM {INNER} HAVING max(i.b) > 1"]
        self.assert_as_postgresql([(f"x FROM {OUTER} WHERE x IN (SELECT {it}) ORDER BY x",) for it in queries])

    def test_a_subquery_reads_each_of_its_with_queries(self):
        self.assert_refused("does not read", [(f"(WITH generate_series AS (SELECT max(x)) SELECT 1 {it}) FROM {OUTER}",) for it in ["", "FROM generate_series(1, 1)"]])
        self.assert_as_postgresql([("(WITH c AS (SELECT 1 AS a), d AS (SELECT a FROM C) SELECT a FROM d)",)])

    def test_a_computed_column_has_the_name_that_postgresql_gives_it(self):
        values = ["e::text", "(e)::int::text", "CASE WHEN b > 1 THEN -e ELSE e END", "(e + 1)::int", "(SELECT 1 AS one)", "floor(e)"]
        values += ["position('a' IN 'b')", "trim(LEADING 'a' FROM 'ab')", "date '2020-01-01'", "(ARRAY[e])[1]", "abs(e), abs(b) + 1 AS a"]
        with postgres() as peer, self.it.connect() as own:
            for value in values:
                with self.subTest(value):
                    self.assertEqual(*(it.execute(f"SELECT {value} FROM {INNER}").description[0].name for it in (own, peer)))
        self.assert_as_postgresql([
            (f"CASE WHEN b > 1 THEN -e ELSE e END FROM {INNER} ORDER BY e",), ("DISTINCT ON (e) e::int FROM (VALUES (1.2), (1.4)) v(e)",),
            *((f"x FROM {OUTER} WHERE EXISTS (SELECT 1 FROM (SELECT {it} FROM (VALUES (2)) v(x)) s WHERE x = 2) ORDER BY x",) for it in ["x::int", "+x"]),
        ])

    def test_a_column_that_cannot_get_its_name_is_no_key(self):
        queries = [f"(SELECT e::text, e::text FROM {INNER} ORDER BY e LIMIT 1)", f"SELECT DISTINCT ON (e) e::text, e::text FROM {INNER}"]
        self.assert_refused("several result columns", [(f"'a', 'b' UNION ALL {it}",) for it in queries])
        self.assert_refused("without a name", [(f"(SELECT * FROM (VALUES (4)) v(b))::int FROM {INNER} ORDER BY b",)])

    def test_a_random_value_is_never_computed_twice(self):
        dice = "floor(random() * 6) AS r FROM generate_series(1, 500) s(n)"
        queries = [f"DISTINCT ON (r) {dice}", f"DISTINCT ON (n) {dice} ORDER BY n, r", f"{dice} GROUP BY 1", f"{dice} GROUP BY ROLLUP (1)"]
        uses = ["SELECT 1 FROM c a, c b", "SELECT 1 FROM c WHERE r IN (SELECT r FROM c)"]
        queries += [f"* FROM (WITH c AS (SELECT {dice}) {it}) s" for it in uses]
        queries += [f"* FROM (WITH RECURSIVE c AS (SELECT {dice}), t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t, c WHERE n < 2) SELECT n FROM t) s"]
        queries += ["sum(random()) = sum(random())", "(random(), 1) >= (0.5, 0)", "generate_series(1, 3) AS n, random()"]
        queries += [f"1 FROM {OUTER} JOIN {INNER} ON random() < 0.5"]
        queries += [f"row_number() OVER (ORDER BY {it}), rank() OVER (ORDER BY {it})" for it in ["random()", "(SELECT random())"]]
        self.assert_refused("or uuid", [(it,) for it in queries])
        rows, half = "generate_series(1, 4000) s(n)", "random() < 0.5"
        self.assert_as_postgresql([
            (f"min(c) FROM (SELECT count(*) AS c FROM {rows} GROUP BY n %% 100) s WHERE {half}",),
            (f"count(DISTINCT n) FROM {rows} JOIN generate_series(1, 100) t(m) ON n %% 2 = m %% 2 WHERE {half}",),
            ("(SELECT random()) = (SELECT random())",),
            (f"array_agg(n ORDER BY random()) = array_agg(n + 0 ORDER BY random()) FROM {rows}",),
            (f"b < 0.01 FROM (SELECT random() AS a, random() AS b FROM {rows} ORDER BY b LIMIT 5) s",),
            (f"count(*) FROM {rows} WHERE CASE WHEN {half} THEN n > 0 ELSE n > -1 END",),
            (f"bool_and(b) FROM (SELECT CASE WHEN r THEN n > 0 ELSE n > -1 END AS b FROM (SELECT n, {half} AS r FROM {rows}) s) t",),
        ])
        self.assert_as_postgresql([
            (f"DISTINCT ON (r) r FROM (SELECT {dice}) s ORDER BY r",), (f"DISTINCT ON (b) b FROM {INNER} ORDER BY b, random()",),
            (f"* FROM (WITH c AS (SELECT {dice}) SELECT r FROM c GROUP BY r) s WHERE r < 3 ORDER BY r",),
        ])

    def test_a_parameter_that_decides_the_type_of_several_rows_needs_a_cast(self):
        rounds = "* FROM (WITH RECURSIVE r(a, n) AS (SELECT #, 1 UNION ALL SELECT a, n + 1 FROM r WHERE n < 2) SELECT * FROM r) s"
        self.assert_refused("decides a type", [(rounds.replace("#", it), "x") for it in ["%s", "lower(%s)", "string_to_array(%s, ',')"]])
        self.assert_refused("Cast its parameters", [(f"{it}, encode('a', %s)", "hex") for it in ["0.1::real + 0", "date '2020-01-31' + interval '1 day'"]])
        self.assert_refused("Cast its parameters", [("%s UNION ALL SELECT 9", it) for it in ["10", None]])
        self.assert_as_postgresql([(rounds.replace("#", "%s::text"), "x"), ("%s::int UNION ALL SELECT 9", "10"), ("%s UNION ALL SELECT 'b'", "a")])

    def test_a_parameter_has_one_type_for_all_its_uses(self):
        with self.it.connect(cursor_factory=psycopg.RawCursor) as own:
            for columns in ["$1::int AS a, $1 > '9'", "$1 = 9, $1", "$1::int AS a, (SELECT $1)", "coalesce($1, 0), $1 > '9'"]:
                self.assertRaisesRegex(psycopg.Error, "several types", own.execute, f"SELECT {columns}", ["10"])
            query = "SELECT 1 FROM (VALUES (date '2020-01-01')) v(d) WHERE d + interval '12 hours' < $1 AND d < $1"
            for cast in ["", "::date"]:
                self.assertRaisesRegex(psycopg.Error, "several types", own.execute, query + cast, ["2020-01-01 13:00:00"])
            query = f"SELECT x FROM {OUTER} WHERE $1::int IS NULL OR $1 IS NULL OR x = $1"
            self.assertEqual(own.execute(query, ["2"]).fetchall(), [(2,)])
            self.assertEqual(own.execute("SELECT lower($1), 'Ab' LIKE $1 || '%', 'A' = $1", ["A"]).fetchall(), [("a", True, True)])

    def test_a_text_never_decides_the_type_of_an_intersection(self):
        self.assert_refused("before INTERSECT", [("'010' INTERSECT SELECT 10",), ("'a' EXCEPT SELECT 'b'::bytea",)])
        with self.it.connect() as own:
            self.assertEqual(own.execute("SELECT NULL EXCEPT SELECT true").description[0].type_display, "bool")

    def test_a_key_of_a_sort_may_repeat(self):
        orders = ["b, b DESC, e", "b, e DESC, i.e", "k, b, e", "b, -e, -e", "b, e::bigint, e, e + 0"]
        self.assert_as_postgresql([(f"DISTINCT ON (b) b AS k, e FROM {INNER} ORDER BY {it}",) for it in orders])
        self.assert_as_postgresql([(f"DISTINCT ON (b / 2, b / 2) e FROM {INNER} ORDER BY b / 2, b / 2, e",)])
        self.assertEqual(self.it.sql(f"SELECT first_value(e ORDER BY e DESC, e) FROM {INNER} WHERE b = 2 GROUP BY b"), [(6,)])

    def test_a_query_after_union_keeps_the_names_of_its_own_columns(self):
        self.assert_as_postgresql([(f"* FROM (SELECT 0 AS e, 0 AS b UNION ALL (SELECT -e, b FROM {INNER} ORDER BY e DESC LIMIT 1)) s ORDER BY e",)])

    def test_a_subquery_in_from_needs_no_name(self):
        self.assertEqual(self.it.sql("SELECT -x AS x FROM (SELECT 2 AS x) GROUP BY x HAVING x > 1"), [(-2,)])

    def test_an_aggregate_of_the_outer_row_is_refused(self):
        calls = ["sum(x)", "count(*) FILTER (WHERE x > 1)", "array_agg(1 ORDER BY x)", "sum((SELECT x))", "sum((SELECT (SELECT x)))"]
        subqueries = [f"{call} FROM {INNER}" for call in calls] + ["1 ORDER BY sum(x)", "1 FROM (SELECT 1 AS a) a JOIN (SELECT 1 AS b) b ON b = sum(x)"]
        self.assert_refused("within an aggregate", [(f"count(*) FROM (SELECT (SELECT {it}) FROM {OUTER}) s",) for it in subqueries])
        self.assert_as_postgresql([(f"sum(x * (SELECT count(*) FROM {INNER})) FROM {OUTER}",)])

    def test_a_subquery_without_rows_is_null_and_its_aggregate_has_a_row(self):
        rows = f"FROM {INNER} WHERE b = x"
        values = ["(SELECT 1 WHERE false)", "(SELECT 1 WHERE false) IS NULL", f"coalesce((SELECT count(*) {rows} GROUP BY b), 0)"]
        values += [f"(SELECT {it} {rows})" for it in ["coalesce(5, max(b))", "count(*) IS NULL", "count(*) > 0 OR true", "max(b)"]]
        self.assert_as_postgresql([(f"{value} FROM {OUTER} ORDER BY x",) for value in values])
        self.assert_as_postgresql([(f"* FROM {OUTER}, LATERAL (SELECT 'total' AS t, count(*) {rows}) s ORDER BY x",)])

    def test_the_optimiser_keeps_null(self):
        rows = "FROM (VALUES (1, 'a', 3), (2, NULL, NULL)) v(k, s, n), (SELECT '.*' AS p) w"
        values = ["s ~ '.*'", "s ~* p", "s ~ ('.' || '*')", "regexp_like(s, '.*')", "n # n", "(n # k) # n", "n # (k # n)"]
        values += ["regexp_like(s, 'a', NULL)", "regexp_replace('a', 'a', 'b', nullif(s, 'a'))"]
        self.assert_as_postgresql([(f"{value} {rows} ORDER BY k",) for value in values])
        self.assert_as_postgresql([(f"r, count(*) FROM (SELECT (n > 0) IS TRUE AS r {rows}) u GROUP BY r ORDER BY r",)])

    def test_regular_expressions_give_the_results_of_postgresql(self):
        rows = r"FROM (VALUES (1, 'ab'), (2, 'a\b'), (3, 'é' || chr(10) || 'Ab'), (4, ''), (5, NULL)) v(k, s) ORDER BY k"
        values = [f"s {operator} '{pattern}'" for operator in ["~", "!~", "~*", "!~*"] for pattern in [r"a\\b", "^.*b$", "^a"]]
        values += [f"regexp_replace(s, '(b)', '{text}')" for text in ["US$1", r"\\1", r"\&\1\2\x"]]
        values += ["regexp_match(s, '(x)?(b)')", "regexp_match(s, '^a.', 'in')", "regexp_replace(s, 'b*', 'x', 'g')", "regexp_count(s, 'b*')"]
        values += ["regexp_count(s, '^.', 2)", "regexp_instr(s, 'b', 2)"]
        self.assert_as_postgresql([(f"{value} {rows}",) for value in values])
        self.assert_refused("not supported", [("regexp_replace('ab', '.', 'x', 2)",), ("regexp_like('a', 'a', 'g')",)])
        self.assert_refused("not supported", [(f"'a' ~ '{it}'",) for it in [r"\ba", r"(a)\1", "(?=a)", r"\pL", "(?x)a"]])
        self.assert_as_postgresql([("'a' ~ (repeat('b', 16382) || '|a')",)])
        self.assert_refused("more than 16384 bytes", [("'a' ~ (repeat('b', 16383) || '|a')",)])
        self.assert_refused("parentheses", [("'ab' ~ 'a' || 'b'",), ("'a' ~~ 'a' IN (true)",), ("'true' = 'a' ~ 'a'",)])

    def test_a_correlated_subquery_and_a_union_keep_the_order_of_rows(self):
        rows, least = "(SELECT g FROM generate_series(1, 9) v(g) ORDER BY g DESC) s", "(SELECT min(h) FROM generate_series(1, 6) w(h) WHERE h / 3 = g / 3)"
        self.assert_as_postgresql([(f"array_agg(g) FROM {rows} WHERE g >= {least}",), (f"g, row_number() OVER (), {least} FROM {rows} LIMIT 5",)])
        parts = " UNION ALL ".join(f"(SELECT g FROM generate_series({it} + 1, {it} + 30000) v(g) ORDER BY g)" for it in [0, 30000])
        self.assert_as_postgresql([(f"count(*) FROM (SELECT g - lag(g) OVER () AS step FROM ({parts}) u) t WHERE step <> 1",)])

    def test_a_key_is_not_unique_after_its_rows_are_multiplied(self):
        for keys in ["(SELECT 1 AS a GROUP BY 1)", "(SELECT DISTINCT 1 AS a)", "(SELECT row_number() OVER () AS a)"]:
            rows = f"(SELECT a, unnest(array[2, 1]) AS g FROM {keys} k) s"
            queries = ["a, g FROM # ORDER BY a, g", "DISTINCT a FROM #", "a, count(*) FROM # GROUP BY a, g", "a, count(*) FROM # GROUP BY a"]
            queries += ["count(*) OVER (ORDER BY a) FROM #", *(f"x FROM (VALUES (1)) v(x) {it} JOIN # ON a = x" for it in ["", "LEFT"])]
            self.assert_as_postgresql([(it.replace("#", rows),) for it in queries])
        self.assert_refused("DISTINCT ON", [("DISTINCT ON (a) a, unnest(array[1, 2]) FROM (VALUES (1)) v(a) GROUP BY a ORDER BY a",)])

    def test_distinct_on_takes_positions(self):
        keys = [(key, columns) for key in ["1", "(1)"] for columns in ["b, e", "b AS e, e AS b", "-b AS m, e"]]
        self.assert_as_postgresql([(f"DISTINCT ON ({key}) {columns} FROM {INNER} ORDER BY 1, 2",) for key, columns in keys])
        self.assert_refused("Write the column", [(f"DISTINCT ON (1) * FROM {INNER}",)])

    def test_a_constant_is_never_taken_for_a_position(self):
        self.assert_as_postgresql([(f"b, {it} AS g, count(*) FROM {INNER} GROUP BY g, b ORDER BY b",) for it in [1, 2024]])
        queries = ["b, 1 AS g FROM # GROUP BY g, ROLLUP (b)", "array_agg(e ORDER BY 1, e) FROM #", "DISTINCT ON (+1) b FROM #", "b FROM # GROUP BY +1, ROLLUP (b)"]
        self.assert_refused("not supported", [(it.replace("#", INNER),) for it in queries])

    def test_parentheses_around_keys_change_nothing(self):
        groups = ["(b, e)", "(1, 2)", "ROLLUP (b), (b, e)", "ROLLUP (b), (e, (1, e))", "GROUPING SETS ((b), ((1, e)))", "(), b, e"]
        self.assert_as_postgresql([(f"b, e, count(*) FROM {INNER} GROUP BY {it} ORDER BY (1) DESC, ((2))",) for it in groups])
        self.assert_refused("not supported", [(f"1 FROM {INNER} GROUP BY ()",)])

    def test_arrays_and_rows_are_never_ordered(self):
        rows = "FROM (SELECT *, array[a, b] AS r FROM (VALUES (1, NULL), (1, 2)) v(a, b)) t"
        queries = [f"b {rows} ORDER BY #", f"array_agg(b ORDER BY #) {rows}", f"DISTINCT ON (a) b {rows} ORDER BY a, #"]
        queries += [f"{it} {rows}" for it in ["greatest(NULL, #, #) IS NULL", "max(#) IS NULL", "rank() OVER (ORDER BY #)"]]
        queries += [f"x < x FROM (SELECT # AS x {rows}) u"]
        self.assert_refused("their parts", [(it.replace("#", key),) for it in queries for key in ["(a, b)", "r"]])
        self.assert_as_postgresql([(f"(a, b) < (2, 0), r = r AS is_same {rows} ORDER BY a, b NULLS FIRST",)])

    def test_a_row_is_refused_where_its_nulls_would_be_missed(self):
        rows = "FROM (SELECT a, (a, a) AS r FROM (VALUES (NULL::int)) v(a)) t"
        values = ["count(t.*)", "count(DISTINCT t.*)", "1 + (t.* IS NULL)::int", "r IS NULL", "r IS NOT NULL", "row(a, 1) = ANY(array[row(a, 1)])"]
        self.assert_refused("not supported", [(f"{it} {rows}",) for it in values])
        self.assert_as_postgresql([(f"t.*, count(*) OVER () FROM (SELECT a {rows}) t",)])

    def test_a_grouping_set_takes_positions_and_no_constants(self):
        sets = ["ROLLUP (1)", "CUBE (1, 2)", "GROUPING SETS ((b), (1), ())"]
        self.assert_as_postgresql([(f"b, b + 7 AS c, count(*) FROM {INNER} GROUP BY {it}, 2 ORDER BY 1, 2, 3",) for it in sets])
        self.assert_as_postgresql([("unnest(array[7, 7]) AS g, count(*) GROUP BY ROLLUP (1) ORDER BY 1",)])
        self.assert_refused("a constant in", [(f"7 AS g, count(*) + 7 AS n GROUP BY ROLLUP ({it})",) for it in ["g", 1]])

    def test_a_call_that_would_lose_the_order_of_a_subquery_is_refused(self):
        rows = f"FROM (SELECT * FROM {INNER} ORDER BY e) s"
        calls = ["array_agg(e), array_agg(e ORDER BY -e)", "lag(e) OVER (PARTITION BY b)", "sum(e) OVER (ROWS 1 PRECEDING), rank() OVER (ORDER BY b)"]
        self.assert_refused("Repeat the ORDER BY", [(f"{it} {rows}",) for it in calls])
        calls = ["array_agg(e ORDER BY e) AS up, array_agg(e ORDER BY -e) AS down", "array_agg(e), count(DISTINCT b)", "lag(e) OVER (), count(*) OVER ()"]
        self.assert_as_postgresql([(f"{it} {rows}",) for it in calls])

    def test_an_array_has_nothing_before_its_first_position(self):
        self.assert_as_postgresql([(f"(array[4, 5, 6])[{it}] FROM {OUTER} ORDER BY x",) for it in ["x - 2", "-x:2", "1:x - 2", "nullif(x, 1)"]])
        self.assert_as_postgresql([(f"(array_agg(DISTINCT b ORDER BY b))[{it}] FROM {INNER}",) for it in [-1, 0, 3]])

    def test_functions_of_arrays_see_each_element_and_null(self):
        rows = "FROM (VALUES (1, array[1, NULL, 1]::bigint[], 1::bigint), (2, array[1, NULL], NULL), (3, array[]::bigint[], 1), (4, NULL, NULL)) v(k, x, e)"
        values = ["array_remove(x, e)", "array_remove(x, NULL)", "array_replace(x, e, 9)", "x @> array[e]", "array_length(x, 1)", "array_ndims(x)"]
        values += ["x || NULL", "array_append(x, NULL)", "x @> array[]::bigint[]", "x[array_length(x, 1)]", "array_append(array['a'], '{b}')"]
        self.assert_as_postgresql([(f"{value} {rows} ORDER BY k",) for value in values])

    def test_arrays_and_rows_that_would_differ_are_refused(self):
        values = ["array['a', NULL]::text", "row(1, NULL::int)", "unnest(array[[1, 2], [3, 4]])", "array_agg(array[1])", "array['a'] || '{b,c}'"]
        values += ["array[1, NULL] < array[1, 2]", "greatest(array[1, NULL], array[1, 2])", "(array[1, 2])[1:2][1]"]
        self.assert_refused("not supported", [(it,) for it in values])

    def test_an_item_of_a_list_is_computed_for_each_row(self):
        tests = ["x + 0 IN (CASE WHEN x = 1 THEN 1 END, 2)", "x + 0 IN (c, 7, 8, 9)", "x + 0 = ANY(a)", "x + 0 IN (CASE WHEN random() > 2 THEN 1 END, 3, 7, 8)"]
        rows = f"(SELECT x, CASE WHEN x = 1 THEN 1 ELSE 0 END AS c, array[CASE WHEN x = 1 THEN 1 ELSE 0 END, 2] AS a FROM {OUTER}) s"
        self.assert_as_postgresql([(f"{query} ORDER BY x",) for test in tests for query in [f"{test} FROM {rows}", f"x FROM {rows} WHERE {test}"]])
        self.assert_as_postgresql([(f"x FROM {OUTER} WHERE EXISTS (SELECT 1 FROM {INNER} WHERE e IN (CASE WHEN x = 1 THEN 5 END, 2))",)])

    def test_a_union_sorts_by_a_column_that_it_repeats(self):
        rows = f"FROM (SELECT x, x AS y FROM {OUTER}) w"
        self.assert_as_postgresql([(f"x, y {rows} UNION ALL SELECT y, x {rows} ORDER BY y, x",)])

    def test_a_step_that_would_see_the_rows_of_all_outer_rows_is_refused(self):
        rows = f"FROM {INNER} WHERE b = x"
        subqueries = [
            f"count(*) OVER () {rows}", f"count(*) {rows} GROUP BY ROLLUP(e)", f"DISTINCT count(*) {rows}", f"DISTINCT e FROM {INNER} WHERE b >= x",
            f"count(*) FROM (VALUES (5), (9)) w(f) LEFT JOIN (SELECT * {rows}) u ON e = f", f"count(*) FROM {INNER} WHERE b > x",
            f"count(*) {rows} HAVING count(*) > 1", f"count(*) {rows} HAVING count(*) = x",
        ]
        self.assert_refused("outer row", [(f"* FROM {OUTER}, LATERAL (SELECT {it}) s",) for it in subqueries])
        self.assert_as_postgresql([(f"x, e, count(*) OVER () FROM {OUTER} LEFT JOIN LATERAL (SELECT e {rows}) s ON true ORDER BY 1, 2",)])
