// An OpenID provider at https://127.0.0.1:9443. Its accounts and their groups are in accounts.json.
// The argument is the folder with its packages.
import fs from "node:fs";
import https from "node:https";

const { default: Provider } = await import(`${process.argv[2]}/node_modules/oidc-provider/lib/index.js`);
const client = {
  grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
  redirect_uris: ["https://127.0.0.1:7081/login/callback", "http://127.0.0.1:8250/callback"],
};
const provider = new Provider("https://127.0.0.1:9443", {
  clients: [
    { ...client, client_id: "aspen", token_endpoint_auth_method: "none" },
    { ...client, client_id: "confidential", client_secret: "s3cret+/=" },
  ],
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  features: { deviceFlow: { enabled: true } },
  pkce: { required: () => true },
  rotateRefreshToken: true,
  findAccount(_, id) {
    const groups = JSON.parse(fs.readFileSync("accounts.json"))[id];
    return groups && { accountId: id, claims: () => ({ sub: id, preferred_username: id, groups }) };
  },
});
// Its sample pages would load a font from the internet.
provider.use(async (context, next) => {
  await next();
  if (typeof context.body === "string") context.body = context.body.replaceAll(/@import url\(.*?\);/g, "");
});
// With the file `one-token`, it keeps only the newest refresh token, and refuses others as Dex does.
let newest;
provider.on("grant.success", ({ oidc }) => {
  if (oidc.params.grant_type !== "refresh_token") newest = oidc.entities.Grant.jti;
});
provider.use(async (context, next) => {
  await next();
  const isRefresh = context.oidc?.params?.grant_type === "refresh_token";
  if (isRefresh && fs.existsSync("one-token") && (context.status !== 200 || context.oidc.entities.Grant.jti !== newest)) {
    [context.status, context.body] = [400, { error: "invalid_request" }];
  }
});
const tls = { key: fs.readFileSync("id.key"), cert: fs.readFileSync("id.pem") };
https.createServer(tls, provider.callback()).listen(9443, "127.0.0.1", () => console.log("ready"));
