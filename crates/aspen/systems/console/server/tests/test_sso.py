"""Single sign-on with a real provider, in the browser and on the command line."""

import json
import re
import subprocess
import sys
from pathlib import Path

from console import Case
from nodes import eventually
from playwright.sync_api import expect


class SingleSignOn(Case):
    def setUp(self):
        super().setUp()
        self.cluster.run(*"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout id.key -out id.pem -subj /CN=id
            -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE""".split())
        self.groups("engineering", "staff")
        self.provider = self.cluster.spawn("node", Path(__file__).with_name("provider.mjs"), sys.prefix, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.addCleanup(lambda: (self.provider.kill(), self.provider.wait()))
        self.assertIn("ready\n", self.provider.stdout)
        self.fingerprint = self.cluster.json(*"""sso set --issuer https://127.0.0.1:9443 --client-id aspen --ca-file id.pem
            --role engineering=developer --role staff=viewer --renew-every 2s""".split())["fingerprint"]
        self.addCleanup(self.cli, "sso", "rm", "--yes")
        self.laptop = str(self.cluster.folder())

    def groups(self, *groups):
        """Without a group, the provider has no account."""
        new = self.cluster.home / "accounts.new"
        new.write_text(json.dumps({self.name: groups} if groups else {}))
        new.rename(new.with_suffix(".json"))

    def own(self, *words, code=0):
        return self.cli(*words, code=code, HOME=self.laptop)

    def sign_in(self, page):
        page.locator("[name=login]").fill(self.name)
        page.locator("[name=password]").fill("any")
        page.get_by_role("button", name="Sign-in").click()
        page.get_by_role("button", name="Continue").click()

    def log_in(self, *flags, code=0):
        """Runs `aspen login`, and follows its link. Returns what it prints afterwards."""
        words = ["env", f"HOME={self.laptop}", "aspen", "login", "127.0.0.1", *flags]
        login = self.cluster.spawn(*words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        head = "".join(login.stdout.readline() for _ in range(3))
        self.assertIn("  https://127.0.0.1:9443/", head)
        page = self.outsider()
        page.goto(re.search(r"https://\S+", head)[0])
        if "--browser" not in flags:
            page.get_by_role("button", name="Continue").click()
        self.sign_in(page)
        printed = login.stdout.read()
        self.assertEqual(login.wait(), code, printed)
        self.problems[:] = [it for it in self.problems if not it.startswith("http://127.0.0.1:8250/")]
        return printed

    def test_a_person_logs_in_loses_a_group_and_is_removed_at_the_provider(self):
        page = self.outsider()
        page.goto("/keys?prefix=a")
        self.judge(page, "login-sso")
        page.get_by_role("link", name="Use single sign-on").click()
        self.assertEqual(page.request.get("/login/callback?code=a&state=forged").status, 401)
        self.sign_in(page)
        expect(page).to_have_url(re.compile(r"/keys\?prefix=a$"))
        expect(page.locator(".account")).to_contain_text(self.name)

        self.assertIn(self.fingerprint, self.cli("login", "127.0.0.1", "--yes", code=2, input="", HOME=self.laptop))
        self.assertIn("does not match", self.own("login", "127.0.0.1", "--fingerprint", "00", code=2))
        self.assertIn("git can now use", self.log_in("--fingerprint", self.fingerprint))
        self.own("kv", "set", self.name, "1")
        self.cli("user", "set", self.name, "--grant", "write:by-hand/")
        self.groups("staff")
        eventually(lambda: self.cluster.json("user", "show", self.name)["role"] == "viewer")
        self.own("kv", "set", self.name, "2", code=5)
        self.own("kv", "set", "by-hand/a", "2")

        self.groups()
        eventually(lambda: page.request.get("/keys").status == 401 and not self.own("kv", "get", self.name, code=None))
        self.assertIn("Run: aspen login 127.0.0.1", self.own("kv", "get", self.name, code=5))
        lines = ["by single sign-on", f"set the roles of {self.name}: viewer", f"of {self.name}: the identity provider refuses"]
        eventually(lambda: all(line in self.cli("--json", "admin", "audit") for line in lines))

    def test_a_taken_name_needs_a_link_and_a_logout_ends_the_session(self):
        self.cli("sso", "set", "--client-id", "confidential", "--client-secret-file", "-", input="s3cret+/=\n")
        self.cli("user", "create", self.name, "--role", "admin", "--login")
        self.assertIn("aspen sso link", self.log_in("--browser", "--fingerprint", self.fingerprint, code=5))
        self.cli("sso", "link", self.name)
        self.groups("sales")
        self.assertIn("sales", self.log_in("--browser", code=5))
        self.cli("sso", "set", "--role", "sales=viewer")
        self.log_in()
        self.log_in("--browser")
        self.assertEqual(self.cluster.json("user", "show", self.name)["role"], "viewer")
        self.assertIn(f'"{self.name}"', self.cli("--json", "token", "ls"))
        self.own("logout")
        # So have the older login and the replaced session. The roles still follow the groups and the rules.
        self.assertNotIn(f'"{self.name}"', self.cli("--json", "token", "ls"))
        self.groups("engineering")
        eventually(lambda: self.cluster.json("user", "show", self.name)["role"] == "developer")
        self.cli("sso", "set", "--role", "engineering=", "--renew-every", "1h")
        self.assertIsNone(self.cluster.json("user", "show", self.name)["role"])

    def test_a_session_outlasts_a_short_outage_of_the_provider_but_no_long_one(self):
        self.log_in("--browser", "--fingerprint", self.fingerprint)
        self.cli("sso", "set", "--session", "60s")
        self.provider.kill()
        eventually(lambda: "not renewed" in self.cli("--json", "cluster", "health", code=None))
        self.own("user", "whoami")
        eventually(lambda: not self.own("user", "whoami", code=None), seconds=240)

    def test_two_sessions_share_the_one_refresh_token_that_a_provider_keeps(self):
        (switch := self.cluster.home / "one-token").touch()
        self.addCleanup(switch.unlink)
        for self.laptop in self.laptop, str(self.cluster.folder()):
            self.log_in("--browser", "--fingerprint", self.fingerprint)
        rows = lambda: self.cluster.json("sql", "table", "rows", "sso_sessions")["items"]
        renewals = lambda: [row["renewed_ms"] for row in rows() if row["name"] == self.name]
        second_login = max(renewals())
        eventually(lambda: min(renewals()) > second_login)
        self.assertEqual(len(renewals()), 2)
        self.groups()
        eventually(lambda: not renewals())
