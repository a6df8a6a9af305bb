"""`aspen import s3` with SeaweedFS as the source."""

import io
import json
import random

import boto3

from servers import Case, wait

KEY = {"AWS_ACCESS_KEY_ID": "old", "AWS_SECRET_ACCESS_KEY": "old-secret"}


def client(port, key, secret):
    address = f"http://127.0.0.1:{port}"
    return boto3.client("s3", "us-east-1", endpoint_url=address, aws_access_key_id=key, aws_secret_access_key=secret)


class S3(Case):
    def move(self, flags="", code=0):
        return self.report(f"s3 http://127.0.0.1:9000/media --to http://127.0.0.1:9001 {flags}", code, **KEY)

    def test_a_bucket_moves_and_a_repetition_keeps_what_clients_wrote(self):
        user = {"name": "old", "credentials": [{"accessKey": "old", "secretKey": "old-secret"}], "actions": ["Admin"]}
        (self.folder / "users.json").write_text(json.dumps({"identities": [user]}))
        self.start("weed server -dir=. -ip=127.0.0.1 -volume.max=30 -s3 -s3.port=9000 -s3.config=users.json")
        old = client(9000, *KEY.values())
        new = client(9001, *(line.split("=")[1] for line in self.sh("aspen s3 key create").split()))
        wait(lambda: old.create_bucket(Bucket="media"))
        wait(lambda: old.put_object(Bucket="media", Key="empty", Body=b"x" * 10_000))
        objects = {"empty": b"", "a b+c%20&?#/\u00fc.txt": b"odd", "film": random.Random(1).randbytes(40 << 20)}
        headers = {"ContentType": "video/mp4", "CacheControl": "max-age=60", "Metadata": {"owner": "ann lee"}}
        for key, body in objects.items():
            old.upload_fileobj(io.BytesIO(body), "media", key, ExtraArgs=dict(headers))
        for number in range(1_001):
            old.put_object(Bucket="media", Key=f"many/{number}", Body=b"first")

        self.assertEqual(self.move("--dry-run")["copied"], 1_004)
        self.assertEqual(new.list_buckets()["Buckets"], [])
        self.assertEqual(self.move()["copied"], 1_004)
        for key, body in objects.items():
            found = new.get_object(Bucket="media", Key=key)
            self.assertTrue(found["Body"].read() == body, key)
            del found["Metadata"]["imported-etag"]
            self.assertEqual({name: found[name] for name in headers}, headers)

        old.put_object(Bucket="media", Key="many/1", Body=b"there")
        old.delete_object(Bucket="media", Key="many/2")
        new.copy_object(Bucket="media", Key="many/3", CopySource="media/empty")
        again = self.move(code=1)
        self.assertEqual([again["copied"], again["different"], again["only_here"]], [1, 1, 1])
        read = lambda key: new.get_object(Bucket="media", Key=key)["Body"].read()
        self.assertEqual([read("many/1"), read("many/3")], [b"there", b""])
        self.move("--force")
        self.assertEqual(read("many/3"), b"first")
        self.assertEqual(self.sh("aspen s3 key ls").count("ASPEN"), 1)
