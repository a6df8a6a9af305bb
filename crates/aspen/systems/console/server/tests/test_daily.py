"""Buckets, volumes, access keys, schedules, queues and consumers."""

import os
import socket
import ssl
import subprocess

from console import HOSTILE, Case, expect
from nodes import eventually
from test_data import downloaded, press

FILE = "\"'><img src=x onerror=alert(1)> +&%41.html"


def upload(page, name, content):
    page.get_by_label("File to upload").set_input_files({"name": name, "mimeType": "text/html", "buffer": content})
    press(page, "Upload")


def s3(variables, method, path):
    """The status and the body of a request, which is signed with a printed access key."""
    user = ":".join(line.split("=")[1] for line in variables.split())
    words = ["curl", "-sk", "--noproxy", "*", "-w%{http_code}", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", user, "-X", method]
    words += ["-Hx-amz-content-sha256:UNSIGNED-PAYLOAD", *(["-d", ""] if method == "PUT" else [])]
    answer = subprocess.run([*words, f"https://127.0.0.1:9001/{path}"], capture_output=True, check=True).stdout
    return int(answer[-3:]), answer[:-3]


class Daily(Case):
    def role(self, name):
        return self.cluster.login(f"role:{name}")

    def only_reads(self, page, action, **fields):
        """A viewer sees the page without its buttons, can follow each link, and cannot act."""
        viewer = self.open(page.url, self.role("viewer"))
        expect(viewer.locator("h1")).to_have_text(page.locator("h1").inner_text())
        expect(viewer.locator("main form[method=post]")).to_have_count(0)
        for link in viewer.locator("main a[href]").evaluate_all("all => all.map(it => it.href)"):
            self.assertEqual(viewer.request.get(link).status, 200, link)
        self.assertEqual(self.post(viewer, action, confirmed="yes", **fields), 403)

    def hang_up(self, page, path, meanwhile):
        """Sends half of an upload."""
        cookie = "; ".join(f"{it['name']}={it['value']}" for it in page.context.cookies())
        head = [f"POST {path} HTTP/1.1", "Host: 127.0.0.1:7081", "Origin: https://127.0.0.1:7081", f"Cookie: {cookie}"]
        with ssl._create_unverified_context().wrap_socket(socket.create_connection(("127.0.0.1", 7081))) as line:
            line.sendall("\r\n".join([*head, "Content-Length: 8", "", "half"]).encode())
            meanwhile()

    def browse(self, page, kind, name, read):
        """Works in an empty bucket or volume. `read` gets the file "large" in another way."""
        content, top = os.urandom((9 << 20) + 1), page.url
        self.hang_up(page, f"/{kind}s/upload?name={name}&new=cut", lambda: upload(page, "large", b""))
        upload(page, "large", b"new")
        expect(page.get_by_role("alert")).to_contain_text("exists")
        page.get_by_label("Replace").check()
        upload(page, "large", content)
        self.assertTrue(read() == content)
        download = f"/{kind}s/download?name={name}&path=large"
        self.assertTrue(page.request.get(download).body() == content)
        self.assertEqual(self.open("/files", self.cluster.login(f"{kind}-admin:other")).request.get(download).status, 403)
        page.get_by_label("New folder").fill(FILE)
        press(page, "Create")
        upload(page, FILE, HOSTILE.encode())
        with page.expect_download() as saved:
            press(page, FILE)
        self.assertEqual(saved.value.path().read_text(), HOSTILE)
        self.judge(page, kind)
        self.only_reads(page, f"/{kind}s/delete", name=name, path="large")
        press(page, "Delete", "Delete", "Delete this folder", "Delete")
        expect(page.locator("tbody a")).to_have_text(["large"])
        page.get_by_label("File to upload").set_input_files([{"name": it, "mimeType": "text/plain", "buffer": it.encode()} for it in "ab"])
        press(page, "Upload")
        expect(page.locator("tbody a")).to_have_text(["a", "b", "large"])
        for it in "ab":
            self.assertEqual(page.request.get(f"/{kind}s/download?name={name}&path={it}").text(), it)
            self.assertEqual(self.post(page, f"/{kind}s/delete", name=name, path=it, confirmed="yes"), 303)
        for number in range(51):
            self.assertEqual(self.post(page, f"/{kind}s/folder", name=name, new=f"{number:02}"), 303)
        page.goto(top)
        press(page, "Next →")
        expect(page.locator("tbody a")).to_have_text(["50/", "large"])

    def test_a_bucket(self):
        page, name = self.open("/files", self.role("developer")), f"bucket-{self.name}"
        press(page, "Access keys")
        page.get_by_label("Name").fill(HOSTILE)
        press(page, "Create a key")
        key = page.locator("pre").inner_text()
        press(page, "Done")
        self.judge(page, "access-keys")
        press(page, "S3 buckets")
        page.get_by_label("New bucket").fill(name)
        press(page, "Create")
        self.browse(page, "bucket", name, lambda: s3(key, "GET", f"{name}/large")[1])
        press(page, "S3 buckets")
        self.judge(page, "buckets")
        self.only_reads(page, "/buckets/create", name="another")
        press(page, "Access keys", "Revoke", "Revoke")
        eventually(lambda: s3(key, "GET", name)[0] == 403)

    def test_a_volume(self):
        self.cli("volume", "create", self.name)
        page, copy = self.open("/volumes", self.role("developer")), self.cluster.folder() / "copy"
        self.judge(page, "volumes")
        press(page, self.name)
        self.browse(page, "volume", self.name, lambda: self.cli("volume", "get", self.name, "large", copy) and copy.read_bytes())
        self.cli("volume", "put", self.name, "a/b/c", copy)
        self.assertTrue(page.request.get(f"/volumes/download?name={self.name}&path=a/b/c").body() == copy.read_bytes())

    def test_an_access_key_never_exceeds_its_owner(self):
        login, bucket = self.role("developer"), f"bucket-{self.name}"
        own, other = (["--ticket", it, "s3", "key"] for it in (login, self.cluster.login(f"bucket-write:{bucket}")))
        key, narrow = self.cli(*own, "create"), self.cli(*other, "create")
        eventually(lambda: s3(key, "PUT", bucket)[0] == 200)
        self.assertEqual([s3(narrow, *it)[0] for it in [("DELETE", bucket), ("PUT", f"{bucket}/a"), ("GET", "")]], [403, 200, 403])
        [listed] = self.cluster.json(*own, "ls")["items"]
        self.cli(*other, "revoke", listed["access_key_id"], code=5)
        self.cli(*other, "create", f"--capability=read:{bucket}", code=5)
        self.cli("user", "set", login.name, "--role", "viewer")
        eventually(lambda: s3(key, "PUT", f"{bucket}/b")[0] == 403)
        self.assertEqual(s3(key, "GET", f"{bucket}/a")[0], 200)
        self.cli("user", "rm", login.name, "--revoke-all", "--yes")
        eventually(lambda: s3(key, "GET", f"{bucket}/a")[0] == 403)

    def test_a_developer_lists_only_own_uploads(self):
        for name in "first", "second":
            page = self.open("/files", self.role("developer"))
            upload(page, name, os.urandom(9))
            press(page, "Files")
            expect(page.locator("tbody a")).to_have_text([name])
        self.judge(page, "uploads")

    def test_a_schedule_and_the_log_of_its_job(self):
        script = r"printf '\033[31m<img src=x>\033[0m\n10%%\r100%%\n' >&2"
        self.cluster.spawn("aspen", "job", "worker", "start", "--type", self.name, "--", "sh", "-c", script, stderr=subprocess.DEVNULL)
        self.cli("job", "schedule", "create", self.name, "--every", "10h", "--type", self.name)
        page = self.open("/schedules", self.cluster.login(f"job:{self.name}"))
        self.judge(page, "schedules")
        for button in "Pause", "Resume":
            press(page, button)
            self.assertEqual("paused" in self.cli("job", "schedule", "ls"), button == "Pause")
        press(page, "Run now")
        expect(page.locator("pre .k")).to_have_text("<img src=x>")
        expect(page.locator("pre .k")).to_have_css("color", "rgb(180, 37, 37)")
        expect(page.locator("main")).not_to_contain_text("10%")
        self.assertIn(b"10%\r100%", downloaded(page))
        self.judge(page, "job-colours")
        job = page.locator("h1").inner_text()
        self.only_reads(page, "/jobs/remove", id=job)
        press(page, f"schedule={self.name}")
        expect(page.get_by_role("link", name=job)).to_be_visible()
        self.only_reads(page, "/jobs/pause", type=self.name, paused="true")
        page.goto(f"/schedules/schedule?name={self.name}")
        self.judge(page, "schedule")
        self.only_reads(page, "/schedules/run", name=self.name)

    def test_dead_letters_of_a_queue(self):
        name = self.name + FILE
        for _ in range(3):
            self.cli("queue", "enqueue", name, HOSTILE)
            [item] = self.cluster.json("queue", "dequeue", name)["items"]
            self.cli("queue", "nack", name, item["receipt"], "--reject", "--error", FILE)
        page = self.open("/queues", self.role("developer"))
        self.judge(page, "queues")
        press(page, name, "Dead letters (3)")
        self.judge(page, "queue")
        self.only_reads(page, "/queues/retry", name=name)
        for button, ready in ("Retry", 1), ("Retry all", 3):
            press(page, button)
            self.assertEqual(self.cluster.json("queue", "show", name)["ready"], ready)

    def test_the_lag_of_consumers(self):
        self.cli("log", "append", self.name, "first")
        self.cli("log", "consume", self.name, "billing", "--count", "1")
        self.cli("log", "append", self.name, HOSTILE)
        page = self.open(f"/logs/log?name={self.name}", self.role("developer"))
        press(page, "Consumers")
        self.judge(page, "consumers")
        press(page, "billing")
        expect(page.locator(".facts")).to_contain_text("1 event:")
        self.judge(page, "consumer-group")
        self.only_reads(page, "/logs/retry", name=self.name, group="billing")
        self.assertEqual(self.post(page, "/logs/retry", name=self.name, group="billing"), 303)
