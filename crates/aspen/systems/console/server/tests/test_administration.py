"""DNS, hooks, roles, policies, and the audit of actions."""

import json

from console import HOSTILE, Case, expect
from nodes import eventually
from test_data import press


def fill(page, **fields):
    for name, text in fields.items():
        page.locator(f"main [name={name}]").fill(text)


class Administration(Case):
    def test_dns_zones_and_records(self):
        zone, page = f"{self.name}.test", self.open("/dns/zones")
        press(page, "New zone")
        fill(page, name=zone, description=HOSTILE)
        self.judge(page, "dns-zone")
        press(page, "Save")
        self.judge(page, "dns-zones")
        press(page, zone, "New record")
        page.locator("select").select_option("TXT")
        fill(page, values=HOSTILE, ttl="60")
        press(page, "Save")
        self.assertIn("<img src=x", self.cli("dns", "get", zone))
        self.judge(page, "dns")
        self.assertEqual(self.post(page, "/dns/save", name=zone, type="TXT", values="again"), 409)
        press(page, zone)
        self.judge(page, "dns-record")
        self.cli("dns", "set", zone, "TXT", "theirs")
        press(page, "Save")
        expect(page.get_by_role("alert")).to_contain_text("has changed")
        press(page, "Delete", "Delete")
        self.cli("dns", "get", zone, code=3)
        self.cli("dns", "set", zone, "SOA", "ns.test admin.test 7 1 2 3 4")
        narrow = self.open("/dns", self.cluster.login(f"dns-write:{zone}"))
        press(narrow, zone)
        fill(narrow, ttl="30")
        press(narrow, "Save")
        self.assertIn("30s\tSOA\tns.test admin.test 1 2 3 4", self.cli("dns", "get", zone))
        page.goto("/dns/zones")
        page.locator("tr", has_text=zone).get_by_role("button").click()
        page.get_by_label("Delete its records too").check()
        press(page, "Delete")
        self.cli("dns", "get", zone, code=3)

    def test_hooks(self):
        page, shown = self.open("/event-hooks/new"), lambda: self.cli("--json", "hook", "show", self.name)
        fill(page, name=self.name, source=f"kv:{HOSTILE}*")
        page.get_by_label("Job", exact=True).check()
        fill(page, job="shell", script=HOSTILE)
        press(page, "Save")
        self.assertIn("<img src=x", shown())
        self.judge(page, "hook")
        press(page, "Edit")
        page.get_by_label("Webhook").check()
        fill(page, url="https://example.com/in", headers="X-Token: hunter2")
        self.judge(page, "hook-edit")
        press(page, "Save")
        expect(page.locator("main")).to_contain_text(self.cli("hook", "show", self.name, "--secret").strip())
        press(page, "Done", "Pause", "Edit", "Save")
        expect(page.get_by_role("alert")).to_contain_text("Type the header")
        self.assertIn("paused", shown())
        press(page, "Cancel")
        expect(page.locator("tr", has_text=self.name).locator(".badge")).to_have_text("paused")
        self.judge(page, "hooks")
        press(page, self.name, "Remove", "Remove")
        self.cli("hook", "show", self.name, code=3)

    def test_a_policy_and_a_role_reach_a_person_who_later_hands_over(self):
        login, heir = self.cluster.login("role:viewer"), self.cluster.login("role:viewer")
        read = lambda: self.cli("--ticket", login, "secret", "get", f"{self.name}/db", code=None)
        self.cli("secret", "put", f"{self.name}/db", "password=hunter2")
        page = self.open("/policies/new")
        fill(page, name=self.name)
        press(page, "Save")
        fill(page, rules=f'# {HOSTILE}\npath "secret/data/{self.name}/*" {{ capabilities = ["read"] }}')
        press(page, "Save")
        self.judge(page, "policy")
        self.assertEqual(self.post(page, "/policies/save", name=self.name.upper(), rules="# empty"), 409)
        page.goto("/roles/new")
        fill(page, name=self.name, rights="read:old/")
        press(page, "Save")
        fill(page, rights=f"read:{HOSTILE}\npolicy:{self.name}")
        press(page, "Save")
        self.judge(page, "role")
        self.assertNotIn("old/", self.cli("role", "show", self.name))
        self.assertNotIn("hunter2", read())
        page.goto(f"/people/person?name={login.name}")
        press(page, "Change roles")
        page.get_by_label(self.name, exact=True).check()
        page.get_by_label("viewer").uncheck()
        self.judge(page, "person-roles")
        press(page, "Save")
        eventually(lambda: "hunter2" in read())
        self.assertNotIn("viewer", self.cli("user", "show", login.name))
        key = self.cluster.json("s3", "key", "create", "--name", login.name)["access_key_id"]
        for name, choice, stays in (login.name, heir.name, True), (heir.name, "revoke all", False):
            page.goto(f"/people/person?name={name}")
            press(page, "Remove")
            page.locator("select").select_option(choice)
            self.judge(page, "person-hand-over")
            press(page, "Remove")
            expect(page.locator("h1")).to_have_text("People")
            self.assertEqual(key in self.cli("s3", "key", "ls"), stays)
        for section, command in ("roles", ["role"]), ("policies", ["secret", "policy"]):
            page.goto(f"/{section}")
            self.judge(page, section)
            press(page, self.name, "Remove", "Remove")
            self.cli(*command, "show", self.name, code=3)

    def audit(self, *flags):
        return [(it["what"], it["effect"]) for it in map(json.loads, self.cli("--json", "admin", "audit", *flags).splitlines())]

    def test_each_action_has_one_line_in_the_audit(self):
        name = self.name
        login = self.cluster.login(f"full:{name}", f"dns-write:{name}.test", f"secret-write:{name}/", f"log-write:{name}")
        self.cli("log", "create", name)
        page = self.open(f"/secrets?path={name}/", login)
        for path, status, fields in [
            ("/keys/save", 303, dict(key=name, value="hunter2", revision="0")),
            ("/keys/save", 403, dict(key="foreign", value="hunter2", revision="0")),
            ("/keys/delete", 200, dict(key=name)),
            ("/sql", 200, dict(query="SELECT 1")),
            ("/logs/append", 303, dict(name=name, event="hunter2")),
            ("/dns/save", 303, dict(name=f"{name}.test", type="A", values="10.0.0.5")),
            ("/secrets/save", 303, dict(path=f"{name}/db", version="0", field="a", value="hunter2", kind="text")),
        ]:
            self.assertEqual(self.post(page, path, **fields), status, path)
        eventually(lambda: "secret/data" in str(self.audit("--who", login.name)))
        lines = [(what.split(" to {")[0], effect) for what, effect in self.audit("--who", login.name) if not what.startswith("list ")]
        self.assertCountEqual(lines, [
            ('log in on "the console"', "done"),
            (f'console keys/save key="{name}"', "done"),
            ('console keys/save key="foreign": FORBIDDEN', "failed"),
            (f'console logs/append name="{name}"', "done"),
            (f"set the DNS record {name}.test A", "done"),
            (f'write "secret/data/{name}/db"', "done"),
        ])

    def test_refused_logins_are_audited_within_a_limit(self):
        page = self.outsider(member=2)
        refusals = lambda: [what for what, _ in self.audit() if what.startswith("log in on the console from 127.0.0.1")]
        before = len(refusals())
        page.goto("/login")
        self.assertEqual(len(refusals()), before)
        for _ in range(25):
            self.assertEqual([self.post(page, "/login", token="wrong"), page.request.get("/login?code=wrong").status], [401, 401])
        # The limit of 20 begins again with each hour.
        self.assertIn(len(refusals()) - before, range(1, 41))
        self.assertIn("left out", str(refusals()))
