"""Uses the S3 API as programs with boto3 do: boto.py http://HOST:PORT, with an access key in the environment."""

import base64
import hashlib
import os
import socket
import sys
import threading
import urllib.error
import urllib.parse
import urllib.request

import boto3
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.exceptions import ClientError

s3 = boto3.client(
    "s3", endpoint_url=sys.argv[1], region_name="us-east-1", config=Config(signature_version="s3v4")
)


def refused(code, call, **arguments):
    """Checks that a call fails with a code of S3 or an HTTP status."""
    try:
        call(**arguments)
    except ClientError as error:
        found = (error.response["Error"]["Code"], error.response["ResponseMetadata"]["HTTPStatusCode"])
        assert code in found, f"{found} instead of {code}"
        return
    raise AssertionError(f"not refused with {code}")


def status(request):
    """The HTTP status of an answer."""
    try:
        return urllib.request.urlopen(request).status
    except urllib.error.HTTPError as error:
        return error.code


def buckets():
    s3.create_bucket(Bucket="films")
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["films"]
    s3.head_bucket(Bucket="films")
    refused(404, s3.head_bucket, Bucket="missing")
    refused("NoSuchBucket", s3.put_object, Bucket="missing", Key="a", Body=b"a")
    refused("BucketAlreadyOwnedByYou", s3.create_bucket, Bucket="films")


def objects():
    body = os.urandom(3_000_000)
    put = s3.put_object(
        Bucket="films", Key="a b/ü+.mkv", Body=body, ContentType="video/x", Metadata={"year": "1968"}
    )
    assert put["ETag"] == f'"{hashlib.md5(body).hexdigest()}"'
    got = s3.get_object(Bucket="films", Key="a b/ü+.mkv")
    assert got["Body"].read() == body
    assert (got["ContentType"], got["Metadata"], got["ETag"]) == ("video/x", {"year": "1968"}, put["ETag"])
    part = s3.get_object(Bucket="films", Key="a b/ü+.mkv", Range="bytes=1500000-2500000")
    assert part["Body"].read() == body[1_500_000:2_500_001]
    assert part["ContentRange"] == "bytes 1500000-2500000/3000000"
    assert s3.get_object(Bucket="films", Key="a b/ü+.mkv", Range="bytes=-5")["Body"].read() == body[-5:]
    refused("InvalidRange", s3.get_object, Bucket="films", Key="a b/ü+.mkv", Range="bytes=3000000-")
    refused(304, s3.get_object, Bucket="films", Key="a b/ü+.mkv", IfNoneMatch=put["ETag"])
    refused("NoSuchKey", s3.get_object, Bucket="films", Key="missing")
    refused(404, s3.head_object, Bucket="films", Key="missing")
    refused("BadDigest", s3.put_object, Bucket="films", Key="bad", Body=b"a", ContentMD5="1B2M2Y8AsgTpgAmY7PhCfg==")
    refused(404, s3.head_object, Bucket="films", Key="bad")
    s3.put_object(Bucket="films", Key="empty", Body=b"")
    assert s3.get_object(Bucket="films", Key="empty")["Body"].read() == b""
    copy = {"Bucket": "films", "Key": "a b/ü+.mkv"}
    s3.copy_object(Bucket="films", Key="copy", CopySource=copy)
    head = s3.head_object(Bucket="films", Key="copy")
    assert (head["ETag"], head["Metadata"]) == (put["ETag"], {"year": "1968"})
    s3.delete_object(Bucket="films", Key="copy")
    s3.delete_object(Bucket="films", Key="copy")


def conditions():
    won = []

    def write(number):
        try:
            s3.put_object(Bucket="films", Key="lock", Body=str(number).encode(), IfNoneMatch="*")
            won.append(number)
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 412, error

    threads = [threading.Thread(target=write, args=(number,)) for number in range(8)]
    [thread.start() for thread in threads]
    [thread.join() for thread in threads]
    lock = s3.get_object(Bucket="films", Key="lock")
    assert len(won) == 1 and lock["Body"].read() == str(won[0]).encode()
    s3.put_object(Bucket="films", Key="lock", Body=b"next", IfMatch=lock["ETag"])
    refused(412, s3.put_object, Bucket="films", Key="lock", Body=b"late", IfMatch=lock["ETag"])


