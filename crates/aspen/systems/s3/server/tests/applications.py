"""The features of S3 that applications use. These tests run on any S3 server: set AWS_ENDPOINT_URL and an access key.

Tests with `limited` also need LIMITED_ID and LIMITED_SECRET, a key with write: and delete: for all buckets.
"""

import json
import os
import re
import time
import unittest
import uuid
from datetime import datetime, timedelta, timezone

import boto3
import requests
from botocore.config import Config
from botocore.exceptions import ClientError

URL = os.environ["AWS_ENDPOINT_URL"]
PAGE = "https://app.example.com"


def client(version="s3v4", **key):
    return boto3.client("s3", "us-east-1", config=Config(signature_version=version), **key)


def limited():
    return client(aws_access_key_id=os.environ["LIMITED_ID"], aws_secret_access_key=os.environ["LIMITED_SECRET"])


def in_days(days):
    return datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=days)


s3 = client()


class Case(unittest.TestCase):
    options = {}

    def setUp(self):
        self.name = f"b-{uuid.uuid4()}"
        self.bucket = {"Bucket": self.name}
        s3.create_bucket(**self.bucket, **self.options)

    def at(self, key, version=None):
        return {**self.bucket, "Key": key, **({"VersionId": version} if version else {})}

    def put(self, key, body="a", **options):
        return s3.put_object(**self.at(key), Body=body, **options).get("VersionId")

    def read(self, key, version=None):
        return s3.get_object(**self.at(key, version))["Body"].read().decode()

    def keys(self):
        return [item["Key"] for item in s3.list_objects_v2(**self.bucket).get("Contents", [])]

    def unsigned(self, path, method="GET", **options):
        return requests.request(method, f"{URL}/{self.name}{path}", timeout=60, **options)

    def statuses(self, *paths):
        return [self.unsigned(path).status_code for path in paths]

    def refused(self, code, call, **arguments):
        with self.assertRaises(ClientError) as caught:
            call(**arguments)
        self.assertEqual(caught.exception.response["Error"]["Code"], code)

    def policy(self, path="/public/*", **fields):
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.name}{path}"}
        return json.dumps({"Version": "2012-10-17", "Statement": [statement | fields]})

    def versioning(self, status):
        s3.put_bucket_versioning(**self.bucket, VersioningConfiguration={"Status": status})
        self.assertEqual(s3.get_bucket_versioning(**self.bucket)["Status"], status)


