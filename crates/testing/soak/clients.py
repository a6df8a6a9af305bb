"""Small clients for HTTP, S3 and NATS. They keep their connection to the steady node until it fails."""

import hashlib
import hmac
import http.client
import json
import socket
import time
import uuid

from members import STEADY, TIMEOUT_SECONDS, Failed, NotFound


class Http:
    def __init__(self, cluster, port, headers=None):
        address = ("127.0.0.1", cluster.ports[port, STEADY])
        self.connection = http.client.HTTPSConnection(*address, timeout=TIMEOUT_SECONDS, context=cluster.tls)
        self.host, self.headers = "%s:%d" % address, headers or {}

    def open(self, method, path, body=None, headers=None):
        """The response, whose body is not read yet."""
        try:
            self.connection.request(method, path, body, self.headers | (headers or {}))
            response = self.connection.getresponse()
        except Exception:
            self.connection.close()
            raise
        if response.status >= 400:
            error = NotFound if response.status == 404 else Failed
            raise error(f"{method} {path}: {response.status} {response.read()[:300]}")
        return response

    def send(self, method, path, body=None):
        return self.open(method, path, body).read()

    def json(self, method, path, body=None):
        return json.loads(self.send(method, path, body and json.dumps(body)) or "null")


class S3(Http):
    def __init__(self, cluster, key):
        super().__init__(cluster, "s3")
        self.key = key

    def send(self, method, path, body=None):
        """Signs with AWS Signature Version 4. The path must need no escapes, and have no query."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers = {"host": self.host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        names, scope = ";".join(headers), f"{now[:8]}/us-east-1/s3/aws4_request"
        lines = [method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names]
        digest = hashlib.sha256("\n".join([*lines, "UNSIGNED-PAYLOAD"]).encode()).hexdigest()
        signature = f"AWS4{self.key['AWS_SECRET_ACCESS_KEY']}".encode()
        for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{digest}"]:
            signature = hmac.digest(signature, text.encode(), "sha256")
        fields = f"Credential={self.key['AWS_ACCESS_KEY_ID']}/{scope},SignedHeaders={names}"
        headers["authorization"] = f"AWS4-HMAC-SHA256 {fields},Signature={signature.hex()}"
        return self.open(method, path, body, headers).read()


class Nats:
    def __init__(self, cluster):
        self.cluster, self.stream = cluster, None

    def connect(self):
        plain = socket.create_connection(("127.0.0.1", self.cluster.ports["nats", STEADY]), TIMEOUT_SECONDS)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        # The server sends its first line before TLS begins.
        with plain.makefile("rb") as first:
            first.readline()
        with self.cluster.tls.wrap_socket(plain, server_hostname="127.0.0.1") as secure:
            self.stream = secure.makefile("rwb")
        self.inbox = f"_INBOX.{uuid.uuid4().hex}"
        options = {"verbose": False, "headers": True, "no_responders": True, "auth_token": self.cluster.token}
        self.send(f"CONNECT {json.dumps(options)}", f"SUB {self.inbox}.* inbox")

    def close(self):
        stream, self.stream = self.stream, None
        if stream:
            stream.close()

    def send(self, *lines):
        if not self.stream:
            self.connect()
        self.stream.write("".join(f"{line}\r\n" for line in lines).encode())
        self.stream.flush()

    def receive(self):
        """The next message: its reply subject, its headers and its data."""
        while words := self.stream.readline().decode().split():
            if words[0] == "PING":
                self.send("PONG")
            elif words[0] == "-ERR":
                raise Failed(" ".join(words))
            elif words[0] in ("MSG", "HMSG"):
                data = self.stream.read(int(words[-1]) + 2)[:-2].decode()
                header_bytes = int(words[-2]) if words[0] == "HMSG" else 0
                return words[3], data[:header_bytes], data[header_bytes:]
        raise Failed("the NATS server has closed the connection")

    def request(self, subject, data, header=""):
        """The answer to a request. Each request has a new reply subject, as in the stock clients."""
        headers = "\r\n".join(filter(None, ["NATS/1.0", header])) + "\r\n\r\n"
        try:
            self.send()
            sizes = f"{len(headers)} {len(headers) + len(data)}"
            self.send(f"HPUB {subject} {self.inbox}.{uuid.uuid4().hex} {sizes}", headers + data)
            return self.receive()
        except Exception:
            # A late answer must not count for the next request.
            self.close()
            raise

    def json(self, subject, data, header=""):
        _, status, text = self.request(subject, data if isinstance(data, str) else json.dumps(data), header)
        answer = json.loads(text or '{"error": {}}')
        if "error" in answer:
            raise (NotFound if answer["error"].get("code") == 404 else Failed)(f"{subject}: {status}{text}")
        return answer
