"""Random queries. Each function takes a source of randomness, and returns a query without its first SELECT."""

import re

TEXTS = "(VALUES (1, 'ab'), (2, 'abcabc'), (3, ''), (4, 'aab b'), (5, 'bA' || chr(10) || 'ab1'), (6, 'abbcc-a'), (7, 'aaa'), (8, 'cbaab')) v(k, s)"
NUMBERS = """(VALUES (1, 9007199254740993, 9007199254740992, 1.25, 0.1::float, true, 'a'), (2, 3, -7, -0.5, 1e-20::float, false, 'ab'),
    (3, 0, 1, 100, 2.5::float, NULL, NULL), (4, 1000000000000000001, NULL, 0.01, 1e20::float, true, '1')) v(k, x, y, d, f, p, s)"""


def pattern(random, depth):
    def item():
        if random.random() < 0.08:
            return random.choice(["^", "$", r"\y", r"\m", r"\M", r"\Y", r"\A", r"\Z"])
        atom = random.choice(["a", "a", "b", "b", "c", ".", "[ab]", "[^a]", r"\w", r"\D"])
        if depth and random.random() < 0.45:
            atom = random.choice(["({})", "({})", "(?:{})"]).format(pattern(random, depth - 1))
        count = random.choice(["", "", "", "*", "*", "+", "?", "{1}", "{2}", "{1,1}", "{0,2}", "{1,2}", "{2,}"])
        return atom + count + ("?" if count and random.random() < 0.25 else "")

    return "|".join("".join(item() for _ in range(random.choice([0, 1, 1, 2, 2, 3, 3]))) for _ in range(random.choice([1, 1, 2])))


def searches(text, flags):
    calls = [f"regexp_match(s, '{text}', '{flags}')", rf"regexp_replace(s, '{text}', '<\&,\1>', 'g{flags}')", f"s ~ '{text}'"]
    return f"{', '.join(f'{call} AS c{at}' for at, call in enumerate(calls))} FROM {TEXTS} ORDER BY k"


def matches(random):
    return searches(pattern(random, random.choice([1, 1, 2])), random.choice(["", "", "i", "n"]))


def syntax(random):
    parts = [*"ab1[]^-\\(){},?*|$&~<> .:", "[:alpha:]", "[:upper:]", "[a-", "(?i)", r"\x61", r"\u0062", r"\n", r"\W", r"\s", "[", "]", "[[:<:]]"]
    return searches("".join(random.choices(parts, k=random.randint(1, 6))), random.choice(["", "i", "n"]))


def operators(random):
    """Operators without parentheses."""
    operands = {"n": ["k", "2", "-1", "- k"], "t": ["s", "'a'", "'t'"], "b": ["p", "true", "NOT p"]}
    between = [("n", it) for it in ["+", "-", "*", "/", "&", "|", "#", "<< 1 &", "=", "<", "BETWEEN 1 AND", "IS DISTINCT FROM"]]
    between += [("t", it) for it in ["||", "||", "~", "!~*", "~~", "LIKE", "NOT LIKE", "="]]
    between += [("b", it) for it in ["AND", "OR", "=", "<>", "IS NULL =", "IN ('1') =", "IS NOT TRUE AND"]]
    steps = random.choices(between, k=random.randint(2, 4))
    first = random.choice(operands[steps[0][0]])
    rest = " ".join(f"{operator} {random.choice(operands[kind])}" for kind, operator in steps)
    return f"{first} {rest} FROM {NUMBERS} ORDER BY k"


def number(random, depth):
    if depth == 0:
        return random.choice(["x", "x", "y", "d", "f", "0.5", "0.1", "1e18", "9007199254740992.0", "3", "2.5e-3", "9.5"])
    forms = ["({} + {})", "({} - {})", "({} * {})", "coalesce({}, {})", "greatest({}, {})", "nullif({}, {})", "CASE WHEN p THEN {} ELSE {} END"]
    forms += ["abs({})", "(- {})", "{}", "{}", "ceil(d * 7.9)", "round(k / 7.0 * 1.5, 4)"]
    return random.choice(forms).format(number(random, depth - 1), number(random, depth - 1))


def numbers(random):
    """Integers, numerics and floats that meet."""
    forms = ["{} FROM @", "{} = {} FROM @", "{} < {} FROM @", "{} IN ({}, {}) FROM @", "{} BETWEEN {} AND {} FROM @", "{} > ANY(array[{}, {}]) FROM @"]
    forms += ["k FROM @ WHERE {} IN (SELECT {} FROM @)", "{} FROM @ UNION SELECT {} FROM @", "{} FROM @ EXCEPT SELECT {} FROM @"]
    forms += ["CASE {} WHEN {} THEN 1 END FROM @", "{} = ANY(coalesce(array[{}, {}])) FROM @"]
    values = (number(random, random.randint(0, 2)) for _ in range(3))
    return random.choice(forms).format(*values).replace("@", NUMBERS) + " ORDER BY 1"


def expression(random, kind, depth):
    """`kind` is I, B or T, for an integer, a boolean or a text. In a form, X is the kind of the whole."""
    leaves = {"I": ["k", "y", "0", "1", "(-1)", "NULL::bigint"], "B": ["p", "true", "false", "NULL::boolean"], "T": ["s", "''", "'a'", "NULL::text"]}
    forms = {
        "I": [f"I {it} I" for it in "+-&|#"] + ["- I", "I / 2", "greatest(I, I)", "abs(I)", "length(T)::bigint", "B::int::bigint"],
        "B": ["B and B", "B or B", "not B", "I = I", "I < I", "B <> B", "T >= T", "T is null", "B is not true", "I is distinct from I"]
        + ["I in (I, I)", "I not in (I, I)", "I between I and I", "T ~ '.*'", "T !~ '^a'", "T like 'a%'", "T not ilike '%'"],
        "T": ["T || T", "concat(T, B)", "concat_ws(T, T, I)", "upper(T)", "I::text", "I::float::text", "replace(T, T, T)"],
    }
    if depth == 0:
        return random.choice(leaves[kind])
    form = random.choice(forms[kind] + ["coalesce(X, X)", "nullif(X, X)", "case when B then X end", "case I when I then X else X end"])
    return "({})".format(re.sub("[IBT]", lambda it: expression(random, it[0], random.randrange(depth)), form.replace("X", kind)))


def expressions(random):
    """Shapes that an optimiser may simplify, with NULL."""
    value, test = expression(random, random.choice("IBT"), 3), expression(random, "B", random.choice([0, 3]))
    return f"k, {value} AS value FROM {NUMBERS} WHERE {test} ORDER BY k"
