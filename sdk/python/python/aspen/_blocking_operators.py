"""The classes of aspen for programs without asyncio.

Made of ``_aio_operators.py`` by ``sdk/python/make-blocking``: change that file.
"""

from __future__ import annotations

from typing import Any, Dict, Optional, Union

from . import blocking, _native
from ._json import to_json


class Operator:
    """The commands of operators. It runs ``aspen``, and returns what they print with ``--json``.

    Options are those of the command: ``drain_for="30s"`` is ``--drain-for 30s``, and ``for_`` is ``--for``. With
    ``preview=True``, a command returns what it would affect, and changes nothing.
    """

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    def run(self, /, *words: Union[str, int], **options: Any) -> Any:
        """Runs any command, such as ``run("daemon", "why", "resize")``, and returns its last result."""
        return self._native.call_blocking("run", [str(word) for word in words], to_json(options))

    def stream(self, /, *words: Union[str, int], **options: Any) -> blocking.Stream[Any]:
        """Runs a command with many results, such as ``stream("daemon", "logs", "resize", follow=True)``."""
        return blocking.Stream(self._native.call_blocking("stream", [str(word) for word in words], to_json(options)))

    def health(self) -> Dict[str, Any]:
        """The verdict about all nodes and data: its ``status``, the ``reasons`` for people, and all ``faults``."""
        return self._native.call_blocking("health")  # type: ignore[no-any-return]

    def overview(self) -> Any:
        """The nodes, daemons, logs and failures that ``top --overview`` shows."""
        return self.run("top", overview=True)

    def audit(self, *, who: Optional[str] = None, follow: bool = False) -> blocking.Stream[Dict[str, Any]]:
        """Who did what. With ``follow``, it waits for more."""
        return self.stream("admin", "audit", who=who, follow=follow)

    def cordon(self, node: str, **options: Any) -> Any:
        """Gives a node nothing new."""
        return self.run("admin", "cordon", node=str(node), yes=True, **options)

    def uncordon(self, node: str, **options: Any) -> Any:
        """Ends a cordon or a drain."""
        return self.run("admin", "uncordon", node=str(node), yes=True, **options)

    def drain(self, node: str, **options: Any) -> Any:
        """Moves all daemons off a node, and cordons it."""
        return self.run("admin", "drain", node=str(node), yes=True, **options)

    def enter_maintenance(self, node: str, **options: Any) -> Any:
        """Prepares a node for a repair, and returns once you can stop it."""
        return self.run("admin", "enter-maintenance", node=str(node), yes=True, **options)

    def exit_maintenance(self, node: str, **options: Any) -> Any:
        """Ends a maintenance."""
        return self.run("admin", "exit-maintenance", node=str(node), yes=True, **options)

    def freeze(self, reason: str, **options: Any) -> Any:
        """Stops all moves and repairs. If a second operator must sign, the result has the ``id`` for :meth:`sign`."""
        return self.run("admin", "freeze", reason=reason, yes=True, **options)

    def thaw(self, **options: Any) -> Any:
        """Ends a freeze."""
        return self.run("admin", "thaw", yes=True, **options)

    def sign(self, id: str, **options: Any) -> Any:
        """Signs the command of another operator. ``run("admin", "status")`` lists the commands that wait."""
        return self.run("admin", "sign", id, yes=True, **options)


class Aggregators:
    """The summaries of subnets. For changes, the aggregators must list this node's identity as an operator."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    def list(self) -> Any:
        """The ``groups``, and how many other aggregators are ``refused``."""
        return self._native.call_blocking("list")

    def show(self, group: str) -> Any:
        """The latest summary of a group: its ``values``, and its time ``at`` in Unix milliseconds."""
        return self._native.call_blocking("show", group)

    def create(self, group: str, template: str, *, replicas: int = 1) -> Any:
        """Creates a group from a template in the settings of the aggregators."""
        return self._native.call_blocking("create", group, template, replicas)

    def scale(self, group: str, replicas: int) -> Any:
        """Changes the number of aggregators of a group."""
        return self._native.call_blocking("scale", group, replicas)

    def remove(self, group: str) -> None:
        """Removes a group."""
        self._native.call_blocking("remove", group)
