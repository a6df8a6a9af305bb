"""Random queries give the answer of PostgreSQL, or fail. SEED chooses others, and QUERIES says how many of each kind."""

import os
import random

import grammars
import psycopg
from harness import Case, postgres


def rows(connection, query):
    try:
        return connection.execute(query).fetchall()
    except psycopg.Error:
        assert not connection.closed, query
        return None


class RandomQueries(Case):
    def compare(self, grammar):
        source, answered, failed = random.Random(os.environ.get("SEED", "1")), 0, 0
        with postgres() as peer, self.it.connect() as own:
            while answered + failed < int(os.environ.get("QUERIES", "400")):
                query = f"SELECT {grammar(source)}"
                if (expected := rows(peer, query)) is None:
                    continue
                if (found := rows(own, query)) is None:
                    failed += 1
                    continue
                answered += 1
                with self.subTest(query):
                    self.assertEqual(found, expected)
        # An engine that refuses everything is never wrong.
        self.assertGreater(answered, 4 * failed)

    def test_the_spans_of_regular_expressions(self):
        self.compare(grammars.matches)

    def test_the_syntax_of_regular_expressions(self):
        self.compare(grammars.syntax)

    def test_the_precedence_of_operators(self):
        self.compare(grammars.operators)

    def test_numbers_of_mixed_types(self):
        self.compare(grammars.numbers)

    def test_expressions_with_null(self):
        self.compare(grammars.expressions)
