"""Uses the DNS port as dig, dnspython and resolvers do: session.py FOLDER-OF-PROGRAMS."""

import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.resolver
import dns.rrset

from cluster import Node, free_port, until

LOCAL = "127.0.0.1"


class Client:
    """Asks one node."""

    def __init__(self, node):
        self.node = node

    def ask(self, name, kind, tcp=False, **options):
        """The answer to a question."""
        query = dns.message.make_query(name, kind, **options)
        send = dns.query.tcp if tcp else dns.query.udp
        return send(query, LOCAL, port=self.node.port, timeout=5)

    def values(self, name, kind):
        """The values of a name, sorted."""
        answer = self.ask(name, kind)
        assert answer.rcode() == dns.rcode.NOERROR, answer
        assert answer.flags & dns.flags.AA, answer
        return sorted(value.to_text() for rrset in answer.answer for value in rrset)

    def dig(self, *arguments):
        """What dig prints."""
        command = ["dig", f"@{LOCAL}", "-p", str(self.node.port), "+short", "+tries=1", *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split("\n")[:-1]


RECORDS = [
    ("api.example.com", "A", ["10.0.0.5", "10.0.0.6"], None),
    ("api.example.com", "AAAA", ["fd00::5"], None),
    ("example.com", "MX", ["10 mail.example.com", "20 backup.example.com"],
     ["10 mail.example.com.", "20 backup.example.com."]),
    ("example.com", "TXT", ["v=spf1 -all", "x" * 300], ['"v=spf1 -all"', '"' + "x" * 255 + '" "' + "x" * 45 + '"']),
    ("_sip._tcp.example.com", "SRV", ["1 5 5060 api.example.com"], ["1 5 5060 api.example.com."]),
    ("example.com", "NS", ["ns.example.com"], ["ns.example.com."]),
    ("5.0.0.10.in-addr.arpa", "PTR", ["api.example.com"], ["api.example.com."]),
    ("example.com", "CAA", ["0 issue ca.example"], ['0 issue "ca.example"']),
    ("*.dev.example.com", "A", ["10.0.0.7"], None),
]


def scenario_12_records(client):
    """Every type of record, wildcards, aliases, and names that do not exist."""
    cli = client.node.cli
    cli("dns", "zone", "create", "example.com")
    for name, kind, values, _ in RECORDS:
        cli("dns", "set", name, kind, *values)
    cli("dns", "set", "www.example.com", "CNAME", "api.example.com")
    until("the last record", lambda: client.dig("www.example.com", "CNAME"))
    for name, kind, values, shown in RECORDS:
        name = name.replace("*", "any")
        assert client.values(name, kind) == (shown or values), (name, kind, client.values(name, kind))
    assert client.dig("WWW.example.com") == ["api.example.com.", "10.0.0.5", "10.0.0.6"]
    service = client.ask("_sip._tcp.example.com", "SRV")
    assert [rrset.name.to_text() for rrset in service.additional][0] == "api.example.com."

    missing = client.ask("none.example.com", "A")
    assert missing.rcode() == dns.rcode.NXDOMAIN and missing.authority[0].to_text().count("SOA") == 1
    no_data = client.ask("api.example.com", "HTTPS")
    assert no_data.rcode() == dns.rcode.NOERROR and not no_data.answer and no_data.authority
    assert client.ask("_tcp.example.com", "A").rcode() == dns.rcode.NOERROR
    assert client.ask("example.net", "A").rcode() == dns.rcode.REFUSED
    first = client.ask("example.com", "SOA").answer[0][0].serial
    cli("dns", "rm", "example.com", "CAA")
    until("the new serial number", lambda: client.ask("example.com", "SOA").answer[0][0].serial > first)
    assert cli("dns", "resolve", "www.example.com")["items"][1]["data"]["addresses"] == ["10.0.0.5", "10.0.0.6"]


def sizes(client):
    """Answers that do not fit into a packet."""
    addresses = [f"10.1.0.{host}" for host in range(90)]
    client.node.cli("dns", "set", "many.example.com", "A", *addresses)
    until("the record", lambda: client.ask("many.example.com", "A", tcp=True).answer)
    short = client.ask("many.example.com", "A")
    assert short.flags & dns.flags.TC and len(short.to_wire()) <= 512
    assert short.answer, "the records that fit"
    assert len(client.ask("many.example.com", "A", use_edns=0, payload=4096).answer[0]) == 90
    assert len(client.ask("many.example.com", "A", tcp=True).answer[0]) == 90
    assert len(client.dig("many.example.com")) == 90, "dig asks again over TCP"
    client.node.cli("dns", "set", "some.example.com", "A", *addresses[:60])
    until("the record", lambda: client.ask("some.example.com", "A", tcp=True).answer)
    assert client.ask("some.example.com", "A").flags & dns.flags.TC
    whole = client.ask("some.example.com", "A", use_edns=0, payload=1232)
    assert len(whole.answer[0]) == 60 and whole.edns == 0
    assert client.ask("api.example.com", "A", use_edns=1).rcode() == dns.rcode.BADVERS


def services(client):
    """The registry of services, and nodes."""
    register = ["service", "register", "mail", "--ttl", "1h", "--address"]
    client.node.cli(*register, "10.0.0.1:25", "--tag", "eu")
    token = client.node.cli(*register, "10.0.0.2:26")["fencing_token"]
    client.node.cli(*register, "[fd00::3]:25")
    until("three instances", lambda: len(client.dig("SRV", "mail.service.aspen")) == 3)
    assert client.values("mail.service.aspen", "A") == ["10.0.0.1", "10.0.0.2"]
    assert client.values("mail.service.aspen", "AAAA") == ["fd00::3"]
    assert client.values("eu.mail.service.aspen", "A") == ["10.0.0.1"]
    assert client.values("_mail._eu.service.aspen", "SRV") == ["1 100 25 0a000001.addr.aspen."]
    resolver = dns.resolver.Resolver(configure=False)
    resolver.nameservers, resolver.port = [LOCAL], client.node.port
    found = {
        (resolver.resolve(one.target, "A")[0].to_text(), one.port)
        for one in resolver.resolve("_mail._tcp.service.aspen", "SRV") if not one.target.to_text().startswith("fd")
    }
    assert found == {("10.0.0.1", 25), ("10.0.0.2", 26)}, found
    orders = {tuple(client.dig("mail.service.aspen")) for _ in range(50)}
    assert len(orders) == 2, "the order is random"
    client.node.cli("service", "health", "mail", "10.0.0.2:26", str(token), "unhealthy")
    until("the unhealthy instance is gone", lambda: client.dig("mail.service.aspen") == ["10.0.0.1"], 2)
    assert client.ask("none.service.aspen", "A").rcode() == dns.rcode.NXDOMAIN
    assert client.values("1.node.aspen", "A") == [LOCAL]


def garbage(client):
    """Packets that are no queries, and a flood."""
    query = dns.message.make_query("api.example.com", "A").to_wire()
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.connect((LOCAL, client.node.port))
        for length in range(len(query)):
            udp.send(query[:length])
        for at in range(len(query)):
            udp.send(query[:at] + bytes([query[at] ^ 0xFF]) + query[at + 1:])
        for _ in range(20_000):
            udp.send(os.urandom(40))
        # Many questions that have to wait.
        for number in range(5_000):
            udp.send(dns.message.make_query(f"s{number}.service.aspen", "A").to_wire())
    with socket.create_connection((LOCAL, client.node.port)) as tcp:
        tcp.sendall(struct.pack("!H", 65_535) + b"x" * 100)
        try:
            assert tcp.recv(1) == b""
        except ConnectionResetError:
            pass
    until("an answer after the flood", lambda: answers(client, "api.example.com"))


def answers(client, name):
    """Whether a question is answered."""
    try:
        return client.ask(name, "A").rcode() == dns.rcode.NOERROR
    except dns.exception.Timeout:
        return False


def resolver(port):
    """Answers every question about an address, after an answer that was not asked for."""
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind((LOCAL, port))
    while True:
        packet, client = udp.recvfrom(2_000)
        query = dns.message.from_wire(packet)
        answer = dns.message.make_response(query, recursion_available=True)
        name = query.question[0].name
        answer.answer.append(dns.rrset.from_text(name, 9, "IN", "A", "203.0.113.9"))
        forged = dns.message.make_response(query)
        forged.answer.append(dns.rrset.from_text(name, 9, "IN", "A", "203.0.113.66"))
        forged.id ^= 1
        udp.sendto(forged.to_wire(), client)
        udp.sendto(answer.to_wire(), client)


def forwarding(programs, folder):
    """Other names are those of a resolver."""
    port = free_port()
    threading.Thread(target=resolver, args=[port], daemon=True).start()
    client = Client(Node(programs, folder, 9, "--dns-forward", f"{LOCAL}:{port}"))
    client.node.cli("dns", "set", "out.example.com", "CNAME", "example.net")
    until("the record", lambda: client.dig("out.example.com", "CNAME"))
    assert client.dig("example.org") == ["203.0.113.9"]
    assert client.dig("out.example.com") == ["example.net.", "203.0.113.9"]
    assert client.ask("example.org", "A").flags & dns.flags.RA
    client.node.kill()


def alone(first, others):
    """A member answers without a majority, also for instances that cannot renew their registration."""
    first.node.cli("service", "register", "short", "--ttl", "3s", "--address", "10.0.0.9:1")
    for other in others:
        until("the record at every node", lambda: answers(other, "api.example.com"))
    last = others[0]
    until("the instance at every node", lambda: last.dig("short.service.aspen"), 2)
    first.node.kill()
    others[1].node.kill()
    assert last.values("api.example.com", "A") == ["10.0.0.5", "10.0.0.6"]
    assert last.dig("mail.service.aspen") == ["10.0.0.1"]
    end = time.monotonic() + 4
    while time.monotonic() < end:
        assert last.dig("short.service.aspen") == ["10.0.0.9"]
    assert last.values("aspen", "NS") == ["ns.aspen."] and last.values("ns.aspen", "A")
    last.node.kill()


def main():
    """Everything, one after the other."""
    programs = sys.argv[1]
    with tempfile.TemporaryDirectory() as folder:
        first = Client(Node(programs, folder, 1))
        for part in [scenario_12_records, sizes, services, garbage]:
            part(first)
        others = [Client(Node(programs, folder, number, "--ticket", first.node.ticket())) for number in (2, 3)]
        for other in others:
            other.node.join(first.node)
        first.node.cli("cluster", "change-membership", "1", "2", "3")
        alone(first, others)
        forwarding(programs, folder)
        scenario_12_deletion(Client(Node(programs, folder, 4)))


def scenario_12_deletion(client):
    """A deleted zone takes its records along."""
    client.node.cli("dns", "set", "a.example.com", "A", "10.0.0.1")
    client.node.cli("dns", "zone", "create", "example.com")
    until("the record", lambda: client.dig("a.example.com"))
    assert client.node.cli("dns", "zone", "rm", "example.com", "--records", "--yes")["deleted_records"] == 1
    until("the deletion", lambda: client.ask("a.example.com", "A").rcode() == dns.rcode.REFUSED)
    client.node.kill()


if __name__ == "__main__":
    main()
