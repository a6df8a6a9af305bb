"""Logs in with hvac and tokens of PyJWT. Its argument is the folder with `node`, and with `tls` of session.py."""

import hmac
import http.server
import json
import pathlib
import ssl
import sys
import threading
import time

import hvac
import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.utils import base64url_encode

folder = pathlib.Path(sys.argv[1])
root, pages, fetches = hvac.Client(), {}, []
RSA, OTHER = (rsa.generate_private_key(65537, 2048) for _ in range(2))
KEYS = {f"{kind}{bits}": RSA for kind in ("RS", "PS") for bits in (256, 384, 512)} | {
    "ES256": ec.generate_private_key(ec.SECP256R1()),
    "ES384": ec.generate_private_key(ec.SECP384R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate(),
}


class Issuer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        fetches.append(self.path)
        body = json.dumps(pages.get(self.path)).encode()
        self.send_response(200 if self.path in pages else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server, tls = http.server.HTTPServer(("127.0.0.1", 0), Issuer), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(folder / "tls/cert.pem", folder / "tls/key.pem")
server.socket = tls.wrap_socket(server.socket, server_side=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
URL, CA = f"https://localhost:{server.server_port}", (folder / "tls/ca.pem").read_text()


def pem(key):
    return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def jwk(key, alg, kid, **more):
    return jwt.get_algorithm_by_name(alg).to_jwk(key.public_key(), as_dict=True) | {"kid": kid} | more


def token(key=RSA, alg="RS256", headers=None, **changes):
    claims = {"iss": URL, "aud": ["x", "aspen"], "sub": "build", "exp": int(time.time()) + 3600, "git": {"ref": "v1.2"}}
    return jwt.encode({name: it for name, it in (claims | changes).items() if it is not None}, key, alg, headers)


def login(text, role="CI"):
    client = hvac.Client(token="")
    client.auth.jwt.jwt_login(role, text)
    return client


def fails(why, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except hvac.exceptions.InvalidRequest as error:
        assert why in str(error.errors), (why, error)
    else:
        raise AssertionError(f"should fail with {why}")


def role(**settings):
    root.write_data("auth/jwt/role/ci", data=settings)


def forgeries():
    fails("algorithm", login, token(None, "none"))
    head, claims, signature = token().split(".")
    signed = base64url_encode(b'{"alg": "HS256"}').decode() + "." + claims
    for secret in pem(RSA).encode(), RSA.public_key().public_bytes(Encoding.DER, PublicFormat.PKCS1), b"shared":
        fails("algorithm", login, signed + "." + base64url_encode(hmac.digest(secret, signed.encode(), "sha256")).decode())
    fails("signature", login, f"{head}.{claims}.")
    fails("signature", login, f"{head}.{token(more=1).split('.')[1]}.{signature}")
    fails("signature", login, token(OTHER, headers={"jwk": jwk(OTHER, "RS256", "a"), "jku": f"{URL}/thief"}))
    fails("crit", login, token(headers={"crit": ["x"], "x": "y"}))
    fails("(iss)", login, token(iss="other"))
    fails("(iss)", login, token(iss=None))
    assert "/thief" not in fetches


def given_keys():
    root.sys.enable_auth_method("jwt")
    fails("auth/jwt/config", login, token())
    fails("2048", root.auth.jwt.configure, jwt_validation_pubkeys=[pem(rsa.generate_private_key(65537, 1024))])
    root.auth.jwt.configure(jwt_validation_pubkeys=[pem(key) for key in KEYS.values()], bound_issuer=URL)
    root.sys.create_or_update_policy("ci", 'path "secret/data/app/db" { capabilities = ["read"] }')
    fails("bound_audiences", role, user_claim="sub")
    root.auth.jwt.create_role("ci", "sub", [], bound_audiences=["aspen"], bound_subject="build", token_policies=["ci"],
                              bound_claims={"/git/ref": ["main", "v*"]}, bound_claims_type="glob", token_ttl="10m")
    role(**root.auth.jwt.read_role("ci")["data"])
    assert root.auth.jwt.list_roles()["data"]["keys"] == ["ci"]
    for alg, key in KEYS.items():
        assert login(token(key, alg)).read("secret/data/app/db")
    own = login(token(aud="aspen", headers={"version": 1})).auth.token.lookup_self()["data"]
    assert (own["display_name"], own["policies"], own["creation_ttl"]) == ("jwt-build", ["ci", "default"], 600), own
    forgeries()


def claims():
    now = int(time.time())
    for name, values in {"exp": [now - 5, None, "never"], "nbf": [now + 3600, "x"], "iat": [now + 3600],
                         "aud": ["other", [], None], "sub": ["other", None], "git": [{"ref": "xv1"}, None]}.items():
        for value in values:
            fails(name, login, token(**{name: value}))
    fails("could not be found", login, token(), "other")
    role(bound_claims_type="string")
    fails("bound_claims", login, token())
    role(bound_claims={}, bound_audiences=[])
    fails("(aud)", login, token())
    role(bound_audiences="aspen", token_bound_cidrs="10.0.0.0/8")
    fails("source address", login, token())
    role(token_bound_cidrs=[])
    for name, value in {"role_type": "oidc", "max_age": 60, "claim_mappings": {"a": "role"}, "policies": "root"}.items():
        fails(name, role, **{name: value})


def second_issuer():
    root.sys.enable_auth_method("jwt", path="github")
    root.auth.jwt.configure(jwt_validation_pubkeys=[pem(OTHER)], jwt_supported_algs=["PS256"], default_role="ci", path="github")
    root.auth.jwt.create_role("ci", "sub", [], bound_audiences=["aspen"], claim_mappings={"/git/ref": "ref"}, path="github")
    path, write = "auth/github/login", hvac.Client(token="").write_data
    assert write(path, data={"jwt": token(OTHER, "PS256")})["auth"]["metadata"] == {"role": "ci", "ref": "v1.2"}
    fails("jwt_supported_algs", write, path, data={"jwt": token(OTHER)})
    fails("signature", write, path, data={"jwt": token(RSA, "PS256")})
    fails("signature", login, token(OTHER, "PS256"))


def fetched_keys():
    configure = root.auth.jwt.configure
    unusable = [{"kty": "oct", "k": "c2hhcmVk"}, {"kty": "new"}, jwk(OTHER, "RS256", "enc", use="enc")]
    pages["/keys"] = {"keys": unusable + [jwk(key, alg, alg) | {"alg": alg} for alg, key in KEYS.items()]}
    pages["/large"] = pages["/keys"] | {"more": "x" * 300_000}
    fails("certificate", configure, jwks_url=f"{URL}/keys")
    fails("https", configure, jwks_url=URL.replace("https", "http"))
    fails("limit", configure, jwks_url=f"{URL}/large", jwks_ca_pem=CA)
    fails("exactly one", configure, jwks_url=f"{URL}/keys", oidc_discovery_url=URL)
    fails("oidc_client_id", configure, jwks_url=URL, oidc_client_id="a")
    configure(jwks_url=f"{URL}/keys", jwks_ca_pem=CA, bound_issuer=URL)
    for alg, key in KEYS.items():
        login(token(key, alg, {"kid": alg}))
    fails("signature", login, token(RSA, "PS256", {"kid": "RS256"}))
    found = pages["/.well-known/openid-configuration"] = {"issuer": "other", "jwks_uri": f"{URL}/keys"}
    fails("another issuer", configure, oidc_discovery_url=URL, oidc_discovery_ca_pem=CA)
    found["issuer"] = URL
    configure(oidc_discovery_url=URL, oidc_discovery_ca_pem=CA)
    forgeries()


def rotation():
    client = login(token())
    fetches.clear()
    pages["/keys"] = {"keys": [jwk(OTHER, "RS256", "new")]}
    for _ in range(600):
        try:
            login(token(OTHER, headers={"kid": "new"}))
            break
        except hvac.exceptions.InvalidRequest:
            time.sleep(0.1)
    assert fetches.count("/keys") == 1, fetches
    fails("signature", login, token())
    pages.clear()
    login(token(OTHER))
    client.auth.token.renew_self()
    root.auth.jwt.delete_role("ci")
    fails("does not exist", client.auth.token.renew_self)


for test in given_keys, claims, second_issuer, fetched_keys, rotation:
    test()
audit = (folder / "node/secrets-audit.jsonl").read_text()
assert '"role":"ci","user":"build"' in audit and token().split(".")[0] not in audit
print("hvac: logins with JWTs work, and forged, expired and foreign tokens do not")