class Public(Case):
    def test_a_policy_opens_a_prefix_to_readers(self):
        self.put("public/a")
        self.put("private")
        self.refused("NoSuchBucketPolicy", s3.get_bucket_policy, **self.bucket)
        s3.put_bucket_policy(**self.bucket, Policy=self.policy())
        self.assertIn("public/*", s3.get_bucket_policy(**self.bucket)["Policy"])
        self.assertEqual(self.statuses("/public/a", "/public/a?v=2", "/private", "", "/public/a?acl"), [200, 200, 403, 403, 403])
        self.assertEqual([self.unsigned("/public/a", it).status_code for it in ["HEAD", "PUT", "DELETE"]], [200, 403, 403])
        s3.delete_bucket_policy(**self.bucket)
        self.assertEqual(self.statuses("/public/a"), [403])

    def test_a_policy_opens_a_list(self):
        self.put("public/a")
        condition = {"StringLike": {"s3:prefix": "public/*"}}
        s3.put_bucket_policy(**self.bucket, Policy=self.policy("", Action="s3:ListBucket", Condition=condition))
        self.assertEqual(self.statuses("?prefix=public/", "?list-type=2&prefix=public/", "", "/public/a"), [200, 200, 403, 403])

    def test_an_acl_opens_one_object_and_no_copy_or_successor(self):
        self.put("a", ACL="public-read")
        s3.copy_object(**self.at("copy"), CopySource=self.at("a"))
        self.assertEqual(self.statuses("/a", "/copy", "/missing"), [200, 403, 403])
        acl = s3.get_object_acl(**self.at("a"))
        s3.put_object_acl(**self.at("copy"), AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"]})
        self.put("a")
        self.assertEqual(self.statuses("/a", "/copy"), [403, 200])
        s3.put_object_acl(**self.at("copy"), ACL="private")
        self.assertEqual(self.statuses("/copy"), [403])

    def test_a_link_of_either_version_uploads_a_public_object(self):
        for version in ["s3", "s3v4"]:
            link = client(version).generate_presigned_url("put_object", self.at(version) | {"ACL": "public-read"})
            headers = {"x-amz-acl": "public-read"} if version == "s3v4" else {}
            self.assertEqual(requests.put(link, b"a" * 99_999, headers=headers).status_code, 200)
            self.assertEqual(len(self.unsigned(f"/{version}").content), 99_999)

    def test_old_versions_of_a_public_object_stay_private(self):
        self.versioning("Enabled")
        s3.put_bucket_policy(**self.bucket, Policy=self.policy())
        old = self.put("public/a", "secret")
        self.put("public/a")
        self.assertEqual(self.statuses("/public/a", f"/public/a?versionId={old}", "?versions"), [200, 403, 403])

    def test_a_block_closes_the_bucket(self):
        self.put("a", ACL="public-read")
        self.put("public/a")
        s3.put_bucket_policy(**self.bucket, Policy=self.policy())
        block = dict.fromkeys(["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"], True)
        s3.put_public_access_block(**self.bucket, PublicAccessBlockConfiguration=block)
        self.assertEqual(s3.get_public_access_block(**self.bucket)["PublicAccessBlockConfiguration"], block)
        self.assertEqual(self.statuses("/a", "/public/a"), [403, 403])
        self.refused("AccessDenied", self.put, key="b", ACL="public-read")
        self.refused("AccessDenied", s3.put_bucket_policy, **self.bucket, Policy=self.policy())
        s3.delete_public_access_block(**self.bucket)
        self.refused("NoSuchPublicAccessBlockConfiguration", s3.get_public_access_block, **self.bucket)
        self.assertEqual(self.statuses("/a", "/public/a"), [200, 200])

    def test_a_limited_key_that_cannot_read_publishes_nothing(self):
        self.put("a")
        self.refused("AccessDenied", limited().put_bucket_policy, **self.bucket, Policy=self.policy())
        self.refused("AccessDenied", limited().put_object_acl, **self.at("a"), ACL="public-read")
        self.refused("AccessDenied", limited().list_object_versions, **self.bucket)

    def test_cors_rules_apply_at_once(self):
        asked = {"Origin": PAGE, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "content-type"}
        preflight = lambda **other: self.unsigned("/a", "OPTIONS", headers=asked | other)
        rule = {"AllowedOrigins": ["https://*.example.com"], "AllowedMethods": ["PUT"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
        s3.put_bucket_cors(**self.bucket, CORSConfiguration={"CORSRules": [rule]})
        self.assertEqual(s3.get_bucket_cors(**self.bucket)["CORSRules"], [rule])
        self.assertEqual(preflight().headers["Access-Control-Allow-Origin"], PAGE)
        for other in [{"Origin": "https://example.org"}, {"Access-Control-Request-Method": "DELETE"}]:
            self.assertNotIn("Access-Control-Allow-Origin", preflight(**other).headers)
        stored = requests.put(s3.generate_presigned_url("put_object", self.at("a")), b"a", headers={"Origin": PAGE})
        self.assertEqual((stored.status_code, stored.headers["Access-Control-Expose-Headers"]), (200, "ETag"))
        s3.delete_bucket_cors(**self.bucket)
        self.assertEqual(preflight().status_code, 403)


class Versions(Case):
    def test_a_deletion_and_an_overwrite_can_be_undone(self):
        self.put("a", "0")
        self.versioning("Enabled")
        first, second = self.put("a", "1"), self.put("a", "2")
        marker = s3.delete_object(**self.at("a"))
        self.assertTrue(marker["DeleteMarker"])
        self.assertEqual(self.keys(), [])
        self.refused("NoSuchKey", self.read, key="a")
        self.assertEqual([self.read("a", it) for it in ["null", first, second]], ["0", "1", "2"])
        self.refused("BucketNotEmpty", s3.delete_bucket, **self.bucket)
        s3.delete_object(**self.at("a", marker["VersionId"]))
        self.assertEqual(self.read("a"), "2")
        s3.copy_object(**self.at("a"), CopySource=self.at("a", first))
        s3.delete_object(**self.at("a", first))
        self.refused("NoSuchVersion", self.read, key="a", version=first)
        listed = s3.list_object_versions(**self.bucket)["Versions"]
        self.assertEqual([(self.read("a", it["VersionId"]), it["IsLatest"]) for it in listed], [("1", True), ("2", False), ("0", False)])

    def test_a_suspended_bucket_replaces_only_the_null_version(self):
        self.put("a", "0")
        for status, body in [("Enabled", "1"), ("Suspended", "2"), ("Suspended", "3"), ("Enabled", "4")]:
            self.versioning(status)
            self.put("a", body)
        for body in "431":
            latest = s3.get_object(**self.at("a"))
            self.assertEqual(latest["Body"].read().decode(), body)
            s3.delete_object(**self.at("a", latest.get("VersionId", "null")))
        s3.delete_bucket(**self.bucket)

    def test_pages_have_each_version_once_also_while_they_are_deleted(self):
        self.versioning("Enabled")
        written = [(key, self.put(key)) for key in ["a", "a", "a", "a b", "b/1", "b/1", "b/2", "c", "c", "c"]]
        written += [(key, s3.delete_object(**self.at(key))["VersionId"]) for key in ["a", "b/2", "d/1"]]
        pages = lambda size, **options: s3.get_paginator("list_object_versions").paginate(
            **self.bucket, PaginationConfig={"PageSize": size}, **options
        )
        versions = lambda page: [(it["Key"], it["VersionId"]) for it in page.get("Versions", []) + page.get("DeleteMarkers", [])]
        in_order = re.findall("<Key>(.*?)</Key>", requests.get(s3.generate_presigned_url("list_object_versions", dict(self.bucket))).text)
        self.assertEqual((len(in_order), in_order[:5]), (len(written), ["a"] * 4 + ["a%20b"]))
        for size in [1, 2, 3, 1000]:
            self.assertCountEqual([it for page in pages(size) for it in versions(page)], written)
            folders = [it["Prefix"] for page in pages(size, Delimiter="/") for it in page.get("CommonPrefixes", [])]
            self.assertEqual(folders, ["b/", "d/"])
        for page in pages(2):
            s3.delete_objects(**self.bucket, Delete={"Objects": [{"Key": key, "VersionId": it} for key, it in versions(page)]})
        s3.delete_bucket(**self.bucket)

    def test_an_upload_in_parts_is_a_version_with_its_tags_and_acl(self):
        self.versioning("Enabled")
        old = self.put("a", "old")
        upload = {**self.at("a"), "UploadId": s3.create_multipart_upload(**self.at("a"), Tagging="k=v", ACL="public-read")["UploadId"]}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body="new")["ETag"]}
        new = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})["VersionId"]
        self.assertEqual([self.read("a", old), self.read("a", new), self.unsigned("/a").text], ["old", "new", "new"])
        self.assertEqual(s3.get_object_tagging(**self.at("a"))["TagSet"], [{"Key": "k", "Value": "v"}])


