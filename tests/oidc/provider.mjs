// An OpenID Connect provider on loopback. Its login page asks only for a name. POST /rotate replaces its key.
import { generateKeyPair, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import Provider from "oidc-provider";

const options = JSON.parse(process.env.PROVIDER_OPTIONS);
const groups = { kim: ["oncall"], ada: ["admins"], max: ["oncall", ...Array.from({ length: 300 }, () => randomUUID())] };
const loginPage = `<!doctype html><html lang="en"><title>Provider</title><link rel="icon" href="data:,">
<form method="post"><label>Login <input name="login"></label><button type="submit">Sign in</button></form></html>`;

const server = options.tls
  ? https.createServer({ cert: readFileSync(`${options.tls}.pem`), key: readFileSync(`${options.tls}.key`) })
  : http.createServer();
await once(server.listen(0, "127.0.0.1"), "listening");
const issuer = `${options.tls ? "https" : "http"}://127.0.0.1:${server.address().port}`;

async function providerWithNewKey() {
  const { privateKey } = await promisify(generateKeyPair)("rsa", { modulusLength: 2048 });
  return new Provider(issuer, {
    clients: [{ client_id: "picket", client_secret: options.secret, redirect_uris: [options.redirect] }],
    jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: randomUUID() }] },
    cookies: { keys: [options.secret], long: { sameSite: "lax" } },
    claims: { email: ["email", "email_verified"], profile: ["name"], groups: ["groups"] },
    conformIdTokenClaims: !options.claimsInIdToken,
    pkce: { required: () => true },
    features: { devInteractions: { enabled: false }, userinfo: { enabled: !options.claimsInIdToken } },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
    // The account NAME.ANYTHING has chosen the address of NAME, and the provider does not say whether that is verified.
    findAccount(_, login) {
      const [name] = login.split(".");
      const verified = name === login ? { email_verified: true } : {};
      return { accountId: login, claims: () => ({ sub: login, name, email: `${name}@example.com`, ...verified, groups: groups[name] ?? [] }) };
    },
    // The user has always consented.
    async loadExistingGrant({ oidc }) {
      const grant = new oidc.provider.Grant({ clientId: oidc.client.clientId, accountId: oidc.session.accountId });
      grant.addOIDCScope("openid email profile groups");
      await grant.save();
      return grant;
    },
    // The default page loads fonts from another host.
    renderError(context, error) {
      context.body = error;
    },
  });
}

let provider = await providerWithNewKey();

async function answer(request, response) {
  if (request.url === "/rotate") {
    provider = await providerWithNewKey();
    response.end();
  } else if (!request.url.startsWith("/interaction/")) {
    await provider.callback()(request, response);
  } else if (request.method === "GET") {
    response.setHeader("content-type", "text/html").end(loginPage);
  } else {
    const accountId = new URLSearchParams(await text(request)).get("login");
    await provider.interactionFinished(request, response, { login: { accountId } }, { mergeWithLastSubmission: false });
  }
}

server.on("request", (request, response) => answer(request, response).catch((error) => response.writeHead(500).end(error.stack)));
// The test holds this pipe, so the provider ends with it.
process.stdin.on("end", () => process.exit()).resume();
console.log(`issuer ${issuer}`);
