"""What a closure costs on a disk and on the wire."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from cluster import Case, Machine, nar
from nodes import eventually

# The limit, as a multiple of the size of a file:// cache with zstd.
MAX_RATIO = 1.2


def folder_bytes(folder, pattern):
    return sum(file.stat().st_size for file in folder.rglob(pattern))


class Sizes(Case):
    def test_a_closure_of_real_libraries_is_as_small_as_in_a_zstd_cache(self):
        cache, writer, home = self.cache, self.writer(), self.it.home
        libraries = re.findall(r"=> (/\S+)", self.it.run("ldd", shutil.which("nix")))
        paths = writer.run("nix-store", "--add", *(Path(it).resolve() for it in libraries)).split()
        writer.run("nix", "copy", "--to", f"file://{home}/files?compression=zstd", *paths)
        theirs, before = folder_bytes(home / "files", "*.zst"), folder_bytes(home / "n1/blobs", "*.seg")
        writer.run("nix", "copy", "--to", f"{cache.urls[1]}?compression=zstd", *paths)
        disk = folder_bytes(home / "n1/blobs", "*.seg") - before
        urls = [re.search(r"URL: (.*)", cache.get(f"{path[11:43]}.narinfo")[1].decode())[1] for path in paths]
        wire = sum(len(cache.get(url)[1]) for url in urls)
        plain = cache.cli("cache show")["size_bytes"]
        print(f"\n{len(paths)} paths, {plain} bytes; zstd cache {theirs}; disk {disk / theirs:.3f} x; wire {wire / theirs:.3f} x")
        self.assertGreater(plain, 2 * theirs)
        for ours in [disk, wire]:
            self.assertTrue(theirs / 2 < ours <= MAX_RATIO * theirs, (ours, theirs))
        reader = self.reader()
        reader.run("nix", "copy", "--from", cache.urls[2], *paths)
        reader.run("nix-store", "--verify", "--check-contents")

    def test_random_bytes_are_valid_zstd_too(self):
        # The first archive has 64 KiB, the largest size that is sent at once.
        for size in [(64 << 10) - 112, 5 << 20]:
            contents = os.urandom(size)
            status, body = self.cache.get(self.cache.add(f"a{size}", contents=contents) + ".zst", Range="bytes=5-")
            self.assertEqual(status, 200)
            self.assertTrue(subprocess.run(["zstd", "-d"], input=body, capture_output=True).stdout == nar(contents))


class Upstream(Case):
    def setUp(self):
        super().setUp()
        self.builder = self.writer()
        self.app = self.builder.build(self.cache.name)
        self.lib = next(it for it in self.builder.run("nix-store", "--query", "--references", self.app).split() if it != self.app)
        self.upstream, self.upstream_key = f"file://{self.builder.root}/upstream", self.sign("upstream")
        self.builder.run("nix", "copy", "--to", self.upstream, self.lib)

    def sign(self, file):
        """Signs the library with a new key, which always has the same name."""
        secret, public = (self.builder.root / f"{file}.{kind}" for kind in ["secret", "public"])
        self.builder.run("nix-store", "--generate-binary-cache-key", "upstream-1", secret, public)
        if file == "upstream":
            self.builder.run("nix", "store", "sign", "--key-file", secret, self.lib)
        return public.read_text()

    def upload(self):
        """Returns the names of the paths whose archives the cache lacks."""
        self.builder.run("nix", "copy", "--refresh", "--to", self.cache.urls[0], self.app)
        paths = self.cache.cli("path ls")["items"]
        self.assertEqual(self.cache.cli("cache show")["size_bytes"], sum(it["size_bytes"] for it in paths if not it["is_upstream"]))
        return [it["path"][44:] for it in paths if it["is_upstream"]]

    def test_clients_get_a_signed_dependency_from_upstream(self):
        cache, narinfo = self.cache, f"{self.lib[11:43]}.narinfo"
        cache.cli("cache set", "--upstream-key", self.upstream_key)
        self.assertEqual(self.upload(), ["lib"])
        self.assertEqual([cache.get(narinfo, token)[0] for token in [cache.reader, cache.writer]], [404, 200])
        for token in [cache.reader, cache.writer]:
            machine = Machine(self.it, token, f"{cache.key} {self.upstream_key}")
            self.assertEqual(machine.substitute(cache.name, cache.urls[1], self.upstream), self.app)
        self.reader().substitute(cache.name, cache.urls[1], code=1)

        cache.cli("cache set", "--upstream-key", "none")
        self.assertEqual(self.upload(), [])
        self.reader().substitute(cache.name, cache.urls[1])

    def test_another_key_of_the_same_name_does_not_count(self):
        self.assertIn("invalid upstream key", self.cache.cli("cache set", "--upstream-key", "upstream-1", code=2))
        self.cache.cli("cache set", "--upstream-key", self.sign("other"))
        self.assertEqual(self.upload(), [])

    def test_a_collection_removes_upstream_paths_with_their_referrers(self):
        self.cache.cli("cache set", "--upstream-key", self.upstream_key, "--min-age", "1s", "--max-age", "1s")
        self.upload()
        eventually(lambda: self.cache.cli("cache gc") and not self.cache.names())
        self.assertEqual(self.cache.cli("cache show")["size_bytes"], 0)
