# The resources that teams usually manage in Vault. The script `terraform` applies them.
terraform {
  required_providers {
    vault = { source = "registry.terraform.io/hashicorp/vault" }
  }
}

# A second value changes resources in place.
variable "hours" { default = 1 }
locals { ttl = var.hours * 3600 }

resource "vault_mount" "apps" {
  path        = "apps"
  type        = "kv"
  options     = { version = "2" }
  description = "for ${var.hours} hours"
}
resource "vault_mount" "plain" {
  path = "team/plain"
  type = "kv"
}
resource "vault_mount" "short" {
  path               = "short"
  type               = "kv-v2"
  listing_visibility = "unauth"
}
resource "vault_kv_secret_backend_v2" "apps" {
  mount        = vault_mount.apps.path
  max_versions = 5
}
resource "vault_kv_secret_v2" "db" {
  mount     = vault_mount.apps.path
  name      = "web/db"
  data_json = jsonencode({ password = "horse-${var.hours}" })
  custom_metadata {
    max_versions = 3
    data         = { owner = "web" }
  }
}
resource "vault_kv_secret" "plain" {
  path      = "${vault_mount.plain.path}/a"
  data_json = jsonencode({ a = "b" })
}
resource "vault_generic_secret" "generic" {
  path      = "${vault_mount.apps.path}/generic"
  data_json = jsonencode({ a = "b" })
}

data "vault_policy_document" "own" {
  rule {
    path         = "apps/data/{{identity.entity.aliases.${vault_auth_backend.approle.accessor}.metadata.role_name}}/*"
    capabilities = ["read"]
    description  = "Each role reads its own folder."
  }
}
resource "vault_policy" "own" {
  name   = "own"
  policy = data.vault_policy_document.own.hcl
}

resource "vault_auth_backend" "approle" { type = "approle" }
resource "vault_auth_backend" "machines" {
  type        = "approle"
  path        = "team/machines"
  description = "machines"
  tune {
    default_lease_ttl  = "${var.hours}h"
    max_lease_ttl      = "24h"
    listing_visibility = "unauth"
  }
}
resource "vault_approle_auth_backend_role" "web" {
  backend               = vault_auth_backend.approle.path
  role_name             = "web"
  token_policies        = [vault_policy.own.name]
  token_ttl             = local.ttl
  token_max_ttl         = 365 * 86400
  secret_id_bound_cidrs = ["127.0.0.1/32"]
  token_bound_cidrs     = ["127.0.0.1", "10.0.0.0/8"]
}
resource "vault_approle_auth_backend_role" "old" {
  backend    = vault_auth_backend.machines.path
  role_name  = "old"
  role_id    = "old-${var.hours}"
  token_type = "service"
}
resource "vault_approle_auth_backend_role_secret_id" "web" {
  backend   = vault_auth_backend.approle.path
  role_name = vault_approle_auth_backend_role.web.role_name
  metadata  = jsonencode({ host = "a" })
}
resource "vault_approle_auth_backend_role_secret_id" "old" {
  backend   = vault_auth_backend.machines.path
  role_name = vault_approle_auth_backend_role.old.role_name
  secret_id = "841771dc-11c9-bbc7-bcac-6a3945a69cd9"
}
resource "vault_approle_auth_backend_login" "web" {
  backend   = vault_auth_backend.approle.path
  role_id   = vault_approle_auth_backend_role.web.role_id
  secret_id = vault_approle_auth_backend_role_secret_id.web.secret_id
}

resource "vault_jwt_auth_backend" "jwt" { jwt_validation_pubkeys = [trimspace(file("key.pub"))] }
resource "vault_jwt_auth_backend" "github" {
  path                   = "github"
  jwt_validation_pubkeys = [trimspace(file("key.pub"))]
  bound_issuer           = "https://token.actions.githubusercontent.com"
  jwt_supported_algs     = ["RS256"]
  default_role           = "deploy"
  tune {
    max_lease_ttl = "${var.hours}h"
    token_type    = "default-service"
  }
}
resource "vault_jwt_auth_backend_role" "deploy" {
  backend           = vault_jwt_auth_backend.github.path
  role_name         = "deploy"
  role_type         = "jwt"
  user_claim        = "actor"
  bound_audiences   = ["aspen"]
  bound_claims_type = "glob"
  bound_claims      = { repository = "shop/*,tools/*" }
  claim_mappings    = { repository = "repo" }
  clock_skew_leeway = 30
  token_ttl         = local.ttl
}
resource "vault_jwt_auth_backend_role" "people" {
  backend               = vault_jwt_auth_backend.jwt.path
  role_name             = "people"
  user_claim            = "email"
  groups_claim          = "groups"
  oidc_scopes           = ["email"]
  allowed_redirect_uris = ["http://localhost:8250/oidc/callback"]
}

