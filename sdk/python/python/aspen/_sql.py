"""The answer to a query."""

from typing import Any, Dict, List


class Rows(List[Dict[str, Any]]):
    """A list with a dictionary for each row. Times are RFC 3339, decimals are text, and bytes are base64."""

    columns: List[str]
    """The names of the columns, in their order."""
    missing: List[str]
    """The data that a partial answer lacks."""
    warnings: List[str]
    """Other remarks about the answer."""

    def __init__(self, answer: Dict[str, Any]) -> None:
        super().__init__(dict(zip(answer["columns"], row)) for row in answer["rows"])
        self.columns, self.missing, self.warnings = answer["columns"], answer["missing"], answer["warnings"]
