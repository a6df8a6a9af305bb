// An OpenID provider that logs `ann` in without a form. Arguments: the folder with its packages, and its port.
import fs from "node:fs";
import https from "node:https";

const [packages, port] = process.argv.slice(2);
const { default: Provider } = await import(`${packages}/node_modules/oidc-provider/lib/index.js`);
const redirect_uris = ["http://localhost:8250/oidc/callback"];
const provider = new Provider(`https://127.0.0.1:${port}`, {
  // A native client may choose its port.
  clients: [{ client_id: "aspen", client_secret: "s3cret+/=", application_type: "native", redirect_uris }],
  claims: { email: ["email"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, groups: ["engineering"] }) }),
});
provider.use(async (context, next) => {
  if (!context.path.startsWith("/interaction/")) return next();
  const grant = new provider.Grant({ accountId: "ann", clientId: "aspen" });
  grant.addOIDCScope("openid email groups");
  const result = { login: { accountId: "ann" }, consent: { grantId: await grant.save() } };
  context.redirect(await provider.interactionResult(context.req, context.res, result));
});
const tls = { key: fs.readFileSync("tls.key"), cert: fs.readFileSync("tls.pem") };
https.createServer(tls, provider.callback()).listen(port, "127.0.0.1");
