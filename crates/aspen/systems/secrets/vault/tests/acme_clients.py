"""certbot, lego and Caddy get and renew certificates from three nodes. The script `acme` starts this."""

import http.client
import itertools
import json
import re
import socket
import ssl
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from nodes import Nodes, eventually

NODES = ["192.0.2.10", "192.0.2.11", "192.0.2.12"]
BALANCER = "192.0.2.20"
WEB = "192.0.2.30"
MOUNT = f"https://{BALANCER}:7080/v1/pki"
# Publishes a TXT record in the cluster's DNS, and waits until the resolver has it. lego and certbot call it.
DNS_HOOK = """#!/bin/sh -e
[ "$1" != cleanup ] || exit 0
name=${2:-_acme-challenge.$CERTBOT_DOMAIN.} proof=${3:-$CERTBOT_VALIDATION}
aspen dns set "${name%.}" TXT -- "$proof"
until dig +short @192.0.2.10 "$name" TXT | grep -qF -- "$proof"; do sleep 0.1; done
"""


class Cluster(Nodes):
    program = "aspen"

    def form(self):
        self.run("ip", "link", "set", "lo", "up")
        for address in [*NODES, BALANCER, WEB]:
            self.run("ip", "address", "add", address, "dev", "lo")
        for number, host in enumerate(NODES):
            flags = ["--data-dir", f"n{number}", "--host", host, "--machine", f"m{number}"]
            if number == 0:
                self.cli("login", self.launch(0, ["aspen", "init", *flags, "--dns-port", 53], r"aspen-login-\S+"))
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.launch(number, ["aspen", "join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: sum(node["is_voter"] for node in self.json("cluster", "status")["items"]) == 3)
        self.token = self.cli("token", "create", "acme", "--capability", "admin").strip()
        self.root = self.cli("secret", "pki", "root", "--name", "Team CA")
        (self.home / "root.pem").write_text(self.root)
        trusted = self.home / "trusted.pem"
        trusted.write_text(self.root + self.cli("cluster", "authority"))
        self.tls = ssl.create_default_context(cafile=trusted)
        self.env |= {"REQUESTS_CA_BUNDLE": str(trusted), "LEGO_CA_CERTIFICATES": str(trusted)}
        eventually(self.is_ready)

    def is_ready(self):
        try:
            return all(self.ask(host, "GET", "/v1/pki/ca")[0].status == 200 for host in NODES)
        except OSError:
            return False

    def restart(self, number):
        self.kill(number)
        self.launch(number, ["aspen", "start", "--config", f"n{number}/node.toml", "--data-dir", f"n{number}"], "serving")
        eventually(self.is_ready)

    def ask(self, host, *request):
        with closing(http.client.HTTPSConnection(host, 7080, context=self.tls)) as connection:
            connection.request(*request)
            answer = connection.getresponse()
            return answer, answer.read()

    def write(self, path, /, **arguments):
        answer, body = self.ask(NODES[0], "POST", f"/v1/pki/{path}", json.dumps(arguments), {"X-Vault-Token": self.token})
        assert answer.status < 300, body

    def verify(self, path, name, code=0):
        """Has openssl check a certificate and the revocation list. Returns the certificate, or the error."""
        (self.home / "crl.pem").write_bytes(self.ask(NODES[1], "GET", "/v1/pki/crl/pem")[1])
        flags = "-CAfile root.pem -crl_check -CRLfile crl.pem -purpose sslserver -verify_hostname".split()
        said = self.run("openssl", "verify", *flags, name, path, code=code)
        return said if code else (self.home / path).read_text()

    def certbot(self, words, mount=MOUNT, code=0):
        flags = "-n --agree-tos -m ann@example.com --no-eff-email --config-dir cb --work-dir cb --logs-dir cb"
        return self.run("certbot", *words.split(), *flags.split(), "--server", f"{mount}/acme/directory", code=code)

    @contextmanager
    def serve(self, host, port, answer):
        """A web server. `answer` gives the status, the headers and the body for a request."""

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                status, headers, body = answer(self)
                self.send_response_only(status)
                for header in headers:
                    self.send_header(*header)
                if not headers:
                    self.send_header("content-length", len(body))
                self.end_headers()
                self.wfile.write(body)

            do_HEAD = do_POST = do_GET

        with ThreadingHTTPServer((host, port), Handler) as server:
            if port != 80:
                tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                tls.load_cert_chain(self.home / "tls/cert.pem", self.home / "tls/key.pem")
                server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            yield
            server.shutdown()


def balancer(cluster):
    """Sends each request to the next node. The first order is finalized at a node that was just killed."""
    numbers = itertools.cycle(range(3))
    finalized = itertools.count()

    def forward(request):
        number = next(numbers)
        if request.path.endswith("/finalize") and next(finalized) == 0:
            cluster.restart(number)
        body = request.rfile.read(int(request.headers["content-length"] or 0))
        headers = {name: value for name, value in request.headers.items() if name.lower() != "host"}
        answer, body = cluster.ask(NODES[number], request.command, request.path, body, headers)
        return answer.status, answer.getheaders(), body

    return cluster.serve(BALANCER, 7080, forward)


def use_certbot(cluster):
    path = "cb/live/web.internal/cert.pem"
    cluster.certbot("certonly --standalone -d web.internal -d www.internal")
    first = cluster.verify(path, "www.internal")
    cluster.certbot("renew --cert-name web.internal --force-renewal --no-random-sleep-on-renew")
    assert cluster.verify(path, "web.internal") != first
    cluster.certbot(f"revoke --no-delete-after-revoke --cert-path {path}")
    assert "revoked" in cluster.verify(path, "web.internal", code=2)
    cluster.certbot("certonly --manual --manual-auth-hook ./dns-hook --key-type rsa -d *.apps.internal")
    live = "cb/live/apps.internal"
    cluster.verify(f"{live}/cert.pem", "a.apps.internal")
    cluster.certbot(f"revoke --no-delete-after-revoke --cert-path {live}/cert.pem --key-path {live}/privkey.pem")
    assert "revoked" in cluster.verify(f"{live}/cert.pem", "a.apps.internal", code=2)
    print("certbot gets, renews and revokes certificates, with http-01 and dns-01")


def lego(cluster, words, code=0):
    flags = f"--server {MOUNT}/roles/web/acme/directory --accept-tos --email ann@example.com"
    return cluster.run("lego", *flags.split(), *words.split(), code=code, EXEC_PATH="./dns-hook")


def use_lego(cluster):
    for flags, name, file in [
        ("--http -d lego.internal", "lego.internal", "lego.internal"),
        (f"--dns exec --dns.disable-cp --dns.resolvers {NODES[0]} -d *.go.internal", "a.go.internal", "_.go.internal"),
    ]:
        path = f".lego/certificates/{file}.crt"
        lego(cluster, f"{flags} run")
        first = cluster.verify(path, name)
        lego(cluster, f"{flags} renew --days 100 --no-random-sleep")
        assert cluster.verify(path, name) != first
    assert "not allowed by this role" in lego(cluster, "--http -d example.org run", code=1)
    print("lego gets and renews certificates, with http-01 and dns-01")


def follow_redirects(cluster):
    def proof(request):
        return 200, [], b"wrong" if "wrong" in request.path else (cluster.home / request.path[1:]).read_bytes()

    for target, error in [
        ("https://other.internal", ""),
        ("https://other.internal/wrong", "without the proof"),
        ("https://other.internal:7080", "port 80 or 443"),
        ("http://127.0.0.1", "DNS name"),
        ("http://metadata.internal", "no permitted address"),
        ("http://moved.internal", "redirects"),
    ]:
        with cluster.serve(WEB, 80, lambda it: (301, [("location", target + it.path)], b"")), cluster.serve(WEB, 443, proof):
            said = lego(cluster, "--http --http.webroot . -d moved.internal run", code=1 if error else 0)
            assert error in said, said
    print("a challenge follows only safe redirects")


def use_caddy(cluster):
    (cluster.home / "Caddyfile").write_text(f"""{{
        admin off
        renew_interval 2s
    }}
    caddy.internal {{
        tls {{
            issuer acme {MOUNT}/roles/short/acme/directory {{
                trusted_roots root.pem
            }}
        }}
    }}""")
    with (cluster.home / "caddy.log").open("w") as log:
        cluster.spawn("caddy", "run", stdout=log, stderr=log)

    def serial():
        try:
            with cluster.tls.wrap_socket(socket.create_connection((WEB, 443)), server_hostname="caddy.internal") as tls:
                return tls.getpeercert()["serialNumber"]
        except OSError:
            return None

    try:
        first = eventually(serial)
        eventually(lambda: serial() not in (None, first))
    except AssertionError:
        print(*[line for line in (cluster.home / "caddy.log").open()][:40])
        raise
    print("Caddy gets and renews a certificate")


with Cluster(3) as cluster:
    (cluster.home / "dns-hook").write_text(DNS_HOOK)
    (cluster.home / "dns-hook").chmod(0o755)
    cluster.cli("dns", "set", "metadata.internal", "A", "169.254.169.254")
    cluster.cli("dns", "set", "*.internal", "A", WEB)
    eventually(lambda: WEB in cluster.run("dig", "+short", f"@{NODES[0]}", "web.internal"))
    cluster.cli("secret", "pki", "role", "web", "--allow", "internal", "--ips", "--wildcards")
    cluster.cli("secret", "pki", "issue", "web", BALANCER, "--out", "tls")
    cluster.write("roles/short", allowed_domains="internal", allow_subdomains=True, ttl="30s")

    direct = f"https://{NODES[1]}:7080/v1/pki"
    cluster.write("config/cluster", path=direct)
    cluster.write("config/acme", enabled=True, default_directory_policy="role:web", allowed_roles="short")
    cluster.write("config/acme", dns_resolver=f"{NODES[0]}:53")
    cluster.certbot("certonly --standalone -d direct.internal", direct)
    print("certbot gets a certificate from port 7080 of a node")

    cluster.write("config/cluster", path=MOUNT)
    with balancer(cluster):
        for use in [use_certbot, use_lego, follow_redirects, use_caddy]:
            use(cluster)
