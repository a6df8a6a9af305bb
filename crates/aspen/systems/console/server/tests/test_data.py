"""Keys, secrets, files, logs and daemons."""

import json
import os
import re
import shlex
from urllib.parse import quote

from console import HOSTILE, Case, browser, expect
from nodes import Nodes, eventually


def press(page, *names):
    """Clicks links and buttons, and waits for the answer to each."""
    for name in names:
        main = page.locator("main")
        main.get_by_role("button", name=name, exact=True).or_(main.get_by_role("link", name=name, exact=True)).first.click()
        expect(page.locator("[aria-busy]")).to_have_count(0)
        page.wait_for_load_state()


def downloaded(page):
    answer = page.request.get(page.get_by_role("link", name="Download").get_attribute("href"))
    assert answer.headers.get("content-disposition", "").startswith("attachment"), answer.text()
    return answer.body()


class Data(Case):
    def run_command(self, page):
        """Runs the first command that a page shows."""
        return self.cli(*shlex.split(page.locator(".terminal pre").inner_text().splitlines()[0])[1:])

    def file(self, content):
        path = self.cluster.folder() / self.name
        path.write_bytes(content)
        return path


class Keys(Data):
    def test_create_edit_restore_and_delete(self):
        key, page = f"{self.name}/{HOSTILE}", self.open("/keys")
        press(page, "New key")
        page.locator("[name=key]").fill(key)
        page.locator("textarea").fill(HOSTILE)
        press(page, "Save", "Edit")
        self.judge(page, "key-edit")
        self.cli("kv", "set", key, "theirs")
        page.locator("textarea").fill("mine")
        press(page, "Save")
        expect(page.get_by_role("alert")).to_contain_text("has changed")
        expect(page.locator("textarea")).to_have_value("mine")
        press(page, "Cancel", "Version 1", "Restore", "Save")
        expect(page.locator("tbody code")).to_have_text([HOSTILE, "theirs", HOSTILE])
        self.assertEqual(self.run_command(page).strip(), HOSTILE)
        self.judge(page, "key")
        press(page, "Delete")
        self.cli("kv", "set", key, "unseen")
        press(page, "Delete")
        expect(page.get_by_role("alert")).to_contain_text("has changed")
        page.reload()
        press(page, "Delete", "Delete")
        self.cli("kv", "get", key, code=3)

    def test_search_json_diff_and_undelete(self):
        key, old = f"{self.name}/prod/checkout", '{"z":[1e3,{}],"a":"\\",{","replicas":3}'
        page = self.open("/keys/new", permissions=["clipboard-read", "clipboard-write"])
        page.locator("[name=key]").fill(key + " ")
        page.locator("textarea").fill(old)
        press(page, "Save")
        expect(page.get_by_role("alert")).to_contain_text("with a space")
        page.locator("[name=key]").fill(key)
        press(page, "Save", "Copy")
        self.assertEqual(page.locator(".value").inner_text(), json.dumps(json.loads(old), indent=2).replace("1000.0", "1e3"))
        eventually(lambda: page.evaluate("navigator.clipboard.readText()") == old)
        self.cli("kv", "set", key, old.replace(":3", ":4"))
        page.reload()
        expect(page.locator(".removed, .added")).to_have_text(['- "replicas": 3', '+ "replicas": 4'])
        self.judge(page, "key-json")
        press(page, "Edit")
        page.locator("textarea").fill("{,}")
        press(page, "Save")
        expect(page.get_by_role("alert")).to_contain_text("invalid JSON")
        self.judge(page, "key-warning")
        page.get_by_label("Save it anyway").check()
        press(page, "Save", "Delete", "Delete")
        page.goto(f"/keys?q={key}")
        press(page, "Look for its history")
        self.judge(page, "key-deleted")
        press(page, "Restore", "Save")
        self.assertEqual(self.cli("kv", "get", key).strip(), "{,}")
        page.goto(f"/keys?prefix={self.name}/&q=CHECK")
        expect(page.locator("tbody a")).to_have_text(["prod/checkout"])
        self.judge(page, "keys-search")
        self.assertEqual(page.goto(f"/keys/key?key={key}/never").status, 404)

    def test_an_untouched_form_keeps_bytes_and_lifetime(self):
        page, lease = self.open("/keys"), self.cluster.json("kv", "lease", "grant", "1h")["lease_id"]
        for value, life in (b"\n\ta\nb \n", ["--ttl", "1h"]), (b"a\r\nb\r", ["--lease", lease]), (bytes(range(256)), []):
            self.cli("kv", "set", self.name, "--file", self.file(value), *life)
            before = self.cluster.json("kv", "get", self.name)
            page.goto(f"/keys/edit?key={self.name}")
            press(page, "Save")
            after = self.cluster.json("kv", "get", self.name)
            self.assertEqual((downloaded(page), after["version"]), (value, before["version"] + 1))
            expect(page.locator("dl")).to_contain_text(re.compile({"--ttl": r"in \d+ min", "--lease": f"lease {lease}"}[life[0]] if life else "never"))
        large = os.urandom(2 << 20)
        self.cli("kv", "set", self.name, "--file", self.file(large))
        page.reload()
        self.assertTrue(downloaded(page) == large)

    def test_a_reader_browses_own_folders_without_javascript(self):
        own = f"{self.name}/own/"
        names = [f"{number:02}" + "/" * (number % 3 > 0) for number in range(60)]
        keys = [own + name + end for name in names for end in (["a", "b", "c/d"] if "/" in name else [""])]
        self.cli("kv", "batch-write", f"{self.name}/foreign=x", *(f"{key}=on" for key in keys))
        self.judge(self.open(f"/keys?prefix={own}0"), "keys")
        page = self.open("/keys", self.cluster.login(f"read:{own}"), java_script_enabled=False)
        for shown, link in ([f"{self.name}/"], f"{self.name}/"), (["own/"], "own/"), (names[:50], "Next →"), (names[50:], "51"):
            expect(page.locator("tbody a")).to_have_text(shown)
            self.run_command(page)
            press(page, link)
        expect(page.locator(".heading :is(a, button)")).to_have_text(["Download"])
        self.assertEqual(self.post(page, "/keys/save", key=f"{own}new", revision="0"), 403)
        for path in f"/key?key={self.name}/foreign", f"/download?key={self.name}/foreign", "?prefix=_sys:":
            self.assertEqual(page.goto(f"/keys{path}").status, 403)


