"""The overview, people and the audit."""

import json
import re

from console import HOSTILE, Case, expect
from nodes import eventually


class Overview(Case):
    def test_it_follows_the_cluster_and_shows_names_only_to_administrators(self):
        page = self.open("/")
        self.cli("queue", "enqueue", HOSTILE, "a-payload")
        self.cli("lock", "acquire", self.name, "--holder", HOSTILE, "--ttl", "10m")
        self.cli("job", "submit", self.name)
        archive = self.cluster.folder() / "<img src=x>"
        self.cli("backup", "schedule", "create", archive, "--cron", "0 3 * * *")
        expect(page.locator("#systems").get_by_text(HOSTILE).nth(1)).to_be_visible()
        expect(page.locator("#latest")).to_contain_text(f"set up backups to {archive}")
        expect(page.locator("#backups")).to_contain_text("Saved")
        expect(page.locator(".map .trip").nth(1)).to_contain_text("ms")
        for number in 0, 1:
            expect(page.locator(".chart").last.locator("b").nth(number)).to_have_text(re.compile("^[1-9]"))
        self.judge(page, "overview")
        reader = self.open("/?last=24h", self.cluster.login("read:"), java_script_enabled=False)
        eventually(lambda: reader.reload() and reader.locator(".chart").count() == 6)
        self.assertNotIn("src=x", reader.content())
        self.assertEqual([page.goto(path).status for path in ("/tables/", "/?last=1y", "/nothing")], [200, 400, 404])
        expect(page.locator("h1")).to_have_text("Not found")
        self.assertEqual(self.outsider().goto("/").status, 401)

    def test_it_works_without_a_majority_and_a_restart_leaves_a_gap(self):
        # An older cluster would show a longer span, whose steps hide a short gap.
        page = self.open("/?last=15m")
        curve = page.locator(".chart .series-2 .curve").first
        expect(curve).to_have_attribute("d", re.compile("M"))
        self.cluster.nodes[2].terminate()
        self.cluster.nodes[2].wait()
        with self.cluster.without(2):
            expect(page.locator(".verdict li").first).to_contain_text("m2")
            expect(page.locator(".map")).to_contain_text("silent")
            self.judge(page, "degraded")
            with self.cluster.without(0):
                expect(page.locator(".verdict")).to_contain_text("aspen cluster recover")
                page.reload()
                expect(page.locator(".verdict h2")).to_have_text("Unhealthy")
                expect(page.locator("#backups")).to_contain_text("Cannot tell")
                expect(page.locator("#latest")).to_contain_text("knows no leader")
                expect(page.locator(".chart").first.locator("title").nth(-2)).not_to_contain_text("m2")
                self.judge(page, "unhealthy")
        expect(curve).to_have_attribute("d", re.compile("M.*M"))


class People(Case):
    def accept(self, page):
        """The login for the invitation that a page shows."""
        invitation, own = page.locator("#invitation").inner_text(), self.outsider()
        own.goto("/login")
        own.get_by_label("invitation").fill(invitation)
        own.get_by_role("button", name="Log in").click()
        login = own.locator("#login").inner_text()
        self.judge(own, "welcome")
        own.get_by_role("button", name="Continue").click()
        expect(own.locator(".account")).to_contain_text(self.name)
        self.assertEqual(self.post(own, "/login", token=invitation), 401)
        return login

    def test_a_person_is_added_renewed_revoked_and_removed(self):
        page = self.open("/people")
        self.judge(page, "people")
        page.get_by_role("link", name="Add a person").click()
        page.get_by_label("Name").fill(self.name)
        page.get_by_label("Further rights").fill(f"write:{HOSTILE}")
        self.judge(page, "people-new")
        page.get_by_role("button", name="Add").click()
        first = self.accept(page)
        self.judge(page, "people-login")
        works = lambda login: self.name in self.cli("user", "whoami", code=None, ASPEN_TICKET=login)
        page.get_by_role("link", name="Done").click()
        page.get_by_role("button", name="Revoke").click()
        expect(page.locator("h1")).to_contain_text("Revoke this token")
        self.assertTrue(works(first))
        page.get_by_role("button", name="Revoke").click()
        page.get_by_role("button", name="Create a token").click()
        second = self.accept(page)
        self.assertEqual([works(first), works(second)], [False, True])
        page.get_by_role("link", name="Done").click()
        expect(page.locator("tbody")).to_contain_text("<img src=x")
        self.assertNotIn(second, page.content())
        self.judge(page, "person")
        self.assertEqual(self.post(page, "/people/remove", name=self.name, owner="another", confirmed="yes"), 409)
        page.get_by_role("button", name="Remove").click()
        expect(page.locator("h1")).to_have_text(f"Remove {self.name}?")
        self.assertTrue(works(second))
        self.judge(page, "people-remove")
        page.get_by_role("button", name="Remove").click()
        expect(page.locator("h1")).to_have_text("People")
        self.assertFalse(works(second))
        page.goto("/audit")
        expect(page.locator("tbody")).to_contain_text(f"remove the name {self.name}")
        self.judge(page, "audit")

    def test_a_reader_gets_neither_people_nor_the_audit(self):
        page = self.open("/tables", self.cluster.login("read:"))
        for path in "/people", "/people/new", "/people/person?name=admin", "/audit":
            self.assertEqual(page.goto(path).status, 403)
        for action in "add", "renew", "revoke", "remove":
            fields = {"name": "admin", "role": "admin", "is_person": "true", "days": "1", "confirmed": "yes"}
            self.assertEqual(self.post(page, f"/people/{action}", **fields), 403)

    def test_pages_of_the_audit_have_each_action_of_the_cluster_and_the_mesh_once(self):
        login = self.cluster.login("admin")
        page = self.open(f"/audit?who={login.name}", login)
        for number in range(52):
            self.post(page, "/people/add", name=f"{self.name}-{number}", role="viewer", is_person="true", days="99")
        self.cli("log", "create", self.name)
        self.cli("--ticket", login, "log", "rm", self.name, "--yes")
        expect(page.locator("td.wrap").first).not_to_contain_text("add the user")
        shown = page.locator("td.wrap").all_inner_texts()
        page.goto(page.get_by_role("link", name="Next").get_attribute("href"))
        shown += page.locator("td.wrap").all_inner_texts()
        printed = self.cli("--json", "admin", "audit", "--who", login.name).splitlines()
        self.assertEqual(shown, [json.loads(line)["what"] for line in reversed(printed)])
