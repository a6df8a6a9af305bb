"""Logins, their ends, and members that die."""

import http.client
import ssl

from console import Case, address, expect
from nodes import eventually


class Sessions(Case):
    def test_a_pasted_login_lasts_until_its_token_ends(self):
        page, login = self.outsider(), self.cluster.login("job:")
        self.assertEqual(page.goto("/tables?q=job").status, 401)
        self.judge(page, "login")
        for text, shown in ("wrong", "[role=alert]"), (login.read_text().strip(), "table"):
            page.get_by_label("login or token").fill(text)
            page.get_by_role("button", name="Log in").click()
            expect(page.locator(shown)).to_be_visible()
        expect(page).to_have_url("/tables?q=job")
        self.cli("token", "revoke", login.name, "--yes")
        eventually(lambda: page.reload().status == 401)

    def test_a_form_that_was_held_open_ends_with_its_token(self):
        login = self.cluster.login("log-full:")
        page, body = self.open("/logs", login), f"name={self.name}&event=late".encode()
        cookie = "; ".join("{name}={value}".format(**it) for it in page.context.cookies())
        connection = http.client.HTTPSConnection("127.0.0.1", 7081, context=ssl._create_unverified_context())
        self.addCleanup(connection.close)
        connection.request("POST", "/logs/append", headers={"Cookie": cookie, "Origin": address(1), "Content-Length": len(body)})
        self.cli("token", "revoke", login.name, "--yes")
        eventually(lambda: page.reload().status == 401)
        connection.send(body)
        self.assertEqual(connection.getresponse().status, 401)

    def test_a_link_works_once(self):
        link = self.cli("console").strip()
        self.assertEqual([self.outsider().request.get(link, max_redirects=0).status for _ in range(2)], [303, 401])

    def test_a_cookie_counts_only_in_the_console_and_until_the_logout(self):
        page = self.open("/tables")
        for headers in {}, {"Origin": "null"}, {"Origin": "https://evil.example"}, {"Origin": "https://127.0.0.1:9001"}:
            self.assertEqual(page.request.post("/logout", headers=headers).status, 403)
        self.assertEqual(page.request.get("/v1/sys/mounts").status, 403)
        cookies = page.context.cookies()
        page.get_by_role("button", name="Log out").click()
        expect(page.locator("h1")).to_have_text("Log in")
        page.context.add_cookies(cookies)
        self.assertEqual(page.goto("/tables").status, 401)

    def test_a_session_outlasts_its_member_and_the_majority(self):
        leader = self.cluster.leader()
        second, last = (leader + 1) % 3, (leader + 2) % 3
        page = self.open("/tables", member=leader)
        with self.cluster.without(leader):
            eventually(lambda: page.goto(f"{address(last)}/tables/volumes").status == 200)
            with self.cluster.without(second):
                self.assertEqual(page.goto(f"{address(last)}/tables").status, 200)
                page.goto(f"{address(last)}/tables/volumes")
                expect(page.locator("h1")).to_have_text("The cluster cannot answer")
                expect(self.open("/tables", member=last).locator("h1")).to_have_text("Tables")