def listing():
    s3.create_bucket(Bucket="tree")
    names = sorted([f"{a}/{b}" for a in "xyz" for b in range(7)] + ["a", "m=+ ü", "zz"], key=str.encode)
    for name in names:
        s3.put_object(Bucket="tree", Key=name, Body=b"")
    for size in [1, 2, 5, 1000]:
        for call, paging in [("list_objects_v2", {}), ("list_objects", {})]:
            pages = s3.get_paginator(call).paginate(Bucket="tree", PaginationConfig={"PageSize": size})
            found = [item["Key"] for page in pages for item in page.get("Contents", [])]
            assert found == names, (call, size, found)
            pages = s3.get_paginator(call).paginate(
                Bucket="tree", Delimiter="/", PaginationConfig={"PageSize": size}
            )
            pages = list(pages)
            found = [item["Key"] for page in pages for item in page.get("Contents", [])]
            shared = [item["Prefix"] for page in pages for item in page.get("CommonPrefixes", [])]
            assert (found, shared) == (["a", "m=+ ü", "zz"], ["x/", "y/", "z/"]), (call, size, found, shared)
    deleted = s3.delete_objects(Bucket="tree", Delete={"Objects": [{"Key": name} for name in names]})
    assert len(deleted["Deleted"]) == len(names)
    # An upload that was interrupted is not shown to the user, who could not end it.
    s3.create_multipart_upload(Bucket="tree", Key="interrupted")
    s3.delete_bucket(Bucket="tree")
    refused("BucketNotEmpty", s3.delete_bucket, Bucket="films")


def multipart():
    parts = [os.urandom(5 << 20), os.urandom(6 << 20), b"end"]
    place = {"Bucket": "films", "Key": "parts"}
    for key in ["a\0b", "a\x01"]:
        refused("InvalidArgument", s3.create_multipart_upload, Bucket="films", Key=key)
        refused("InvalidArgument", s3.put_object, Bucket="films", Key=key, Body=b"")
    upload = s3.create_multipart_upload(**place, ContentType="video/y")["UploadId"]
    assert [item["UploadId"] for item in s3.list_multipart_uploads(Bucket="films")["Uploads"]] == [upload]
    tags = []
    for number, part in enumerate(parts, 1):
        sent = s3.upload_part(**place, UploadId=upload, PartNumber=number, Body=part)
        tags.append({"PartNumber": number, "ETag": sent["ETag"]})
    listed = s3.list_parts(**place, UploadId=upload)["Parts"]
    assert [part["Size"] for part in listed] == [len(part) for part in parts]
    wrong = [dict(tags[0], ETag='"0"')] + tags[1:]
    refused("InvalidPart", s3.complete_multipart_upload, **place, UploadId=upload, MultipartUpload={"Parts": wrong})
    refused(
        "InvalidPartOrder", s3.complete_multipart_upload, **place, UploadId=upload, MultipartUpload={"Parts": tags[::-1]}
    )
    s3.put_object(**place, Body=b"old")
    refused(
        "PreconditionFailed", s3.complete_multipart_upload, **place, UploadId=upload, MultipartUpload={"Parts": tags},
        IfNoneMatch="*",
    )
    copied = {"PartNumber": 4, "CopySource": {"Bucket": "films", "Key": "parts"}, "CopySourceRange": "bytes=0-9"}
    refused("InvalidRange", s3.upload_part_copy, **place, UploadId=upload, **copied)
    done = s3.complete_multipart_upload(**place, UploadId=upload, MultipartUpload={"Parts": tags})
    again = s3.complete_multipart_upload(**place, UploadId=upload, MultipartUpload={"Parts": tags})
    md5 = hashlib.md5(b"".join(hashlib.md5(part).digest() for part in parts)).hexdigest()
    got = s3.get_object(**place)
    assert done["ETag"] == again["ETag"] == got["ETag"] == f'"{md5}-3"'
    assert got["Body"].read() == b"".join(parts) and got["ContentType"] == "video/y"
    aborted = s3.create_multipart_upload(**place)["UploadId"]
    s3.upload_part(**place, UploadId=aborted, PartNumber=1, Body=b"a")
    s3.abort_multipart_upload(**place, UploadId=aborted)
    refused("NoSuchUpload", s3.list_parts, **place, UploadId=aborted)