class Dev(Nodes):
    program = "aspen"

    def form(self):
        self.link = self.launch(0, ["aspen", "dev"], r"http://\S+login\S+")


class Secrets(Data):
    def test_a_session_without_a_token_asks_for_one(self):
        with Dev(1) as dev, browser().new_context(base_url=dev.link) as context:
            dev.cli("secret", "put", "db", "password=hunter2")
            context.set_default_timeout(120_000)
            page = context.new_page()
            page.goto(dev.link)
            for path in "/keys", "/files", "/logs", "/daemons", "/secrets":
                self.assertEqual(page.goto(path).status, 200, path)
            self.assertEqual(self.post(page, "/secrets/unlock", token="wrong"), 403)
            page.get_by_label("Token").fill(next(dev.home.rglob("*root-token*")).read_text().strip())
            press(page, "Open the secrets", "db", "Reveal")
            expect(page.locator("dd")).to_have_text("hunter2")

    def test_write_reveal_delete_and_erase(self):
        path, page = f"{self.name}/db", self.open("/secrets")
        press(page, "New secret")
        page.get_by_label("Path").fill(path)
        page.locator("[name=field]").first.fill(HOSTILE)
        page.locator("textarea").first.fill("hunter2")
        press(page, "Save")
        self.assertNotIn("hunter2", page.content())
        press(page, "Reveal")
        expect(page.locator("dd")).to_have_text("hunter2")
        self.assertIn("hunter2", self.run_command(page))
        self.judge(page, "secret-revealed")
        fields = {"port": 5432, "text": "5432", "pem": "\na\n", "dos": "a\r\n", "html": HOSTILE}
        press(page, "Hide", "Edit")
        self.cli("secret", "put", path, "-", input=json.dumps(fields))
        press(page, "Save")
        expect(page.get_by_role("alert")).to_contain_text("did not show")
        page.reload()
        press(page, "Edit")
        self.judge(page, "secret-edit")
        press(page, "Save", "Delete", "Delete")
        self.cli("secret", "get", path, code=3)
        self.judge(page, "secret")
        press(page, "Restore")
        self.assertIn(fields, self.cluster.json("secret", "get", path, "--version", 3).values())
        press(page, self.name)
        self.judge(page, "secrets")
        press(page, "db", "Erase", "Erase")
        self.cli("secret", "metadata", path, code=3)

    def test_policies_decide(self):
        for name in "own", "foreign":
            self.cli("secret", "put", f"{self.name}/{name}", "password=hunter2")
        token = self.cli("token", "create", self.name, "--capability=admin").strip()
        policy = f'path "secret/data/{self.name}/own" {{ capabilities = ["read"] }}'
        self.assertTrue(self.outsider().request.put(f"/v1/sys/policy/{self.name}", data={"policy": policy}, headers={"X-Vault-Token": token}).ok)
        page = self.open(f"/secrets?path={self.name}/own", self.cluster.login(f"policy:{self.name}"))
        expect(page.locator("main button:not(.copy)")).to_have_text(["Reveal"])
        press(page, "Reveal")
        expect(page.locator("dd")).to_have_text("hunter2")
        self.assertEqual(self.post(page, "/secrets/reveal", path=f"{self.name}/foreign"), 403)
        self.assertEqual(self.post(page, "/secrets/delete", path=f"{self.name}/own", version="1", confirmed="yes"), 403)
        self.assertEqual(page.request.get(f"/secrets/reveal?path={self.name}/own").status, 405)


