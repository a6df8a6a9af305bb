"""Writes the pages of the web site and the settings for Zensical into a folder: pages.py FOLDER

The documents are written for a clone of the repository. So a link is resolved there, and then leads to the page of
its file, or to the repository if the file is no page.
"""

import json
import os
import posixpath
import re
import shutil
import sys
from pathlib import Path

import reference

ROOT = Path(__file__).resolve().parent.parent
REPOSITORY = "https://github.com/aspen-cluster/aspen"
LINK = re.compile(r"\[([^\]]*)\]\(([^)\s]+)\)")
FENCE = re.compile(r"(^ *```.*?^ *```$)", re.M | re.S)
MERMAID = "assets/mermaid.js"


def files():
    """The files of the repository that the site has, each with its path on the site."""
    found = {path.name: f"project/{path.name.lower()}" for path in ROOT.glob("*.md")}
    for path in [*ROOT.glob("sdk/*/README.md"), *ROOT.glob("examples/*/README.md")]:
        found[str(path.relative_to(ROOT))] = f"{path.parent.relative_to(ROOT)}.md"
    for path in ROOT.glob("docs/**/*.*"):
        found[str(path.relative_to(ROOT))] = str(path.relative_to(ROOT / "docs"))
    del found["sdk/vectors/README.md"]
    return found | {"README.md": "index.md", "docs/README.md": "contents.md"}


FILES = files()


def navigation(references):
    """Each heading of docs/README.md is a section, with the links in the first column of its table."""
    sections = {}
    for section in (ROOT / "docs/README.md").read_text().split("\n## ")[1:]:
        title, *lines = section.splitlines()
        links = [link for line in lines if line.startswith("| [") for link in LINK.findall(line.split("|")[1])]
        sections[title] = [{name[0].upper() + name[1:]: FILES[posixpath.normpath(f"docs/{path}")]} for name, path in links]
    commands = [page for page in references if page.startswith("commands/")]
    others = [page for page in references if page not in commands]
    sections["Reference"][:0] = [{"Commands": commands}, *others]
    sections["Design"] = sorted(page for page in FILES.values() if page.startswith("design/"))
    text = json.dumps([{"Aspen": "index.md"}, {"All pages": "contents.md"}, *({title: it} for title, it in sections.items())])
    if missing := [source for source, page in FILES.items() if page.endswith(".md") and f'"{page}"' not in text]:
        sys.exit(f"docs/README.md does not list {', '.join(missing)}")
    return text


def convert(source):
    """The Markdown of a document for the site."""

    def relative(path):
        return posixpath.relpath(path, posixpath.dirname(FILES[source]) or ".")

    def link(found):
        path, mark, anchor = found[2].partition("#")
        if not path or ":" in path:
            return found[0]
        path = posixpath.normpath(posixpath.join(posixpath.dirname(source), path))
        if not (ROOT / path).exists():
            sys.exit(f"{source} links to {path}, which does not exist")
        page = FILES.get(path) or FILES.get(f"{path}/README.md")
        return f"[{found[1]}]({relative(page) if page else f'{REPOSITORY}/blob/main/{path}'}{mark}{anchor})"

    def part(text):
        if text.lstrip().startswith("```"):
            # The language of an excerpt is followed by its file.
            return re.sub(r"\A( *```\w+) (\S+)", r'\1 title="\2"', text)
        # Unlike CommonMark, Python-Markdown needs an empty line between a paragraph and a list.
        text = re.sub(r"^((?!- |\d+\. )[^\s|].*\n)(?=- |1\. )", r"\1\n", text, flags=re.M)
        return LINK.sub(link, text)

    text = "".join(map(part, FENCE.split((ROOT / source).read_text())))
    # Without this script, the theme would fetch Mermaid from another site.
    return f'{text}\n<script src="{relative(MERMAID)}"></script>\n' if "```mermaid" in text else text


def main(folder):
    def target(path):
        (folder / "pages" / path).parent.mkdir(parents=True, exist_ok=True)
        return folder / "pages" / path

    for source, page in FILES.items():
        if page.endswith(".md"):
            target(page).write_text(convert(source))
        else:
            shutil.copy(ROOT / source, target(page))
    references = reference.pages()
    for page, text in references.items():
        target(page).write_text(text)
    shutil.copy(Path(os.environ["SITE_TOOLS"], "node_modules/mermaid/dist/mermaid.min.js"), target(MERMAID))
    shutil.copytree(ROOT / "sdk/python/python", folder / "python")
    # Docstrings are reStructuredText, but the site reads them as Markdown, which would show roles and `::`.
    for module in (folder / "python").rglob("*.py*"):
        if module.suffix != ".pyc":
            module.write_text(re.sub(r":(?:attr|class|func|meth):(?=`)|(?<=\w:):$", "", module.read_text(), flags=re.M))
    settings = (ROOT / "site/mkdocs.yml").read_text()
    (folder / "mkdocs.yml").write_text(f"{settings}\nrepo_url: {REPOSITORY}\nnav: {navigation(references)}\n")


main(Path(sys.argv[1]))