def links():
    link = s3.generate_presigned_url("get_object", {"Bucket": "films", "Key": "lock"}, ExpiresIn=60)
    assert urllib.request.urlopen(link).read() == b"next"
    put = s3.generate_presigned_url("put_object", {"Bucket": "films", "Key": "sent"}, ExpiresIn=60)
    urllib.request.urlopen(urllib.request.Request(put, data=b"by link", method="PUT"))
    assert s3.get_object(Bucket="films", Key="sent")["Body"].read() == b"by link"
    copy = urllib.request.Request(put, headers={"x-amz-copy-source": "/films/lock"}, method="PUT")
    assert status(copy) == 403
    assert s3.get_object(Bucket="films", Key="sent")["Body"].read() == b"by link"
    old = boto3.client("s3", endpoint_url=sys.argv[1], region_name="us-east-1", config=Config(signature_version="s3"))
    refused("InvalidRequest", old.list_objects_v2, Bucket="films")
    assert status(old.generate_presigned_url("get_object", {"Bucket": "films", "Key": "lock"})) == 200
    typed = old.generate_presigned_url("put_object", {"Bucket": "films", "Key": "sent", "ContentType": "a/b"})
    assert status(urllib.request.Request(typed, data=b"by link", headers={"content-type": "a/b"}, method="PUT")) == 200
    assert status(old.generate_presigned_url("list_objects", {"Bucket": "films"}).replace("/films?", "/films/?")) == 400
    for name, digest in [("X-Amz-Content-Sha256", hashlib.sha256(b"by link").hexdigest()),
                         ("x-amz-checksum-sha256", base64.b64encode(hashlib.sha256(b"by link").digest()).decode())]:
        bound = AWSRequest("PUT", f"{sys.argv[1]}/films/sent", params={name: digest})
        S3SigV4QueryAuth(boto3.Session().get_credentials(), "s3", "us-east-1", 60).add_auth(bound)
        sent = [status(urllib.request.Request(bound.url, data=body, method="PUT")) for body in [b"other", b"by link"]]
        assert sent == [400, 200], (name, sent)
    described = {"Bucket": "films", "Key": "described", "Metadata": {"a": "b"}}
    put = s3.generate_presigned_url("put_object", described, ExpiresIn=60)
    assert status(urllib.request.Request(put, data=b"a", headers={"x-amz-meta-a": "b"}, method="PUT")) == 200
    assert s3.head_object(Bucket="films", Key="described")["Metadata"] == {"a": "b"}
    for bad in [link[:-1] + ("0" if link[-1] != "0" else "1"), link.split("?")[0]]:
        assert status(bad) == 403


def rights():
    """The second access key has the capabilities read:films/lo and full:films/own/."""
    mine = boto3.client(
        "s3", endpoint_url=sys.argv[1], region_name="us-east-1", config=Config(signature_version="s3v4"),
        aws_access_key_id=os.environ["LIMITED_ID"], aws_secret_access_key=os.environ["LIMITED_SECRET"],
    )
    assert mine.get_object(Bucket="films", Key="lock")["Body"].read() == b"next"
    assert mine.list_objects_v2(Bucket="films", Prefix="lo")["KeyCount"] == 1
    mine.head_bucket(Bucket="films")
    mine.put_object(Bucket="films", Key="own/a", Body=b"a")
    mine.copy_object(Bucket="films", Key="own/b", CopySource={"Bucket": "films", "Key": "lock"})
    both = {"Objects": [{"Key": "own/a"}, {"Key": "lock"}]}
    for call, arguments in [
        (mine.get_object, {"Key": "sent"}),
        (mine.put_object, {"Key": "lock", "Body": b"a"}),
        (mine.list_objects_v2, {}),
        (mine.delete_objects, {"Delete": both}),
        (mine.copy_object, {"Key": "own/c", "CopySource": {"Bucket": "films", "Key": "sent"}}),
        (mine.delete_bucket, {}),
    ]:
        refused("AccessDenied", call, Bucket="films", **arguments)
    refused("AccessDenied", mine.list_buckets)
    assert mine.delete_objects(Bucket="films", Delete={"Objects": both["Objects"][:1]})["Deleted"]


