"""The first week of each role, on a cluster with data in each system."""

import collections
import functools
import html
import re
from urllib.parse import parse_qs, urljoin, urlsplit

from console import Case, address, expect
from test_administration import fill
from test_data import press

PAGES_OF_A_KIND = 4
DATA = """
for team in shop payroll; do
    aspen kv set $team/config '{"open":true}'; aspen kv set $team/config '{"open":false}'
    aspen secret put $team/db password=hunter2
    aspen queue enqueue $team/orders one
done
aspen kv protect payroll/; aspen secret put ci/deploy key=hunter2
aspen role create shop --grant read:shop/ --grant secret-read:shop/
aspen log append shop/clicks a; aspen daemon run native:counter --name shop --input shop/clicks --output shop/totals
aspen job submit shop.mail; aspen job schedule create shop.nightly --cron '0 3 * * *' --type shop.mail
aspen hook create shop --on 'kv:shop/*' --job shop.mail
aspen dns zone create shop.test; aspen dns set www.shop.test A 10.0.0.5
aspen lock acquire shop/deploy --holder ada --ttl 10m; aspen doc create shop/notes; aspen nix cache create shop
echo '# The shop' > README.md; aspen blob put README.md
aspen volume create shop; aspen volume put shop docs/README.md < README.md
export $(aspen s3 key create)
for path in shop shop/docs/a; do
    curl -ksSf -XPUT --aws-sigv4 aws:amz:us-east-1:s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -d '' \\
        -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" https://127.0.0.1:9000/$path
done
aspen repo create shop/app; git init -qb main; git remote add origin https://127.0.0.1:7080/git/shop/app.git
commit() { git add .; git -c user.name=Ada -c user.email=a@example.com commit -qm "$1"; git push -q origin HEAD; }
mkdir .aspen; echo '{"stages": [{"name": "test", "jobs": [{"name": "unit", "script": "true", "pool": "absent"}]}]}' > .aspen/ci.json
commit Begin; git switch -qc topic; echo More >> README.md; commit More
aspen repo issue create Slow --repo shop/app; aspen repo patch create More --branch topic --repo shop/app
"""


@functools.cache
def add_data(cluster):
    cluster.run("bash", "-ec", f'cd {cluster.folder()}; eval "$DATA"', DATA=DATA)


def kind_of(link):
    """Pages of one kind differ only in the names that they show. Those of the shop always get their turn."""
    parts = urlsplit(link)
    path = re.sub(r"^/repos/[^/]+/[^/]+(/[^/]+/?)?.*", r"/repos/*\1", parts.path)
    return path, frozenset(parse_qs(parts.query)), "shop" in link


class FirstWeek(Case):
    def begin(self, role):
        """Follows the links that a role sees. Returns its page, and its navigation."""
        add_data(self.cluster)
        page = self.open("/", self.cluster.login(f"role:{role}"))
        expect(page.locator("#cluster")).to_have_text(page.locator(".verdict small").inner_text())
        waiting, sources, counts = collections.deque(["/"]), {"/": ""}, collections.Counter()
        while waiting:
            link = waiting.popleft()
            # The log of a job that has not ended is an endless answer.
            answer = page.request.fetch(link, method="HEAD" if re.search(r"/runs/\d+/", link) else "GET")
            text = answer.text() if "html" in answer.headers.get("content-type", "") else ""
            if answer.status not in (200, 404) or 'role="alert"' in text:
                self.problems.append(f"{sources[link]} -> {link}: {answer.status} {re.findall('role=.alert.>([^<]*)', text)}")
            for target in re.findall(r'<a [^>]*?href="([^"#]+)', text):
                target = urljoin(address(1) + link, html.unescape(target)).removeprefix(address(1))
                if target.startswith("/") and target not in sources and counts[kind_of(target)] < PAGES_OF_A_KIND:
                    counts[kind_of(target)] += 1
                    sources[target] = link
                    waiting.append(target)
        self.assertIn("/keys/key?key=shop/config", sources)
        self.judge(page, f"week-{role}")
        return page, set(page.locator(".sidebar nav a").all_inner_texts())

    def only_reads(self, page):
        page.goto("/keys?prefix=shop/")
        press(page, "config")
        expect(page.locator(".value")).to_contain_text('"open": ')
        expect(page.locator(".heading :is(a, button)")).to_have_text(["Download"])
        page.goto("/keys?prefix=pay&q=config")
        expect(page.locator("tbody")).to_have_count(0)
        page.goto("/secrets")
        press(page, "shop/", "db")

    def works(self, page):
        for path, fields, button, command in [
            ("/keys/new", dict(key=f"week/{self.name}", value="monday"), "Save", ["kv", "get", f"week/{self.name}"]),
            ("/repos/shop/app/issues", dict(title=self.name), "Open issue", ["repo", "issue", "ls", "--repo", "shop/app"]),
        ]:
            page.goto(path)
            fill(page, **fields)
            press(page, button)
            self.assertIn([*fields.values()][-1], self.cli(*command))
        page.goto("/secrets?path=shop/db")
        press(page, "Edit", "Save", "Reveal")
        expect(page.locator("dd")).to_have_text("hunter2")

    def test_viewer(self):
        page, sections = self.begin("viewer")
        self.assertEqual(sections & {"Jobs", "DNS", "People", "Hooks"}, {"Jobs", "DNS"})
        self.only_reads(page)
        for path in page.url, "/jobs", "/schedules", "/queues/queue?name=shop/orders", "/repos/shop/app/patches/2", "/dns/zones":
            self.assertEqual((path, page.goto(path).status, page.locator("main form[method=post]").count()), (path, 200, 0))

    def test_developer(self):
        page, sections = self.begin("developer")
        self.assertEqual(sections & {"Files", "Repositories", "Roles", "Audit"}, {"Files", "Repositories"})
        self.works(page)

    def test_admin(self):
        page, sections = self.begin("admin")
        self.assertLessEqual({"Hooks", "People", "Roles", "Policies", "Audit"}, sections)
        self.works(page)

    def test_narrow_role(self):
        page, sections = self.begin("shop")
        self.assertEqual(sections, {"Overview", "Keys", "Secrets", "Files", "SQL", "Queues"})
        self.only_reads(page)
        press(page, "Reveal")
        expect(page.locator("dd")).to_have_text("hunter2")
