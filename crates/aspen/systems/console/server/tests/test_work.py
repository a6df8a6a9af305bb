"""Jobs, SQL and the forge."""

import json
import subprocess

from console import HOSTILE, Case, address, expect


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


class Work(Case):
    def test_retry_a_failed_job_while_a_member_dies(self):
        script = "cat; test -e $HOME/fixed || exit 3"
        self.cluster.spawn("aspen", "job", "worker", "start", "--type", self.name, "--", "sh", "-c", script, stderr=subprocess.DEVNULL)
        leader = self.cluster.leader()
        page = self.open("/jobs", self.cluster.login(f"job:{self.name}"), member=(leader + 1) % 3)
        job = self.cli("job", "submit", self.name, "--data", json.dumps(HOSTILE)).strip()
        expect(page.locator(".badge")).to_have_text("failed")
        self.judge(page, "jobs")
        page.get_by_role("link", name=job).click()
        expect(page.locator(".alert.bad")).to_contain_text("3")
        self.judge(page, "job")
        reader = self.open(f"/jobs/job?id={job}", self.cluster.login("job:other"))
        expect(reader.locator("h1")).to_have_text("No access")
        self.assertEqual(self.post(reader, "/jobs/retry", id=job), 403)
        (self.cluster.home / "fixed").touch()
        with self.cluster.without(leader):
            press(page, "Retry")
            expect(page.locator(".badge")).to_have_text("completed")

    def test_a_focused_button_never_gets_another_target(self):
        first, *paused = (f"{self.name}{letter}" for letter in "abc")
        for name in paused:
            self.cli("job", "pause", name)
            self.cli("job", "submit", name)
        page = self.open("/jobs", self.cluster.login(f"job:{self.name}"))
        page.locator("tr", has_text=paused[1]).get_by_role("button").focus()
        self.cli("job", "submit", first)
        expect(page.locator("main")).to_contain_text(first)
        self.assertNotIn(paused[0], page.evaluate("document.activeElement.form?.innerHTML ?? ''"))

    def test_sql_shows_only_own_keys(self):
        self.cli("kv", "set", f"{self.name}/own", HOSTILE)
        self.cli("kv", "set", f"{self.name}-foreign", "x")
        page = self.open("/sql", self.cluster.login(f"read:{self.name}/"))
        page.get_by_label("Query").fill("SELECT nothing")
        press(page, "Run")
        expect(page.get_by_role("alert")).to_contain_text("nothing")
        page.get_by_label("Query").fill("SELECT key, value, version FROM kv")
        page.keyboard.press("Control+Enter")
        expect(page.locator("td")).to_have_text([f"{self.name}/own", HOSTILE, "1"])
        self.judge(page, "sql")
        for example in "Keys by prefix", "Recent changes", "Failed jobs", "All tables":
            page = self.open("/sql")
            page.get_by_role("link", name=example).click()
            press(page, "Run")
            expect(page.locator("h2, [role=alert]")).to_contain_text("row")