def names():
    longest = "ü" * 512
    s3.put_object(Bucket="films", Key=longest, Body=b"long")
    assert s3.get_object(Bucket="films", Key=longest)["Body"].read() == b"long"
    assert s3.list_objects_v2(Bucket="films", Prefix=longest)["Contents"][0]["Key"] == longest
    refused("KeyTooLongError", s3.put_object, Bucket="films", Key=longest + "a", Body=b"")


def removal():
    """A bucket with objects is there all the time, also for those who try to remove it."""

    def remove():
        for _ in range(100):
            refused("BucketNotEmpty", s3.delete_bucket, Bucket="films")

    thread = threading.Thread(target=remove)
    thread.start()
    while thread.is_alive():
        s3.head_bucket(Bucket="films")


def checksums():
    place = {"Bucket": "films", "Key": "sum"}
    digest = base64.b64encode(hashlib.sha256(b"sum").digest()).decode()
    assert s3.put_object(**place, Body=b"sum", ChecksumAlgorithm="SHA256")["ChecksumSHA256"] == digest
    assert s3.head_object(**place, ChecksumMode="ENABLED")["ChecksumSHA256"] == digest
    assert s3.get_object(**place, ChecksumMode="ENABLED")["ChecksumSHA256"] == digest
    assert s3.get_object(**place, Range="bytes=0-1")["Body"].read() == b"su"
    assert s3.head_object(**place, Range="bytes=0-1")["ResponseMetadata"]["HTTPStatusCode"] == 206
    assert s3.get_object_tagging(**place)["TagSet"] == []


def unsupported():
    """What the server does not do is an error, and changes nothing."""
    place = {"Bucket": "films", "Key": "precious"}
    tag = s3.put_object(**place, Body=b"a", ACL="private", StorageClass="STANDARD")["ETag"]
    for options in [
        {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32},
        {"ServerSideEncryption": "aws:kms"},
        {"ServerSideEncryption": "AES256"},
        {"ACL": "public-read-write"},
        {"GrantRead": "id=a"},
    ]:
        refused("NotImplemented", s3.put_object, **place, Body=b"b", **options)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2087-06-01T00:00:00Z"}
    refused("InvalidRequest", s3.put_object, **place, Body=b"b", **lock)
    refused("InvalidArgument", s3.delete_object, **place, VersionId="no-such")
    refused("InvalidArgument", s3.get_object, **place, VersionId="no-such")
    moves = {"Status": "Enabled", "Filter": {}, "Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}
    refused("NotImplemented", s3.put_bucket_lifecycle_configuration, Bucket="films", LifecycleConfiguration={"Rules": [moves]})
    refused(416, s3.get_object, **place, PartNumber=2)
    for condition in [{"VersionId": "no-such"}, {"ETag": "0" * 32}]:
        answer = s3.delete_objects(Bucket="films", Delete={"Objects": [{"Key": "precious", **condition}]})
        assert answer["Errors"] and "Deleted" not in answer, answer
    assert s3.get_object(**place)["Body"].read() == b"a"
    answer = s3.delete_objects(Bucket="films", Delete={"Objects": [{"Key": "precious", "ETag": tag}]})
    assert "Errors" not in answer, answer


def outsiders():
    """An upload without a signature is refused before its bytes come."""
    address = urllib.parse.urlsplit(sys.argv[1])
    with socket.create_connection((address.hostname, address.port), timeout=20) as outsider:
        head = "POST /films HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999\r\n"
        form = "Content-Type: multipart/form-data; boundary=b\r\n\r\n--b\r\n"
        form += 'Content-Disposition: form-data; name="file"\r\n\r\n'
        outsider.sendall((head + form).encode())
        assert outsider.recv(12) == b"HTTP/1.1 403"


for check in [buckets, objects, conditions, listing, multipart, links, rights, names, removal, checksums, unsupported, outsiders]:
    check()
    print(check.__name__)