class Files(Data):
    def test_upload_download_and_remove(self):
        name, content = f"{self.name}<img src=x onerror=alert(1)>.html", os.urandom(5 << 20)
        writer = self.cluster.login(f"write:{self.name}/", f"read:{self.name}/")
        page = self.open("/files", writer)
        page.get_by_label("File to upload").set_input_files({"name": name, "mimeType": "text/html", "buffer": content})
        press(page, "Upload")
        self.assertTrue(downloaded(page) == content)
        blob = page.locator("dd code").inner_text()
        self.assertIn(writer.name, self.cluster.json("blob", "show", blob)["team"])
        self.assertEqual(self.post(page, "/files/upload?name=kv", a="b"), 400)
        self.assertEqual(self.post(page, "/files/remove", hash=blob, name=name, confirmed="yes"), 403)
        reader = self.open("/files", self.cluster.login("read:other/"))
        expect(reader.locator("tbody, [type=file]")).to_have_count(0)
        self.assertEqual(self.post(reader, "/files/upload?name=a", a="b"), 403)
        page = self.open(f"/files?q={quote(name)}")
        self.judge(page, "files")
        press(page, name, "Remove")
        self.judge(page, "file-remove")
        press(page, "Remove")
        self.cli("blob", "show", blob, code=3)

    def test_pages_have_each_file_once(self):
        page, names = self.open("/files"), [f"{self.name}-{number:02}" for number in range(52)]
        for name in names:
            self.assertEqual(self.post(page, f"/files/upload?name={name}", content=name), 303)
        for query in "", f"?q={self.name}-":
            page.goto(f"/files{query}")
            found = page.locator("tbody a").all_inner_texts()
            press(page, "Next →")
            self.assertEqual(sorted(it for it in found + page.locator("tbody a").all_inner_texts() if it in names), names)


class Logs(Data):
    def test_append_and_follow(self):
        page = self.open("/logs")
        press(page, "New log")
        page.get_by_label("Name").fill(self.name)
        page.locator("textarea").fill(HOSTILE)
        press(page, "Append")
        page.get_by_label("A new event").fill("typed")
        self.cli("log", "append", self.name, "from outside")
        expect(page.locator("tbody code")).to_have_text(["from outside", HOSTILE])
        press(page, "Append")
        expect(page.locator("tbody code").first).to_have_text("typed")
        self.judge(page, "log")
        with self.cluster.without(0):
            self.cluster.await_writes()
            self.cli("--timeout", "60s", "log", "append", self.name, *range(100))
            expect(page.locator("tbody code")).to_have_text([str(it) for it in range(99, 49, -1)])
        press(page, "Older")
        expect(page.locator("tbody code")).to_have_text([str(it) for it in range(49, -1, -1)])
        press(page, "Logs")
        self.judge(page, "logs")

    def test_a_reader_reaches_no_foreign_log_by_any_spelling(self):
        own, foreign = f"{self.name}/own", f"{self.name}/foreign"
        for log in own, foreign:
            self.cli("log", "append", log, "x")
        other_id = self.cluster.json("log", "show", foreign)["id"]
        page = self.open("/logs", self.cluster.login(*(f"log-read:{it}" for it in (own, other_id[:8], "sy", "daemo"))))
        expect(page.locator("tbody a")).to_have_text([own])
        press(page, own)
        expect(page.locator("main button:not(.copy)")).to_have_count(0)
        self.assertEqual(self.post(page, "/logs/append", name=own, event="x"), 403)
        for name in foreign, other_id, other_id.upper(), "syS/admin", "daemoN/x":
            self.assertEqual(page.goto(f"/logs/log?name={name}").status, 403, name)
        self.assertEqual(self.post(self.open("/logs"), "/logs/append", name="Sys/admin", event="x"), 403)


class Daemons(Data):
    def test_move_stop_and_start(self):
        name, clicks = self.name, f"{self.name}/clicks"
        self.cli("log", "append", clicks, "a")
        self.cli("daemon", "run", "native:counter", "--name", name, "--input", clicks, "--output", f"{name}/totals")
        other = self.open("/daemons", self.cluster.login("daemon:other", "log-full:"))
        expect(other.locator("tbody")).to_have_count(0)
        for order in "stop", "start", "move":
            self.assertEqual(self.post(other, f"/daemons/{order}", name=name, to="1", confirmed="yes"), 403)
        owner = self.cluster.login(f"daemon:{name}", f"log-read:{name}/")
        page = self.open("/daemons", owner)
        self.judge(page, "daemons")
        press(page, name, "Move")
        self.judge(page, "daemon-nodes")
        press(page, "Move here")
        self.judge(page, "daemon-move")
        target = page.locator("h1").inner_text().split()[-1].rstrip("?")
        press(page, "Move")
        expect(page.locator("#host")).to_have_text(target)
        self.cli("log", "append", clicks, "b")
        expect(page.locator("tbody code")).to_have_text(["2", "1"])
        self.judge(page, "daemon")
        press(page, "Recent messages")
        expect(page.locator("tbody")).to_contain_text("moved from")
        press(page, "Stop", "Stop")
        expect(page.locator("dd .badge")).to_have_text("stopped")
        press(page, "Start")
        expect(page.locator("dd .badge")).to_have_text("running")
        eventually(lambda: f"move the daemon {name} to {target}" in self.cli("admin", "audit", "--who", owner.name))
