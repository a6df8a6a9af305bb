"""The documents of the package say what it does."""

import ast
import inspect
import os
import re
import shutil
import subprocess
import sys
import tempfile
import traceback
import unittest
from pathlib import Path

import aspen
from aspen import _native, blocking
from nodes import Program, new_mesh, program, python

HERE = Path(__file__).parent


class Types(unittest.TestCase):
    def test_stubs_describe_the_compiled_classes(self):
        stub = ast.parse((HERE.parent / "python/aspen/_native.pyi").read_text())
        described = {item.name: item for item in stub.body if hasattr(item, "name")}
        self.assertEqual(set(described), {name for name in vars(_native) if not name.startswith("_")})
        for name, item in described.items():
            methods = [method.name for method in getattr(item, "body", []) if isinstance(method, ast.FunctionDef)]
            if isinstance(item, ast.ClassDef):
                public = {method for method in dir(getattr(_native, name)) if not method.startswith("_")}
                self.assertEqual(public, {method for method in methods if not method.startswith("_")}, name)

    def test_everything_is_documented(self):
        for module in (aspen, blocking):
            for name, item in vars(module).items():
                if name.startswith("_") or not inspect.isclass(item) or not item.__module__.startswith("aspen"):
                    continue
                self.assertTrue(item.__doc__, name)
                for method, function in vars(item).items():
                    if inspect.isfunction(function) and not method.startswith("_"):
                        self.assertTrue(function.__doc__, f"{name}.{method}")

    def test_types_hold(self):
        mypy = [sys.executable, "-m", "mypy", "--strict", "--cache-dir", os.devnull]
        pyright = [os.environ["NET_MESH_PYRIGHT"], "--pythonpath", sys.executable]
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(HERE / "program.py", folder)
            Path(folder, "pyrightconfig.json").write_text('{"typeCheckingMode": "strict"}')
            for command in [[*mypy, "-p", "aspen"], [*mypy, "program.py"], [*pyright, "program.py"]]:
                checked = subprocess.run(command, capture_output=True, text=True, cwd=folder)
                self.assertEqual(checked.returncode, 0, f"{command}: {checked.stdout}{checked.stderr}")

    def test_errors_have_the_name_that_programs_import(self):
        error = traceback.format_exception_only(aspen.NotFound, aspen.NotFound("no key a"))
        self.assertEqual(error, ["aspen.NotFound: no key a\n"])

    def test_blocking_classes_are_up_to_date(self):
        subprocess.run([HERE.parent / "make-blocking", "--check"], check=True)


class Readme(unittest.TestCase):
    def test_its_programs_run(self):
        new_mesh(self)
        text = (HERE.parent / "README.md").read_text()
        programs = dict(re.findall(r"```python\n# (\w+)\.py\n(.*?)```", text, re.DOTALL))
        os.chdir(tempfile.mkdtemp(dir=os.environ["HOME"]))
        with Program(sys.executable, "-c", programs.pop("greeter"), ready="ready"), Program(
            program("aspen"), "dev", ready="Ctrl-C stops"
        ), Program(sys.executable, "-c", programs.pop("worker"), ready="takes jobs"):
            said = {}
            for name, source in programs.items():
                ended = python(source)
                self.assertEqual((ended.returncode, ended.stderr), (0, ""), name)
                said[name] = ended.stdout.splitlines()
        expected = {
            "hello": ["Hello, Ann!", "too slow"],
            "typed": ["Good morning, Ann!"],
            "orders": ["3"],
            "plain": ["Hello, Bob!"],
            "sensors": ["sensors/temperature 21.5"],
            "store": ["0 {'item': 'tea'}", "['Buy milk']", "b'remember the milk'"],
            "guests": ["Ann is number 1"],
            "tools": ["5", "(From another node) Adds two numbers."],
            "jobs": ["{'height': 150}", "resizing to 200"],
            "state": ["hello", "set jobs/1 {'to': 'Ann'}", "deploying", "True", "{'to': 'Ben'}"],
        }
        self.assertEqual(said, expected)
