"""addresses.py URL: buckets in host names. The node has the name s3.example.com."""

import http.client
import sys
from urllib.parse import urlsplit

import boto3
from botocore.config import Config

url = sys.argv[1]


def client(endpoint, style):
    config = Config(signature_version="s3v4", s3={"addressing_style": style})
    return boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1", config=config)


def link(endpoint, style, key):
    return client(endpoint, style).generate_presigned_url("put_object", {"Bucket": "bkt", "Key": key})


def send(method, link, body):
    # No resolver knows these names, so the request goes to the node's address.
    parts = urlsplit(link)
    connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=60)
    connection.request(method, f"{parts.path}?{parts.query}", body, {"Host": parts.netloc})
    return connection.getresponse()


s3 = client(url, "path")
for bucket in ["bkt", "logs"]:
    s3.create_bucket(Bucket=bucket)

places = [("localhost:9000", "virtual"), ("s3.example.com", "virtual"), ("s3.example.com", "path")]
for number, (host, style) in enumerate(places):
    assert send("PUT", link(f"http://{host}", style, f"logs/{number}"), b"line").status == 200
    assert s3.get_object(Bucket="bkt", Key=f"logs/{number}")["Body"].read() == b"line"
assert send("PUT", link("http://localhost:9000", "virtual", "readme.txt"), b"").status == 200
refused = send("PUT", link("http://other.example.com", "virtual", "logs/other"), b"line")
assert refused.status == 400 and b"--s3-names" in refused.read()
assert s3.list_objects_v2(Bucket="logs")["KeyCount"] == 0
assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["bkt", "logs"]
