"""The time of each page at a follower, with 1,000,000 keys, 100,000 jobs and 100,000 objects. BENCH_PERCENT scales these."""

import http.client
import os
import ssl
import statistics
import time

from cluster import Cluster
from nodes import eventually, report
from test_first_week import add_data

PERCENT = int(os.environ.get("BENCH_PERCENT", 100))
PAGES = """/ /keys /keys?prefix=flat/ /keys?prefix=tree/ /keys/key?key=flat/7 /secrets /files /logs /daemons /jobs /jobs?status=failed
           /jobs?status=pending /jobs?type=a /repos /people /audit /sql /tables /tables/open_jobs /tables/open_jobs?q=absent
           /tables/s3_objects /tables/s3_objects?q=absent /keys?q=absent /keys/key?key=absent /keys/key?key=shop/config /keys/new
           /secrets?path=shop/ /secrets/secret?path=shop/db /policies /policies/policy?name=aspen-developer /roles /roles/role?name=shop
           /people/person?name=admin /people/rights?name=admin /audit?q=absent /dns /dns?q=absent /dns/zones
           /dns/record?name=www.shop.test&type=A /event-hooks /event-hooks/hook?name=a /buckets /buckets/bucket?name=bench /buckets/keys
           /volumes /volumes/volume?name=shop /queues /queues/queue?name=shop/orders /schedules /schedules/schedule?name=shop.nightly
           /jobs?tag=absent /logs/log?name=shop/clicks /logs/consumers /daemons/daemon?name=shop /repos/shop/app /repos/shop/app/settings
           /repos/shop/app/patches/new /repos/shop/app/patches/2 /repos/shop/app/runs""".split()


def add_keys(cluster, pattern, count):
    for start in range(0, count, 50_000):
        numbers = range(start, min(start + 50_000, count))
        cluster.cli("--timeout", "5m", "kv", "import", "-", input="".join(f"{pattern.format(n)}={n}\n" for n in numbers))


def fill(cluster):
    # Hooks submit jobs far faster than a process for each.
    for name in "ab":
        cluster.cli("hook", "create", name, "--on", "kv:job/*", "--job", name)
    add_keys(cluster, "job/{}", 500 * PERCENT)
    pending = lambda: time.sleep(2) or sum(it["pending"] for it in cluster.json("job", "status")["items"])
    eventually(lambda: pending() >= 1_000 * PERCENT, 900)
    add_keys(cluster, "flat/{}", 5_000 * PERCENT)
    add_keys(cluster, "tree/{}/leaf", 4_500 * PERCENT)
    key = dict(line.split("=", 1) for line in cluster.cli("s3", "key", "create").split())
    put = ["curl", "-ksSfZ", "--parallel-max", 8, "-XPUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
           "-u", "{AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}".format(**key)]
    bucket = f"https://127.0.0.1:{9000 + cluster.leader()}/bench"
    cluster.run(*put, bucket)
    # Each object has other bytes, and so its own blob.
    options = f'insecure\nsilent\nfail\nretry 5\nrequest PUT\naws-sigv4 "{put[6]}"\nheader "{put[8]}"\nuser "{put[10]}"\n'
    for start in range(0, 1_000 * PERCENT, 1_000):
        uploads = (f'{options}url "{bucket}/{n}"\ndata {n}\n' for n in range(start, start + 1_000))
        cluster.run(*put[:4], "-K", "-", input="next\n".join(uploads))


def get(connection, path, cookie=""):
    start = time.monotonic()
    connection.request("GET", path, headers={"Cookie": cookie})
    response = connection.getresponse()
    response.read()
    return response, 1_000 * (time.monotonic() - start)


with Cluster() as cluster:
    add_data(cluster)
    fill(cluster)
    connection = http.client.HTTPSConnection("127.0.0.1", 7080 + (cluster.leader() + 1) % 3, context=ssl._create_unverified_context())
    login, _ = get(connection, "/" + cluster.cli("console").strip().split("/", 3)[3])
    cookie = next(it for it in login.headers.get_all("Set-Cookie") if "session=" in it).split(";")[0]
    medians = []
    for path in PAGES:
        responses, times = zip(*(get(connection, path, cookie) for _ in range(9)))
        print(f"{path:40} HTTP {responses[-1].status}   first {times[0]:7.1f} ms   median {statistics.median(times):7.1f} ms", flush=True)
        status = 404 if path.endswith("key=absent") else 200
        assert all(it.status == status for it in responses), f"the page {path[1:]} failed"
        medians.append(statistics.median(times))
    report("console-page", "ms", max(medians))
