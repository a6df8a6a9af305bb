"""A site with Django keeps its media in a bucket, and Chromium uses them. Set AWS_ENDPOINT_URL and an access key."""

import http.server
import json
import os
import subprocess
import tempfile
import threading
import unittest

import django
import requests
from django.conf import settings
from django.core.files.base import ContentFile
from django.core.files.storage import storages

from applications import URL, Case, s3

settings.configure()
django.setup()


def browse(url):
    """The page after its scripts have run."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        flags = "--headless --disable-gpu --disable-background-networking --disable-component-update --no-first-run --no-proxy-server"
        flags += " --no-sandbox" * (os.geteuid() == 0)
        command = ["chromium", *flags.split(), f"--user-data-dir={profile}", "--virtual-time-budget=60000", "--dump-dom", url]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=300).stdout


class Web(Case):
    def test_django_serves_public_and_private_media(self):
        for options, status in [({"default_acl": "public-read", "querystring_auth": False}, 200), ({}, 403)]:
            options |= {"bucket_name": self.name, "file_overwrite": False}
            media = storages.create_storage({"BACKEND": "storages.backends.s3.S3Storage", "OPTIONS": options})
            name = media.save("photos/my cat.png", ContentFile(b"picture"))
            shown = requests.get(media.url(name))
            self.assertEqual((shown.content, shown.headers["Content-Type"]), (b"picture", "image/png"))
            self.assertEqual(self.statuses(f"/{name}"), [status])
            self.assertEqual(media.listdir(""), (["photos"], []))
            media.delete(name)
            self.assertFalse(media.exists(name))

    def test_a_page_of_another_site_uploads_by_a_form(self):
        page = """<body><script>
            const form = %s, data = new FormData();
            for (const [name, value] of Object.entries(form.fields)) data.append(name, value);
            data.append("file", new File(["x".repeat(1000000)], "ü 1.txt"));
            fetch(form.url, {method: "POST", body: data}).then(sent => document.body.innerText = "status=" + sent.status);
        </script>""" % json.dumps(s3.generate_presigned_post(self.name, "up/${filename}"))

        class Site(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.send_header("Content-Type", "text/html; charset=utf-8")
                self.end_headers()
                self.wfile.write(page.encode())

        site = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site)
        threading.Thread(target=site.serve_forever, daemon=True).start()
        origin = f"http://127.0.0.1:{site.server_port}"
        s3.put_bucket_cors(**self.bucket, CORSConfiguration={"CORSRules": [{"AllowedOrigins": [origin], "AllowedMethods": ["POST"]}]})
        self.assertIn("status=204", browse(origin))
        self.assertEqual(len(self.read("up/ü 1.txt")), 1_000_000)

    def test_a_public_page_has_an_origin_only_under_the_name_of_its_bucket(self):
        page = "<body><script>document.body.innerText = 'origin=' + origin</script>"
        self.put("index.html", page, ContentType="text/html", ACL="public-read")
        self.assertIn("origin=null", browse(f"{URL}/{self.name}/index.html"))
        own = URL.replace("127.0.0.1", f"{self.name}.localhost")
        self.assertIn(f"origin={own}", browse(f"{own}/index.html"))


if __name__ == "__main__":
    unittest.main()
