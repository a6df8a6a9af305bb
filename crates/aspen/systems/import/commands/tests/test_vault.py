"""`aspen import vault` with HashiCorp's Vault as the source. The tests run the steps that the import prints."""

import json
import urllib.error
import urllib.request

from servers import Case, wait

OLD = "http://127.0.0.1:8200"
NEW = "http://127.0.0.1:8201"
TEXT = "c2VjcmV0"
CIPHERS = ["aes128-gcm96", "aes256-gcm96", "chacha20-poly1305"]
SIGNERS = ["ed25519", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048", "rsa-4096"]


def caller(address, own_token):
    def call(path, body=None, method=None, token=own_token, status=200):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{address}/v1/{path}", data, {"X-Vault-Token": token}, method=method)
        try:
            answer = urllib.request.urlopen(request, timeout=120)
        except urllib.error.HTTPError as refusal:
            answer = refusal
        with answer:
            found = json.loads(answer.read() or "{}")
        assert (200 if answer.status == 204 else answer.status) == status, (address, path, body, found)
        return found.get("auth") or found.get("data")

    return call


class Vault(Case):
    def setUp(self):
        super().setUp()
        self.start("vault server -dev -dev-no-store-token -dev-root-token-id=root")
        token = (self.folder / "node/secrets-root-token").read_text().strip()
        self.env |= {"VAULT_ADDR": NEW, "VAULT_TOKEN": token}
        self.old, self.new = caller(OLD, "root"), caller(NEW, token)
        wait(lambda: self.old("secret/config"))
        # This token cannot change the source.
        self.old("sys/policies/acl/reader", {"policy": 'path "*" { capabilities = ["read", "list"] }'})
        self.reader = self.old("auth/token/create", {"policies": ["reader"]})["client_token"]

    def move(self, flags="", code=0):
        return self.report(f"vault {OLD} {flags}", code, VAULT_TOKEN=self.reader)

    def follow(self, report, prefix, **variables):
        commands = [line for step in report["steps"] if step["path"].startswith(prefix) for line in step["commands"]]
        self.assertTrue(commands, report)
        self.sh("\n".join([f'old() {{ VAULT_ADDR={OLD} VAULT_TOKEN=root vault "$@"; }}', *commands]), **variables)

    def test_secrets_keep_their_versions_and_changes_on_both_sides_survive(self):
        old, new = self.old, self.new
        old("sys/mounts/team/plain", {"type": "kv"})
        old("team/plain/a%20b/%C3%BC%3F", {"pin": 7, "ttl": "1h"})
        for number in range(1, 14):
            old("secret/data/app/db", {"data": {"password": f"p{number}"}})
        old("secret/delete/app/db", {"versions": [5]})
        old("secret/destroy/app/db", {"versions": [6]})
        old("secret/metadata/app/db", {"custom_metadata": {"owner": "ann"}, "cas_required": True})
        for name in ["there", "here", "both", "gone", "removed"]:
            old(f"secret/data/{name}", {"data": {"from": "first"}})

        old("secret/config", {"delete_version_after": "24h"})

        mounts = new("sys/mounts")
        self.move("--dry-run")
        self.assertEqual(new("sys/mounts"), mounts)
        new("secret/data/here", status=404)
        new("sys/policies/acl/reader", status=404)

        report = self.move()
        self.assertEqual(new("team/plain/a%20b/%C3%BC%3F"), {"pin": 7, "ttl": "1h"})
        before, after = (side("secret/data/app/db?version=4") for side in [old, new])
        self.assertEqual(after["data"], {"password": "p4"})
        self.assertEqual(after["metadata"]["created_time"][:19], before["metadata"]["created_time"][:19])
        self.assertEqual(after["metadata"]["custom_metadata"], {"owner": "ann"})
        self.assertEqual(after["metadata"]["deletion_time"], "")
        new("secret/data/app/db?version=5", status=404)
        self.follow(report, "secret/")

        for side, name in [(old, "there"), (old, "both"), (new, "here"), (new, "both")]:
            side(f"secret/data/{name}", {"data": {"from": "old" if side is old else "new"}})
        old("secret/metadata/gone", method="DELETE")
        new("secret/metadata/removed", method="DELETE")
        report = self.move(code=1)
        self.assertEqual(list(report["problems"]), ["secret/metadata/both"])
        self.assertEqual(report["kept"], ["secret/metadata/here", "secret/metadata/removed"])
        origins = lambda: [new(f"secret/data/{name}")["data"]["from"] for name in ["there", "here", "both"]]
        self.assertEqual(origins(), ["old", "new", "new"])
        self.assertEqual(new("secret/data/app/db?version=5")["data"], {"password": "p5"})
        self.follow(report, "secret/")
        new("secret/data/gone", status=404)
        self.move("--force secret/")
        self.assertEqual(origins(), ["old", "first", "old"])
        new("secret/data/app/db", {"data": {"password": "p14"}}, status=400)
        new("secret/data/app/db", {"data": {"password": "p14"}, "options": {"cas": 13}})

    def test_programs_log_in_as_before_and_gain_no_right(self):
        old, new = self.old, self.new
        for path, kind in [("ci", "approle"), ("github", "jwt"), ("kubernetes", "kubernetes"), ("userpass", "userpass")]:
            old(f"sys/auth/{path}", {"type": kind})
        own = "{{identity.entity.aliases.%s.metadata.role_name}}" % old("sys/auth")["ci/"]["accessor"]
        old("sys/policies/acl/own", {"policy": 'path "secret/data/%s" { capabilities = ["read"] }' % own})
        old("sys/policies/acl/wrapped", {"policy": 'path "secret/*" { min_wrapping_ttl = "1s" }'})
        old("auth/ci/role/shop", {"token_policies": ["own"], "token_ttl": "20m", "token_bound_cidrs": "127.0.0.1"})
        old("auth/ci/role/strict", {"token_policies": ["own", "wrapped"]})
        old("auth/token/roles/nomad", {"allowed_policies": ["own"], "orphan": True, "token_period": "72h"})
        authority = self.sh("openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=kube -keyout kube.key")
        old("auth/github/config", {"jwt_validation_pubkeys": [self.sh("openssl pkey -in kube.key -pubout")]})
        old("auth/github/role/deploy", {
            "role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], "bound_claims": {"ref": "main"},
        })
        old("auth/kubernetes/config", {
            "kubernetes_host": "https://127.0.0.1:6443", "kubernetes_ca_cert": authority, "token_reviewer_jwt": "a.b.c",
        })
        old("auth/kubernetes/role/shop", {"bound_service_account_names": "shop", "bound_service_account_namespaces": "*"})
        for name in ["shop", "bank"]:
            old(f"secret/data/{name}", {"data": {"name": name}})
        login = old("auth/ci/role/shop/role-id") | {"secret_id": old("auth/ci/role/shop/secret-id", {})["secret_id"]}

        for flags in ["--dry-run", ""]:
            report = self.move(flags, code=1)
            self.assertEqual(list(report["problems"]), ["auth/ci/role/strict", "sys/policies/acl/wrapped"], report)
        new("auth/ci/role/strict", status=404)
        self.follow(report, "auth/", SECRET_ID=login["secret_id"], POLICY="own", TOKEN_REVIEWER_JWT="a.b.c")
        auth = new("auth/ci/login", login, token="")
        self.assertEqual(auth["lease_duration"], 1200)
        new("secret/data/shop", token=auth["client_token"])
        new("secret/data/bank", token=auth["client_token"], status=403)

        new("sys/policies/acl/wrapped", {"policy": 'path "secret/*" { capabilities = ["deny"] }'})
        steps = [step["path"] for step in self.move()["steps"]]
        self.assertEqual(steps, ["auth/ci/role/shop", "auth/token/", "auth/userpass/", "secret/"])
        new("auth/ci/role/strict")

    def test_ciphertexts_and_signatures_work_on_both_sides(self):
        old, new = self.old, self.new
        old("sys/mounts/transit", {"type": "transit"})
        keys = {kind: {"type": kind} for kind in CIPHERS + SIGNERS}
        keys |= {f"same-{kind}": {"type": kind, "derived": True, "convergent_encryption": True} for kind in CIPHERS}
        keys |= {"derived": {"type": "ed25519", "derived": True}, "hmac": {"type": "hmac", "key_size": 40}}
        for name, settings in keys.items():
            old(f"transit/keys/{name}", settings | {"auto_rotate_period": "720h"})
            old(f"transit/keys/{name}/rotate", {})
        (self.folder / "app.yaml").write_text("password: horse\n")
        self.sh(f"sops encrypt -i --hc-vault-transit {OLD}/v1/transit/keys/aes256-gcm96 app.yaml", VAULT_TOKEN="root")
        report = self.move()
        new("transit/encrypt/aes256-gcm96", {"plaintext": TEXT}, status=400)
        self.follow(report, "transit/")
        self.move()
        self.assertEqual(self.sh(f"sed -i 's#{OLD}#{NEW}#' app.yaml; sops decrypt app.yaml"), "password: horse\n")
        for name, settings in keys.items():
            with self.subTest(name):
                self.check_key(name, settings, old, new)
                self.check_key(name, settings, new, old)

        name = "chacha20-poly1305"
        old(f"transit/keys/{name}/config", {"min_decryption_version": 2})
        self.move()
        for side in [old, new]:
            side(f"transit/keys/{name}/config", {"min_decryption_version": 1})
        self.check_key(name, keys[name], old, new)

        # The way back.
        for name in ["aes256-gcm96", "same-aes128-gcm96", "ed25519"]:
            new(f"transit/keys/{name}/rotate", {})
            new(f"transit/keys/{name}/config", {"allow_plaintext_backup": True})
            self.assertEqual(list(self.move("--force transit/", code=1)["problems"]), [f"transit/keys/{name}"])
            old(f"transit/restore/{name}", new(f"transit/backup/{name}") | {"force": True})
            self.check_key(name, keys[name], new, old, version=3)
            old(f"transit/keys/{name}/rotate", {})
            new(f"transit/restore/{name}", old(f"transit/backup/{name}") | {"force": True})
            self.check_key(name, keys[name], old, new, version=4)

    def check_key(self, name, settings, writer, reader, version=1):
        kind = settings["type"]
        context = {"context": TEXT} if settings.get("derived") else {}
        wanted = {"key_version": version}
        code = writer(f"transit/hmac/{name}", {"input": TEXT} | wanted)["hmac"]
        self.assertTrue(reader(f"transit/verify/{name}", {"input": TEXT, "hmac": code})["valid"])
        if kind in CIPHERS or kind.startswith("rsa"):
            encrypt = lambda side: side(f"transit/encrypt/{name}", {"plaintext": TEXT} | context | wanted)["ciphertext"]
            self.assertEqual(reader(f"transit/decrypt/{name}", {"ciphertext": encrypt(writer)} | context)["plaintext"], TEXT)
            self.assertEqual(encrypt(writer) == encrypt(reader), name.startswith("same"))
        ways = [{}, {"marshaling_algorithm": "jws", "salt_length": "hash"}, {"signature_algorithm": "pkcs1v15"}]
        for way in ways if kind in SIGNERS else []:
            way = way | context | {"input": TEXT}
            way["signature"] = writer(f"transit/sign/{name}", way | wanted)["signature"]
            self.assertTrue(reader(f"transit/verify/{name}", way)["valid"], way)
            self.assertFalse(reader(f"transit/verify/{name}", way | {"input": "eA=="})["valid"])

    def test_a_key_of_ones_own_is_imported(self):
        self.sh("""
            for verb in import import-version; do
                openssl genrsa 2048 | tee $verb.pem | openssl pkcs8 -topk8 -nocrypt -outform der | base64 -w0 > key
                vault transit $verb transit/keys/own @key type=rsa-2048
            done""")
        public = self.new("transit/keys/own")["keys"]["2"]["public_key"]
        self.assertEqual(public, self.sh("openssl pkey -in import-version.pem -pubout"))
        self.new("transit/keys/own/rotate", {}, status=400)
        self.new("transit/keys/closed", {"type": "rsa-2048"})
        self.sh("! vault transit import-version transit/keys/closed @key")

    def test_revoked_certificates_stay_revoked_and_new_ones_have_the_old_root(self):
        old, new = self.old, self.new
        for mount in ["pki", "pki_int"]:
            old(f"sys/mounts/{mount}", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})
        root = old("pki/root/generate/internal", {"common_name": "Root", "ttl": "87000h", "issuer_name": "root"})
        request = old("pki_int/intermediate/generate/exported", {"common_name": "Issuing"})
        signed = old("pki/root/sign-intermediate", {"csr": request["csr"], "ttl": "8000h", "permitted_dns_domains": "web.internal"})
        issuer = old("pki_int/intermediate/set-signed", {"certificate": signed["certificate"]})["imported_issuers"][0]
        old("pki_int/roles/web", {"allowed_domains": "internal", "allow_subdomains": True, "issuer_ref": issuer})
        wanted = {"common_name": "web.internal", "ttl": "1h"}
        good, revoked, late = (old("pki_int/issue/web", wanted) for _ in range(3))
        old("pki_int/revoke", {"serial_number": revoked["serial_number"]})
        old("pki_int/config/crl", {"auto_rebuild": True})
        old("pki_int/revoke", {"serial_number": late["serial_number"]})

        old("pki_int/config/urls", {"crl_distribution_points": f"{OLD}/v1/pki_int/crl"})

        new("pki/root/generate/internal", {"common_name": "A trial"})
        self.assertEqual(list(self.move("--dry-run", code=1)["problems"]), ["pki/"])
        new("sys/mounts/pki", method="DELETE")
        report = self.move()
        self.assertEqual(new("sys/mounts")["pki_int/"]["config"]["default_lease_ttl"], 768 * 3600)
        moved = new("pki_int/config/issuers")["default"]
        self.follow(report, "pki")
        self.assertEqual([step["path"] for step in self.move()["steps"]], ["auth/token/", "pki/", "secret/"])

        def verify(leaf, issuer, code):
            self.sh(
                'openssl verify -crl_check -CRLfile <(echo "$CRL") -CAfile <(echo "$ROOT") -untrusted <(echo "$CA") <<<"$LEAF"',
                code, CRL=new(f"pki_int/issuer/{issuer}/crl")["crl"], ROOT=root["certificate"], CA=leaf["issuing_ca"],
                LEAF=leaf["certificate"],
            )

        new("pki_int/issue/web", {"common_name": "bank.internal"}, status=400)
        self.assertEqual(new("pki/cert/ca")["certificate"].strip(), root["certificate"])
        fresh = new("pki_int/issue/web", wanted)
        self.assertIn(f"{NEW}/v1/pki_int/issuer/", self.sh('openssl x509 -text <<<"$LEAF"', LEAF=fresh["certificate"]))
        verify(fresh, "default", 0)
        verify(good, moved, 0)
        verify(revoked, moved, 2)
        new("pki_int/config/ca", {"pem_bundle": request["private_key"] + "\n" + good["issuing_ca"]})
        for leaf, code in [(good, 0), (revoked, 2), (late, 2)]:
            verify(leaf, moved, code)