resource "vault_auth_backend" "kubernetes" { type = "kubernetes" }
resource "vault_kubernetes_auth_backend_config" "kubernetes" {
  backend            = vault_auth_backend.kubernetes.path
  kubernetes_host    = "https://kube-${var.hours}.example.com:6443"
  kubernetes_ca_cert = file("ca.pem")
  token_reviewer_jwt = "a.b.c"
}
resource "vault_kubernetes_auth_backend_role" "web" {
  backend                          = vault_auth_backend.kubernetes.path
  role_name                        = "web"
  bound_service_account_names      = ["web"]
  bound_service_account_namespaces = ["shop"]
  audience                         = "aspen"
  token_ttl                        = local.ttl
}

resource "vault_token_auth_backend_role" "jobs" {
  role_name           = "jobs"
  allowed_policies    = [vault_policy.own.name]
  disallowed_policies = ["admin"]
  orphan              = true
  renewable           = true
  token_period        = local.ttl
  path_suffix         = "first"
}
resource "vault_token" "job" {
  role_name = vault_token_auth_backend_role.jobs.role_name
  policies  = [vault_policy.own.name]
}
resource "vault_token" "reader" {
  policies  = [vault_policy.own.name]
  ttl       = "24h"
  no_parent = true
  renewable = true
  metadata  = { purpose = "test" }
}

resource "vault_mount" "transit" {
  path = "crypto"
  type = "transit"
}
resource "vault_transit_secret_backend_key" "orders" {
  backend            = vault_mount.transit.path
  name               = "orders"
  deletion_allowed   = true
  auto_rotate_period = 24 * local.ttl
}
resource "vault_transit_secret_backend_key" "releases" {
  backend          = vault_mount.transit.path
  name             = "releases"
  type             = "rsa-2048"
  deletion_allowed = true
}

resource "vault_mount" "root" {
  path                  = "root-ca"
  type                  = "pki"
  max_lease_ttl_seconds = 315360000
}
resource "vault_pki_secret_backend_root_cert" "root" {
  backend     = vault_mount.root.path
  type        = "internal"
  common_name = "Root CA"
  issuer_name = "first"
  ttl         = "87600h"
}
resource "vault_pki_secret_backend_config_urls" "root" {
  backend                 = vault_mount.root.path
  issuing_certificates    = ["http://ca.example.com/v1/root-ca/ca"]
  crl_distribution_points = ["http://ca.example.com/v1/root-ca/crl"]
}
resource "vault_mount" "team" {
  path                  = "team-ca"
  type                  = "pki"
  max_lease_ttl_seconds = 157680000
}
resource "vault_pki_secret_backend_intermediate_cert_request" "team" {
  backend     = vault_mount.team.path
  type        = "internal"
  common_name = "Team CA"
}
resource "vault_pki_secret_backend_root_sign_intermediate" "team" {
  backend     = vault_mount.root.path
  issuer_ref  = vault_pki_secret_backend_root_cert.root.issuer_id
  csr         = vault_pki_secret_backend_intermediate_cert_request.team.csr
  common_name = "Team CA"
  ttl         = "43800h"
}
resource "vault_pki_secret_backend_intermediate_set_signed" "team" {
  backend     = vault_mount.team.path
  certificate = vault_pki_secret_backend_root_sign_intermediate.team.certificate_bundle
}
resource "vault_pki_secret_backend_role" "web" {
  backend          = vault_pki_secret_backend_intermediate_set_signed.team.backend
  name             = "web"
  allowed_domains  = ["example.com"]
  allow_subdomains = true
  max_ttl          = 720 * local.ttl
}
resource "vault_pki_secret_backend_cert" "web" {
  backend     = vault_mount.team.path
  name        = vault_pki_secret_backend_role.web.name
  common_name = "web.example.com"
  revoke      = true
}

output "root" { value = vault_pki_secret_backend_root_cert.root.certificate }
output "team" { value = vault_pki_secret_backend_cert.web.issuing_ca }
output "web" { value = vault_pki_secret_backend_cert.web.certificate }
output "token" {
  value     = vault_approle_auth_backend_login.web.client_token
  sensitive = true
}