class Locks(Case):
    options = {"ObjectLockEnabledForBucket": True}

    def test_nobody_removes_a_version_in_compliance_mode(self):
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 2}}}
        s3.put_object_lock_configuration(**self.bucket, ObjectLockConfiguration=lock)
        self.assertEqual(s3.get_object_lock_configuration(**self.bucket)["ObjectLockConfiguration"], lock)
        version = self.at("a", self.put("a", "kept"))
        self.put("a", "ransom")
        s3.delete_object(**self.at("a"))
        self.refused("AccessDenied", s3.delete_object, **version, BypassGovernanceRetention=True)
        many = s3.delete_objects(**self.bucket, Delete={"Objects": [{"Key": "a", "VersionId": version["VersionId"]}]})
        self.assertEqual(many["Errors"][0]["Code"], "AccessDenied")
        for mode, days in [("COMPLIANCE", 1), ("GOVERNANCE", 3)]:
            retention = {"Mode": mode, "RetainUntilDate": in_days(days)}
            self.refused("AccessDenied", s3.put_object_retention, **version, Retention=retention, BypassGovernanceRetention=True)
        self.refused("InvalidBucketState", self.versioning, status="Suspended")
        longer = {"Mode": "COMPLIANCE", "RetainUntilDate": in_days(3)}
        s3.put_object_retention(**version, Retention=longer)
        self.assertEqual(s3.get_object_retention(**version)["Retention"], longer)
        self.assertEqual(s3.head_object(**version)["ObjectLockRetainUntilDate"], longer["RetainUntilDate"])
        self.assertEqual(self.read("a", version["VersionId"]), "kept")

    def test_governance_and_a_legal_hold_end_on_request(self):
        lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": in_days(1), "ObjectLockLegalHoldStatus": "ON"}
        version = self.at("a", self.put("a", **lock))
        self.assertEqual(s3.get_object_legal_hold(**version)["LegalHold"], {"Status": "ON"})
        self.refused("AccessDenied", s3.delete_object, **version, BypassGovernanceRetention=True)
        s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
        self.refused("AccessDenied", s3.delete_object, **version)
        s3.delete_object(**version, BypassGovernanceRetention=True)
        s3.delete_bucket(**self.bucket)

    def test_an_upload_link_changes_no_lock(self):
        version = self.at("a", self.put("a", ObjectLockLegalHoldStatus="ON"))
        link = client("s3").generate_presigned_url("put_object", self.at("a"))
        requests.put(f"{link}&legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
        self.assertEqual(s3.get_object_legal_hold(**version)["LegalHold"], {"Status": "ON"})

    def test_a_limited_key_ends_no_lock_and_destroys_no_version(self):
        self.refused("AccessDenied", limited().delete_object, **self.at("b", self.put("b")))
        limited().delete_object(**self.at("b", limited().delete_object(**self.at("b"))["VersionId"]))
        version = self.at("a", self.put("a", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=in_days(1)))
        self.refused("AccessDenied", limited().delete_object, **version, BypassGovernanceRetention=True)
        self.refused("AccessDenied", limited().put_object_legal_hold, **version, LegalHold={"Status": "OFF"})


class Tags(Case):
    def test_tags_are_stored_copied_and_replaced(self):
        tags = lambda key: {it["Key"]: it["Value"] for it in s3.get_object_tagging(**self.at(key))["TagSet"]}
        self.put("none", Tagging="")
        self.put("a", Tagging="k=a%20b&e=")
        s3.copy_object(**self.at("same"), CopySource=self.at("a"))
        s3.copy_object(**self.at("other"), CopySource=self.at("a"), TaggingDirective="REPLACE", Tagging="n=1")
        s3.put_object_tagging(**self.at("a"), Tagging={"TagSet": [{"Key": "x", "Value": "y"}]})
        self.assertEqual([tags(it) for it in ["none", "same", "other", "a"]], [{}, {"k": "a b", "e": ""}, {"n": "1"}, {"x": "y"}])
        s3.delete_object_tagging(**self.at("a"))
        self.assertEqual(tags("a"), {})
        self.refused("NoSuchTagSet", s3.get_bucket_tagging, **self.bucket)
        s3.put_bucket_tagging(**self.bucket, Tagging={"TagSet": [{"Key": "team", "Value": "web"}]})
        self.assertEqual(s3.get_bucket_tagging(**self.bucket)["TagSet"], [{"Key": "team", "Value": "web"}])


class Lifecycle(Case):
    def rules(self, *rules):
        s3.put_bucket_lifecycle_configuration(**self.bucket, LifecycleConfiguration={"Rules": list(rules)})

    def test_rules_are_read_back(self):
        rule = {"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}}
        self.rules(rule)
        self.assertEqual(s3.get_bucket_lifecycle_configuration(**self.bucket)["Rules"], [rule])
        s3.delete_bucket_lifecycle(**self.bucket)
        self.refused("NoSuchLifecycleConfiguration", s3.get_bucket_lifecycle_configuration, **self.bucket)

    def test_expired_objects_are_removed(self):
        for key in ["keep", "tmp/a", "tmp/b"]:
            self.put(key)
        self.rules({"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}})
        deadline = time.monotonic() + 60
        while len(self.keys()) > 1 and time.monotonic() < deadline:
            time.sleep(0.1)
        self.assertEqual(self.keys(), ["keep"])


class Forms(Case):
    def send(self, form, body=b"image", **fields):
        files = {"file": ("cat.png", body)}
        return requests.post(form["url"], form["fields"] | fields, files=files, allow_redirects=False, timeout=60)

    def test_a_form_stores_its_file(self):
        body = os.urandom(3_000_000)
        fields = {"Content-Type": "image/png", "x-amz-meta-by": "ann", "success_action_status": "201"}
        for version in ["s3v4", "s3"]:
            form = client(version).generate_presigned_post(self.name, version + "/${filename}", dict(fields), [dict([it]) for it in fields.items()])
            self.assertEqual(self.send(form, body).status_code, 201)
            stored = s3.get_object(**self.at(f"{version}/cat.png"))
            self.assertEqual((stored["ContentType"], stored["Metadata"]), ("image/png", {"by": "ann"}))
            self.assertTrue(stored["Body"].read() == body)

    def test_a_form_redirects(self):
        redirect = {"success_action_redirect": f"{PAGE}/done"}
        sent = self.send(s3.generate_presigned_post(self.name, "a", dict(redirect), [redirect]))
        self.assertEqual(sent.status_code, 303)
        self.assertTrue(sent.headers["Location"].startswith(f"{PAGE}/done?bucket={self.name}&"))

    def test_a_form_does_only_what_was_signed(self):
        form = s3.generate_presigned_post(self.name, "up/${filename}", Conditions=[["content-length-range", 2, 9]])
        for fields in [{"key": "other"}, {"acl": "public-read"}, {"x-amz-signature": "0" * 64}]:
            self.assertEqual(self.send(form, **fields).status_code, 403, fields)
        self.assertEqual([self.send(form, body).status_code for body in [b"1", b"0123456789"]], [400, 400])
        self.assertEqual(self.send(s3.generate_presigned_post(self.name, "a", ExpiresIn=-60)).status_code, 403)
        self.assertEqual(self.send({"url": form["url"], "fields": {"key": "a"}}).status_code, 403)
        self.assertEqual(self.keys(), [])
        self.assertEqual(self.send(form, key="up/" + "${filename}" * 200).status_code, 400)
        sent = self.send(form, key="up/a b#")
        self.assertEqual((sent.status_code, sent.headers["Location"]), (204, f"{URL}/{self.name}/up/a%20b%23"))


if __name__ == "__main__":
    unittest.main()
