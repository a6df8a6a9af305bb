"""Clients that lie, neighbours, and collections."""

import lzma
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import Cache, Case, nar, nix_hash, path_hash
from nodes import eventually


def zstd(data, *options):
    return subprocess.run(["zstd", *options], input=data, capture_output=True, check=True).stdout


class Drills(Case):
    def test_false_claims_are_not_signed(self):
        cache, archive, other = self.cache, nar(b"a"), nix_hash(b"other")
        self.assertEqual(cache.put(f"nar/{other}.nar", archive), 400)
        self.assertEqual(cache.put_info("a", archive), 409)
        self.assertEqual(cache.put_archive(archive), 200)
        lies = {"NarHash": f"sha256:{other}", "NarSize": 1, "StorePath": f"/nix/store/{other[20:]}-a"}
        for field, value in (lies | {"CA": f"fixed:r:sha256:{nix_hash(archive)}"}).items():
            self.assertEqual(cache.put_info("a", archive, **{field: value}), 400, field)
        self.assertEqual(cache.put_info("a", archive, ["absent"]), 409)
        self.assertEqual(cache.names(), [])
        self.assertEqual(cache.put_info("a", archive), 200)
        self.assertEqual(cache.put_info("b", archive, References=f"{path_hash('a')}-renamed"), 409)

    def test_malformed_archives_and_bombs(self):
        cache, archive, bomb = self.cache, nar(b"a"), nar(bytes(64 << 20))
        cache.cli("cache set", "--max-path-size", "1MB")
        for ending, pack in [("", bytes), (".xz", lzma.compress), (".zst", zstd)]:
            for data in [b"", b"junk", pack(b"junk"), pack(archive)[:-9], pack(archive + b"more"), pack(archive) + b"more"]:
                self.assertEqual(cache.put_archive(data, ending), 400, (ending, data))
            self.assertEqual(cache.put_archive(pack(archive[:50]) + pack(archive[50:]), ending), 200)
        self.assertEqual(cache.put_archive(lzma.compress(bomb, preset=0), ".xz"), 413)
        self.assertEqual(cache.put_archive(zstd(bomb), ".zst"), 413)
        # The level sets the memory that the node needs.
        self.assertEqual([cache.put_archive(lzma.compress(archive, preset=level), ".xz") for level in [7, 8]], [200, 400])
        self.assertEqual([cache.put_archive(zstd(archive, level), ".zst") for level in ["-19", "--long=27"]], [200, 400])

    def test_a_second_upload_changes_nothing(self):
        cache, url = self.cache, self.cache.add("a")
        self.assertEqual(cache.add("a"), url)
        cache.add("b")
        self.assertEqual(cache.put_info("a", nar(b"b")), 409)
        self.assertEqual(cache.put_info("a", nar(b"a"), ["b"]), 409)
        self.assertEqual(cache.get(url), (200, nar(b"a")))
        cache.cli("path rm", path_hash("a"))
        cache.add("a", contents=b"b")
        self.assertEqual(cache.get(url)[0], 404)

    def test_ranges_and_equal_pieces(self):
        def stored():
            return sum(file.stat().st_size for file in (self.it.home / "n1/blobs").rglob("*") if file.is_file())

        contents, empty = os.urandom(24 << 20), stored()
        url, archive = self.cache.add("a", contents=contents), nar(contents)
        self.assertGreater(stored() - empty, len(contents))
        self.cache.add("b", contents=b"shifted" + contents)
        self.assertLess(stored() - empty, 1.5 * len(contents))
        self.assertTrue(self.cache.get(url, at=0) == (200, archive))
        for asked, part in [("9-5000000", archive[9:5000001]), ("25000000-", archive[25000000:]), ("-7", archive[-7:])]:
            self.assertTrue(self.cache.get(url, Range=f"bytes={asked}") == (206, part), asked)
        self.assertEqual(self.cache.get(url, Range=f"bytes={len(archive)}-")[0], 416)
        self.assertEqual(self.cache.get("short.narinfo")[0], 400)

    def test_rights(self):
        cache, other, url, archive = self.cache, Cache(self.it), self.cache.add("a"), nar(b"a")
        tokens = [None, "junk", other.writer, cache.reader]
        self.assertEqual([cache.get(url, token)[0] for token in tokens], [401, 401, 403, 200])
        self.assertEqual(self.it.http(0, "GET", "/nix/absent/nix-cache-info", None)[0], 401)
        # A neighbour knows all hashes.
        self.assertEqual(other.get(url)[0], 404)
        self.assertEqual(other.put_info("a", archive), 409)
        for table in ["nix_caches", "nix_paths", "nix_uses"]:
            sees = [cache.name in self.it.cli("sql", "table", "rows", table, ASPEN_TOKEN=it.reader) for it in [cache, other]]
            self.assertEqual(sees, [True, False], table)
        self.assertNotIn(cache.name, self.it.cli("nix", "cache", "ls", ASPEN_TOKEN=other.reader))
        self.it.cli("blob", "ls", code=5, ASPEN_TOKEN=other.writer)
        cache.cli("cache set", "--public")
        self.assertEqual([cache.get(url, token)[0] for token in tokens], [200] * 4)
        self.assertEqual([cache.put_archive(archive, token=token) for token in tokens], [401, 401, 403, 403])
        self.assertEqual([cache.put_info("b", archive, token=token) for token in tokens], [401, 401, 403, 403])
        self.it.cli("token", "revoke", cache.writer)
        self.assertEqual(cache.put_info("b", archive), 401)

    def test_no_token_reaches_the_signing_key(self):
        root, name = self.it.token("root", "admin", "policy:root"), "nix-" + self.cache.key.split(":")[0]
        self.assertEqual(self.it.http(0, "POST", "/v1/transit/keys/own", root, '{"type": "ed25519"}')[0], 200)
        self.assertEqual(self.it.http(0, "POST", "/v1/sys/mounts/systems", root, '{"type": "transit"}')[0], 204)
        for path, status in [("transit/sign/own", 200), (f"transit/sign/{name}", 400), (f"systems/sign/{name}", 400)]:
            self.assertEqual(self.it.http(0, "POST", f"/v1/{path}", root, '{"input": "YQ=="}')[0], status, path)

    def test_pins_and_dependencies_stay(self):
        cache = self.cache
        for name, needs in {"libc": [], "lib": ["libc"], "app": ["lib"], "old": ["libc"]}.items():
            cache.add(name, needs)
        cache.cli("cache set", "--max-size", "1")
        self.assertEqual(cache.cli("cache gc")["paths"], 0)
        cache.cli("path pin", path_hash("app"))
        cache.cli("cache set", "--max-size", "none", "--min-age", "1s", "--max-age", "1s")
        eventually(lambda: cache.cli("cache gc", "--dry-run")["paths"])
        self.assertEqual(cache.cli("cache gc")["paths"], 1)
        self.assertIn("a pin keeps", cache.cli("path rm", path_hash("lib"), "--force", code=1))
        cache.cli("path unpin", path_hash("app"))
        self.assertIn("other paths need", cache.cli("path rm", path_hash("lib"), code=1))
        cache.cli("path rm", path_hash("lib"), "--force")
        self.assertEqual(cache.names(), ["libc"])

    def test_a_lookup_counts_as_a_use(self):
        def used():
            return self.cache.cli("path ls")["items"][0]["used_at_ms"]

        self.cache.add("a")
        self.cache.cli("cache set", "--min-age", "1s")
        for token in [self.cache.writer, self.cache.reader]:
            before = used()
            eventually(lambda: self.cache.get(f"{path_hash('a')}.narinfo", token) and used() > before)

    def test_uploads_race_with_collections(self):
        cache, archive = self.cache, nar(b"a")
        cache.cli("cache set", "--max-size", len(archive), "--min-age", "1s")
        cache.put_archive(archive)

        def upload(number):
            """Needs a path at about the time when a collection removes it."""
            cache.put_info(f"libc{number}", archive)
            cache.put_info(f"lib{number}", archive, [f"libc{number}"])
            time.sleep(0.7 + number / 60)
            self.assertIn(cache.put_info(f"app{number}", archive, [f"lib{number}"]), [200, 409])

        with ThreadPoolExecutor(10) as pool:
            uploads = [pool.submit(upload, number) for number in range(50)]
            while not all(it.done() for it in uploads):
                cache.cli("cache gc")
                names = set(cache.names())
                self.assertLessEqual({name.replace("app", other) for name in names for other in ["lib", "libc"]}, names)
        for it in uploads:
            it.result()
