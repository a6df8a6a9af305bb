"""Large paths, greedy teams, lost archives, and the audit."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

from cluster import Cache, Case, nar, nix_hash, path_hash
from nodes import eventually


class Upkeep(Case):
    def test_a_closure_that_cannot_fit_pushes_nothing_out(self):
        cache, large = self.cache, bytes(5000)
        cache.add("small")
        cache.add("large", contents=large)
        cache.add("top", ["large"])
        cache.cli("cache set", "--max-size", 1000, "--min-age", "1s")
        eventually(lambda: cache.cli("cache gc")["paths"] and "large" not in cache.names())
        self.assertEqual(cache.names(), ["small"])
        self.assertEqual(cache.put_info("large", nar(large)), 413)

    def test_a_team_leaves_room_and_its_uploads_end_with_its_token(self):
        cache, other, done, begun = self.cache, Cache(self.it), threading.Event(), threading.Barrier(17)

        def block(data):
            return (len(data) << 3).to_bytes(3, "little") + data

        def endless():
            yield b"\x28\xb5\x2f\xfd\0\x58" + block(nar(b"")[:88] + (1 << 32).to_bytes(8, "little"))
            begun.wait(120)
            while not done.wait(0.5):
                yield block(bytes(50_000))

        with ThreadPoolExecutor(16) as pool:
            try:
                uploads = [pool.submit(cache.put, f"nar/{nix_hash(b'')}.nar.zst", endless()) for _ in range(16)]
                begun.wait(120)
                for name in "abc":
                    other.add(name)
                self.assertFalse(all(it.done() for it in uploads))
                self.it.cli("token", "revoke", cache.writer)
                eventually(lambda: all(it.done() for it in uploads))
            finally:
                done.set()

    def test_nix_repairs_a_lost_archive(self):
        contents, url, writer = os.urandom(20_000), self.cache.urls[1], self.writer()
        # Random bytes stay plain on the disks, so the test finds them there.
        (self.it.home / "lost").write_bytes(contents)
        path = writer.run("nix-store", "--add", "lost").strip()
        writer.run("nix", "copy", "--to", url, path)
        for number in range(3):
            self.it.kill(number)
        for segment in self.it.home.glob("n?/blobs/*.seg"):
            segment.write_bytes(segment.read_bytes().replace(contents[:60], bytes(60)))
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(self.it.start, range(3)))
        eventually(lambda: self.cache.get("nix-cache-info")[0] == 200)
        eventually(lambda: "does not exist" in self.reader().run("nix", "copy", "--from", url, path, code=1))
        writer.run("nix", "copy", "--refresh", "--to", url, path)
        self.reader().run("nix", "copy", "--from", url, path)

    def test_changes_leave_a_trace(self):
        cache, link = self.cache, self.it.home / "result"
        cache.put_archive(nar(b"a"))
        cache.put_info("a", nar(b"a"), token=self.it.token("ada", "admin"))
        self.assertEqual(cache.cli("path ls")["items"][0]["uploaded_by"], "ada")
        link.symlink_to(f"/nix/store/{path_hash('a')}-a")
        for words in [("path pin", f"{link}/"), ("path unpin", link), ("cache gc",), ("cache set", "--priority", 7)]:
            cache.cli(*words)
        for text in [" pin ", " unpin ", f"old paths from the Nix cache {cache.name}", "priority 7"]:
            self.assertIn(text, self.it.cli("admin", "audit"))
