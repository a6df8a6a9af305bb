"""Moves a running kube-apiserver from etcd to three nodes and back, as docs/move-from-etcd.md says."""

import http.client
import json
import signal
import sys
import threading
import time
from pathlib import Path

from servers import TLS, Cluster, Etcd, Process, bench_row, free_port, run, tls, until

PORT = free_port()
MAPS = "/api/v1/namespaces/default/configmaps"
Path("tokens.csv").write_text("secret,admin,1,system:masters\n")


def request(method, path, body=None):
    connection = http.client.HTTPSConnection("127.0.0.1", PORT, context=tls, timeout=60)
    headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
    connection.request(method, path, body and json.dumps(body), headers)
    return connection.getresponse()


def create(name):
    body = {"metadata": {"name": name}, "data": {"text": "x" * 2000}}
    until(name, lambda: request("POST", MAPS, body).status in (201, 409))


def listed():
    answer = until("a list", lambda: (found := request("GET", MAPS)).status == 200 and json.load(found))
    return {item["metadata"]["name"]: item["metadata"]["uid"] for item in answer["items"]}, answer["metadata"]["resourceVersion"]


def apiserver(urls):
    return Process(
        f"kube-apiserver --etcd-servers {','.join(urls)} --etcd-cafile ca.pem --etcd-certfile client.pem --etcd-keyfile client.key "
        f"--etcd-compaction-interval 0 --secure-port {PORT} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 "
        "--endpoint-reconciler-type none --tls-cert-file server.pem --tls-private-key-file server.key "
        "--token-auth-file tokens.csv --authorization-mode RBAC --service-account-issuer https://kubernetes.default.svc "
        "--service-account-key-file ca.key --service-account-signing-key-file ca.key"
    )


class Informer:
    """A cache as controllers have it. It continues its watch, and lists again only after the error 410."""

    def __init__(self):
        self.cache, self.version = listed()
        self.expiries = 0

    def watch(self):
        answer = request("GET", f"{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={self.version}")
        for event in map(json.loads, answer if answer.status == 200 else []):
            about = event["object"]["metadata"]
            if event["type"] == "ERROR":
                assert event["object"]["code"] == 410, event
                self.cache, self.version = listed()
                self.expiries += 1
                continue
            self.version = about["resourceVersion"]
            self.cache[about["name"]] = about["uid"]
            if event["type"] == "DELETED":
                del self.cache[about["name"]]
        return self.cache


def preflight(urls):
    """What kubeadm says of the store. Its other checks need a container runtime and a kubelet."""
    files = {"caFile": "ca.pem", "certFile": "client.pem", "keyFile": "client.key"}
    external = {"endpoints": urls} | {name: str(Path(file).resolve()) for name, file in files.items()}
    version = run("kubeadm version -o short").strip()
    node = {"criSocket": "unix:///absent", "imagePullPolicy": "Never"}
    parts = [
        {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": "192.0.2.1"}, "nodeRegistration": node},
        {"kind": "ClusterConfiguration", "kubernetesVersion": version, "etcd": {"external": external}},
    ]
    Path("kubeadm.yaml").write_text("\n---\n".join(json.dumps(part | {"apiVersion": "kubeadm.k8s.io/v1beta4"}) for part in parts))
    text = run("kubeadm init phase preflight --config kubeadm.yaml --ignore-preflight-errors all -v 1", None)
    assert "validating the external etcd version" in text, text
    return [line for line in text.splitlines() if "ExternalEtcd" in line]


def write():
    while not has_moved.wait(0.05):
        create(f"during-{len(acknowledged)}")
        acknowledged.append(time.monotonic())


old = Etcd()
server = apiserver([old.url])
for n in range(1000):
    create(f"before-{n}")
new = Cluster(f"--from-etcd {old.url} {TLS} --follow", "full:/registry/,read:compact_rev_key")
new.process.expect("following etcd")
acknowledged = []
has_moved = threading.Event()
writer = threading.Thread(target=write, daemon=True)
writer.start()
new.grow()
until("a write", lambda: acknowledged)
informer = Informer()
before = dict(informer.cache)
# The informer is offline during this deletion, and must still learn of it.
assert request("DELETE", f"{MAPS}/before-0").status == 200
del before["before-0"]

# After SIGTERM it would wait a minute for open watches.
server.end(signal.SIGKILL)
stopped = time.monotonic()
new.process.send_signal(signal.SIGINT)
new.process.expect("equal to etcd")
compared = time.monotonic()
server = apiserver(new.urls)
until("writes after the move", lambda: sum(at > compared for at in acknowledged) > 10)
has_moved.set()
writer.join()
pause = min(at for at in acknowledged if at > compared) - max(at for at in acknowledged if at <= compared)
print(f"time without writes: {pause:.1f} s, of which {compared - stopped:.1f} s to catch up and compare", flush=True)

after = listed()[0]
assert before.items() <= after.items() and "before-0" not in after
assert all(f"during-{n}" in after for n in range(len(acknowledged))), "an acknowledged write is lost"
until("the informer", lambda: informer.watch() == after)
create("after")
until("an event", lambda: "after" in informer.watch())
assert informer.expiries == 1, informer.expiries
print("the watch got the error 410 once, and has missed nothing", flush=True)

after = listed()[0]
server.end(signal.SIGKILL)
if sys.argv[1:] == ["bench"]:
    begun = time.monotonic()
    apiserver([old.url])
    create("restart")
    notes = [["catch up and compare", compared - stopped, "s"]]
    bench_row("kubernetes-move", "s", [pause], time.monotonic() - begun, "a restart on etcd", notes=notes)
    sys.exit()

assert not (complaints := preflight(new.urls)), complaints
print("kubeadm accepts the cluster", flush=True)

back = Etcd()
token = run(f"{new.cli} --quiet token create back --capability read:").strip()
mirror = Process(
    f"etcdctl --endpoints {new.gateway} --cacert ca.pem --user back:{token} --dial-timeout 60s "
    f"make-mirror --prefix /registry/ --dest-prefix /registry/ {back.gateway}"
)
count = lambda side: int(side.call("kv/range", key=b"/registry/", range_end=b"/registry0", count_only=True).get("count", 0))
until("the mirror", lambda: mirror.poll() is not None or count(back) >= count(new))
assert mirror.poll() is None, mirror.text()
apiserver([back.url])
assert listed()[0] == after
create("back")
print("kube-apiserver has all objects in a new etcd again")