class Forge(Case):
    def setUp(self):
        super().setUp()
        self.repo, self.folder = f"{self.name}/app", self.cluster.folder()
        self.cli("repo", "create", self.repo)
        pipeline = json.dumps({"stages": [{"name": "test", "jobs": [{"name": "unit", "script": "true"}]}]})
        self.git(f"""git init -qb main; git remote add origin {address(0)}/git/{self.repo}.git; mkdir .aspen; echo '{pipeline}' > .aspen/ci.json
                     printf '# App\\n\\nSee [the code](main.rs).\\n' > README.md; echo 'fn main() {{}}' > main.rs; commit; git push -q origin main""")
        self.writer = self.cluster.login(f"repo-write:{self.repo}", "pipelines")

    def git(self, script):
        commit = "commit() { git add .; git -c user.name=Ada -c user.email=a@example.com commit -qm 'Greet the world'; }"
        return self.cluster.run("bash", "-ec", f"cd {self.folder}; {commit}; {script}")

    def test_review_approve_and_merge(self):
        self.git("git switch -qc topic; echo '// Hello' >> main.rs; commit; git push -q -o patch=Greet origin topic")
        page = self.open(f"/repos/{self.repo}/patches/1", self.writer)
        press(page, "Comment on line 2")
        page.get_by_label("Comment on this line").fill(HOSTILE)
        self.judge(page, "patch")
        press(page, "Add to the line")
        expect(page.locator(".thread .comment")).to_contain_text("alert(1)")
        head = self.git("echo '// Unseen' >> main.rs; commit; git push -q origin topic; git rev-parse HEAD").strip()
        press(page, "Approve")
        expect(page.get_by_role("alert")).to_contain_text("has changed")
        reader = self.open(page.url, self.cluster.login(f"repo-read:{self.repo}"))
        expect(reader.locator("main button:not(.copy)")).to_have_count(0)
        for verb in "approve", "merge", "close", "comment":
            fields = {"commit": head, "base": "main", "confirmed": "yes", "strategy": "merge", "text": "a"}
            self.assertEqual(self.post(reader, f"/repos/{self.repo}/patches/1/{verb}", **fields), 403)
        page.get_by_label("Your comment").fill("A draft")
        press(page, "Comment on line 2")
        page.get_by_role("link", name="Read it again").click()
        press(page, "Approve")
        expect(page.locator(".readiness")).to_contain_text(f"✓ {self.writer.name}")
        expect(page.get_by_label("Your comment")).to_have_value("A draft")
        press(page, "Comment")
        expect(page.get_by_label("Your comment")).to_have_value("")
        press(page, "Merge…")
        page.get_by_label("Strategy").select_option("fast-forward")
        self.judge(page, "merge")
        press(page, "Merge")
        expect(page.locator(".badge.merged")).to_be_visible()
        self.assertIn(head, self.git("git ls-remote origin main"))

    def test_the_shown_command_merges_only_into_the_shown_base(self):
        self.git("git push -q origin main:other; git switch -qc topic; touch new; commit; git push -q -o patch=P -o base=other origin topic")
        page = self.open(f"/repos/{self.repo}/patches/1", self.writer)
        press(page, "Merge…")
        expect(page.locator("h1")).to_contain_text("into other")
        command = page.locator("main").inner_text().splitlines()[-1]
        self.cli("repo", "patch", "set", "1", "--base", "main", "--repo", self.repo)
        self.assertIn("is main now", self.git(f"! {command} 2>&1"))

    def test_a_logout_clears_drafts(self):
        page = self.open(f"/repos/{self.repo}/issues", self.writer)
        page.get_by_label("Title").fill("Private")
        press(page, "Open issue")
        page.get_by_label("Your comment").fill("A draft")
        self.assertEqual(page.evaluate("sessionStorage.length"), 1)
        press(page, "Log out")
        expect(page.get_by_role("button", name="Log out")).to_have_count(0)
        self.assertEqual(page.evaluate("sessionStorage.length"), 0)

    def test_issues_without_javascript(self):
        page = self.open(f"/repos/{self.repo}/issues", self.writer, java_script_enabled=False)
        page.get_by_label("Title").fill(HOSTILE)
        press(page, "Open issue")
        page.get_by_label("Your comment").fill("*Seen*")
        press(page, "Comment")
        press(page, "Close")
        expect(page.locator("h1, .badge, em")).to_have_text([f"{HOSTILE} #1", "closed", "Seen"])

    def test_cancel_and_rerun(self):
        page = self.open("/repos", self.writer)
        self.judge(page, "repos")
        for name in "", "/issues", "/history", "/tree/main/main.rs", "/runs", "/runs/1":
            page.goto(f"/repos/{self.repo}{name}")
            self.judge(page, "repo" + name.replace("/", "-"))
        for name in "Cancel", "Stop the run", "Rerun", "Run again":
            press(page, name)
        expect(page).to_have_url(f"/repos/{self.repo}/runs/2")
