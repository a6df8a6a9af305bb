"""Follows the links of the forge's pages in Chromium, over the DevTools protocol. Run it through `browser`."""

import json
import os
import re
import select
import subprocess
import sys

# Runs in each page, and returns its problems and its links.
CHECK = """(() => {
  const all = [...document.querySelectorAll('*')], problems = [];
  if (document.contentType == 'text/html') {
    if (!document.querySelector('main') || !document.querySelector('.terminal')) problems.push('incomplete');
    if (getComputedStyle(document.body).margin != '0px') problems.push('no style sheet');
    if (document.documentElement.scrollWidth > 375) problems.push('wider than a phone');
  }
  for (const element of all) {
    if (element.matches('script:not([integrity]), iframe, object, embed, main form, base')) problems.push(element.outerHTML);
    if (element.getAttributeNames().some(name => name.startsWith('on'))) problems.push(element.outerHTML);
  }
  for (const image of document.images) if (!image.naturalWidth) problems.push('broken image ' + image.src);
  for (const link of document.links) if (!/^(https?|mailto):$/.test(link.protocol)) problems.push(link.href);
  return [problems, [...new Set([...document.links].map(link => link.href.split('#')[0]))]];
})()"""


class Browser:
    """One tab, as wide as a phone."""

    def __init__(self, profile):
        (their_input, self.output), (self.input, their_output) = os.pipe(), os.pipe()
        command = (
            'exec chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-first-run '
            '--disable-background-networking --disable-component-update --remote-debugging-pipe '
            '--user-data-dir="$0" 3<&0 4>&1 </dev/null >/dev/null 2>&1'
        )
        self.process = subprocess.Popen(["bash", "-c", command, profile], stdin=their_input, stdout=their_output)
        os.close(their_input), os.close(their_output)
        self.buffer, self.events, self.calls, self.session = b"", [], 0, {}
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        for domain in ["Page", "Log", "Network"]:
            self.call(f"{domain}.enable")
        self.call("Page.setDownloadBehavior", behavior="deny")
        self.call("Emulation.setDeviceMetricsOverride", width=375, height=700, deviceScaleFactor=1, mobile=True)

    def send(self, method, **params):
        self.calls += 1
        message = {"id": self.calls, "method": method, "params": params, **self.session}
        os.write(self.output, json.dumps(message).encode() + b"\0")
        return self.calls

    def receive(self):
        while b"\0" not in self.buffer:
            assert select.select([self.input], [], [], 120)[0], "Chromium is silent"
            piece = os.read(self.input, 1 << 20)
            assert piece, "Chromium has ended"
            self.buffer += piece
        text, self.buffer = self.buffer.split(b"\0", 1)
        message = json.loads(text)
        self.events.append((message.get("method"), message.get("params")))
        if message.get("method") == "Page.javascriptDialogOpening":
            self.send("Page.handleJavaScriptDialog", accept=False)
        return message

    def call(self, method, **params):
        own = self.send(method, **params)
        while (message := self.receive()).get("id") != own:
            pass
        assert "result" in message, message
        return message["result"]

    def visit(self, url, origin):
        """The problems and the links of a page."""
        self.events = []
        if self.call("Page.navigate", url=url).get("isDownload"):
            return [], []
        while not any(method == "Page.loadEventFired" for method, _ in self.events):
            self.receive()
        problems, links = self.call("Runtime.evaluate", expression=CHECK, returnByValue=True)["result"]["value"]
        for method, event in self.events:
            if method == "Page.javascriptDialogOpening":
                problems.append("a script ran")
            elif method == "Log.entryAdded" and event["entry"]["level"] == "error":
                # Chromium itself asks for an icon where it shows a raw file.
                if "favicon.ico" not in event["entry"].get("url", "") + event["entry"]["text"]:
                    problems.append(event["entry"]["text"])
            elif method == "Network.requestWillBeSent":
                if not event["request"]["url"].startswith((origin, "data:")):
                    problems.append("loads " + event["request"]["url"])
        return problems, links

    def close(self):
        self.session = {}
        self.send("Browser.close")
        self.process.wait(60)


def is_wanted(url, origin):
    """Every file of main is visited; of other revisions only a few."""
    repeats = [
        r"/(tree|raw)/(?!main/)[^/]+/(?!.*%3[CE])",
        r"/(tree|raw)/(topic|refs)/.*%3E.*/",
        r"/history/[^/]+/(?!main\.rs)",
        r"/many/\d\d",
    ]
    return url.startswith(origin + "/repos") and not re.search("|".join(repeats), url)


def crawl(browser, origin):
    known, failures = [origin + "/repos"], 0
    for url in known:
        problems, links = browser.visit(url, origin)
        known.extend(link for link in links if link not in known and is_wanted(link, origin))
        failures += len(problems)
        for problem in problems:
            print(f"{url}: {problem[:200]}")
    for part in ["/commit/", "/raw/main/page.html", "/issues/2", "/patches/1", "/runs/1/log/print", "/tags"]:
        assert any(part in url for url in known), f"no link leads to {part}"
    print(f"{len(known)} pages, {failures} problems")
    return failures


def main(origin, profile):
    browser = Browser(profile)
    try:
        control, _ = browser.visit("data:text/html,<img src=x onerror=alert(1)>", origin)
        assert "a script ran" in control, f"this test does not notice scripts: {control}"
        failures = crawl(browser, origin)
        # Escaping and the types of raw files must suffice without the Content-Security-Policy.
        browser.call("Page.setBypassCSP", enabled=True)
        return 1 if failures + crawl(browser, origin) else 0
    finally:
        browser.close()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
