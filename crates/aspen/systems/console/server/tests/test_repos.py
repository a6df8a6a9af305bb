"""A developer's own repository, from its creation to its first patch."""

import json

from console import HOSTILE, Case, address, expect
from test_work import press

README = """<p align="center"><img src="logo.svg" alt='The "logo"' width=96 onload=alert(1)><img src="https://example.com/a.png"></p>

## The shop

- [x] Sell
- [ ] Deliver

<details ontoggle=alert(1)>
<summary>More</summary>

A *folded* text that never ends.
"""
LOGO = '<svg xmlns="http://www.w3.org/2000/svg" width="8" height="8"><circle cx="4" cy="4" r="4" fill="teal"/></svg>'
PIPELINE = {"stages": [{"name": "test", "jobs": [{"name": "unit", "script": "true", "pool": "absent"}]}]}
BRANCH = "topic/<b>'&x"


class Repos(Case):
    def person(self, role):
        login = self.cluster.home / f"{self.name}-{role}"
        login.touch(0o600)
        login.write_text(self.cli("user", "create", login.name, "--role", role, "--login"))
        return login

    def push(self, repo):
        folder = self.cluster.folder()
        script = f"""cd {folder}; git init -qb main; git remote add origin {address(0)}/git/{repo}.git; mkdir .aspen
            commit() {{ git add .; git -c user.name=Ada -c user.email=a@example.com commit -qm "$1"; git push -q origin HEAD; }}
            echo "$1" > README.md; echo "$2" > logo.svg; echo "$3" > .aspen/ci.json; seq 3 > prices; commit Begin
            git switch -qc "$4"; seq 2 4 > prices; commit 'Raise the prices'"""
        self.cluster.run("bash", "-ec", script, "-", README, LOGO, json.dumps(PIPELINE), BRANCH)

    def test_create_protect_and_propose(self):
        repo = f"{self.name}/shop"
        home = f"/repos/{repo}"
        page = self.open("/repos", self.person("developer"))
        page.get_by_role("link", name="New repository").click()
        page.get_by_label("Name").fill(repo)
        page.get_by_label("Description").fill(HOSTILE)
        page.get_by_label("Protect it").check()
        self.judge(page, "repo-new")
        press(page, "Create repository")
        expect(page.locator("h1")).to_have_text("This repository is empty")
        self.push(repo)
        self.check_readme(page, home)
        self.check_settings(page, repo)
        self.check_patch(page, repo)

        # Only an administrator may rerun the first commit of the protected branch.
        self.cli("ci", "cancel", f"{repo}/1")
        page.goto(f"{home}/runs/1")
        expect(page.get_by_role("button", name="Rerun")).to_be_visible()
        self.cli("repo", "patch", "merge", "1", "--repo", repo)
        page.reload()
        expect(page.get_by_role("button", name="Rerun")).to_have_count(0)

        viewer = self.open("/repos", self.person("viewer"))
        expect(viewer.get_by_role("link", name="New repository")).to_have_count(0)
        for path in "branches", "tags", "patches", "patches/1", "commit/main", "runs/1/log/unit":
            viewer.goto(f"{home}/{path}")
            expect(viewer.locator(".forge :is(form, [href*='/new'], [href$=settings])")).to_have_count(0)
            self.judge(viewer, "repo-viewer-" + path.replace("/", "-"))
        self.assertEqual(self.post(viewer, "/repos", name=repo + "2", branch="main"), 403)
        self.assertEqual(self.post(viewer, f"{home}/settings/protect", branch="a"), 403)
        self.assertEqual(self.post(viewer, f"{home}/patches/new", branch=BRANCH, title="a"), 403)

    def check_readme(self, page, home):
        page.goto(home)
        expect(page.get_by_alt_text('The "logo"')).to_have_js_property("naturalWidth", 8)
        expect(page.locator(".prose em")).to_be_hidden()
        expect(page.locator(".terminal")).to_be_visible()
        page.locator(".prose summary").click()
        expect(page.locator(".prose em")).to_be_visible()
        self.judge(page, "repo-readme")

    def check_settings(self, page, repo):
        def shown():
            return json.loads(self.cli("--json", "repo", "show", repo))

        page.locator(".forge").get_by_role("link", name="Settings").click()
        page.get_by_label("Branch to protect").fill(BRANCH)
        press(page, "Protect")
        expect(page.locator(".rows b")).to_have_text(["main", BRANCH])
        self.assertEqual((shown()["protected"], shown()["description"]), (["main", BRANCH], HOSTILE))
        self.judge(page, "repo-settings")
        press(page.locator(".rows li").last, "Unprotect…")
        press(page, "Unprotect")
        expect(page.locator(".rows b")).to_have_text(["main"])
        page.reload()
        page.get_by_label("Description").fill("The shop")
        press(page, "Save")
        expect(page.locator(".alert.good")).to_be_visible()
        self.assertEqual((shown()["protected"], shown()["description"]), (["main"], "The shop"))

    def check_patch(self, page, repo):
        page.get_by_role("link", name="Patches").click()
        self.judge(page, "repo-patches")
        page.get_by_role("link", name="New patch").click()
        expect(page.locator(".added")).to_contain_text("4")
        page.get_by_label("Description").fill("See #1, but not `#2` or a#3.")
        self.judge(page, "repo-compare")
        press(page, "Open patch")
        page.locator(".prose a").click()
        expect(page.locator("h1")).to_have_text("Raise the prices #1")
        self.assertIn(BRANCH, self.cli("repo", "patch", "show", "1", "--repo", repo))
