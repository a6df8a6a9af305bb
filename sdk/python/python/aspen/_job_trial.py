"""One attempt of a job without a cluster, for the tests of a program."""

from __future__ import annotations

import time
from typing import Any

from ._job_functions import Done
from ._job_output import copied_to
from ._job_process import MakeAttempt
from ._json import from_json, to_json


class _Job:
    """Stands for the engine's object of a running job that is never interrupted."""

    def call(self, operation: str, *arguments: Any) -> Done:
        if operation == "log":
            with copied_to(None):
                print(arguments[0].decode(), end="")
        return Done(None)

    def call_blocking(self, _interrupted: str, seconds: float) -> None:
        time.sleep(seconds)


def trial(make: MakeAttempt, job_type: str, data: Any) -> Any:
    """The result of the first attempt of the first job of a type."""
    attempt = make(_Job(), [f"{job_type}-1", job_type, 1, to_json(data), time.time(), None])
    return from_json(attempt.result(), "the result")
