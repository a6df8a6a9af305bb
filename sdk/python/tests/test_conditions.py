"""Calls by the hardware of the program that serves, and the descriptions of methods."""

import dataclasses
import json
import os
import subprocess
import tempfile
import unittest
import unittest.mock
from pathlib import Path
from typing import Iterator

import aspen
from aspen import blocking
from nodes import FOLDER, Program, new_mesh, program, until


@dataclasses.dataclass
class Question:
    prompt: str


@aspen.describe(version="1.2.0")
def words(question: Question) -> Iterator[str]:
    yield from question.prompt.split()


class Conditions(unittest.TestCase):
    def test_a_program_is_found_by_its_gpu_and_its_schemas(self):
        new_mesh(self)
        driver = Path(tempfile.mkdtemp(dir=FOLDER.name), "nvidia-smi")
        driver.write_text("#!/bin/sh\necho '0, 550.90.07, 81559, 81000, NVIDIA H100 80GB HBM3'\n")
        driver.chmod(0o755)
        with unittest.mock.patch.dict(os.environ, PATH=f"{driver.parent}:{os.environ['PATH']}"), Program(
            program("aspen"), "mesh", "start", "--listen", "127.0.0.1:0", ready="To add a node"
        ), blocking.start() as large, blocking.start() as small:
            large.serve("infer", run=lambda _: "large", words=words)
            small.announce("gpu.0.memory_gb=8")
            small.serve("infer", run=lambda _: "small")
            until(lambda: len(small.find("nrpc:infer.run and driver.nvidia >= 550")) == 2)
            client = small.client("infer", where="gpu.memory_gb >= 40 and cpu_cores >= 1")
            self.assertEqual({client.call("run") for _ in range(6)}, {"large"})
            self.assertEqual(list(client.stream("words", {"prompt": "a b"})), ["a", "b"])
            with self.assertRaises(aspen.NotFound):
                small.client("infer", where="gpu.memory_gb >= 100").call("run", timeout=0.2)
            with self.assertRaises(aspen.InvalidArgument):
                small.client("infer", where="gpu and").call("run")
            printed = subprocess.check_output([program("aspen"), "--json", "rpc", "show", "infer.words"])
            (shown,) = json.loads(printed)["items"]
            self.assertEqual((shown["shape"], shown["version"]), ("server_stream", "1.2.0"))
            self.assertEqual([shown["request"]["properties"]["prompt"], shown["response"]], [{"type": "string"}] * 2)
