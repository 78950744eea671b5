// A real OpenID Connect provider on loopback. Only its sign-in form and its accounts are defined here.

import { generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import Provider from "oidc-provider";

/** Contains characters that must be escaped in HTTP Basic authentication. */
export const CLIENT_SECRET = "client+secret/with:symbols";
/** Another site than the console's, so that the browser applies its SameSite rules. */
const HOST = "127.0.0.2";
const FORM = `<form><input name="account" aria-label="Account"><button>Log in</button></form>`;

export const newKey = () => generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;

export interface TestProvider {
  issuer: string;
  /** Makes the token endpoint fail, or alters the ID token that it returns. */
  fault?: "outage" | { claims?: object; key?: KeyObject };
  /** Replaces the response of the UserInfo endpoint with these claims, or with this status. */
  userInfo?: object | number;
  stop: () => void;
}

/** `accounts` has the claims of each account by name. The clients are `ullage` and, without a secret, `public`. */
export async function startProvider(
  redirectUrl: string,
  accounts: Record<string, object>,
): Promise<TestProvider> {
  const server = createServer().listen(0, HOST);
  await once(server, "listening");
  const key = newKey();
  const running: TestProvider = {
    issuer: `http://${HOST}:${(server.address() as AddressInfo).port}`,
    stop: () => server.close().closeAllConnections(),
  };
  const provider = new Provider(running.issuer, {
    clients: [
      { client_id: "ullage", client_secret: CLIENT_SECRET, redirect_uris: [redirectUrl] },
      { client_id: "public", token_endpoint_auth_method: "none", redirect_uris: [redirectUrl] },
    ],
    jwks: { keys: [key.export({ format: "jwk" })] },
    cookies: { keys: ["test"] },
    pkce: { required: () => true },
    claims: { profile: ["preferred_username"], email: ["email", "email_verified"], groups: ["groups"] },
    conformIdTokenClaims: false,
    features: { devInteractions: { enabled: false } },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...accounts[sub] }) }),
  });
  provider.use(async (context, next) => {
    await next();
    const { fault, userInfo } = running;
    if (context.path === "/me" && typeof userInfo === "number") context.status = userInfo;
    if (context.path === "/me" && typeof userInfo === "object")
      context.body = { sub: context.body.sub, ...userInfo };
    if (context.path !== "/token" || !fault) return;
    if (fault === "outage") {
      context.status = 503;
      context.body = "internal details";
    } else {
      context.body.id_token = alter(context.body.id_token, fault.claims, fault.key ?? key);
      // As Entra ID sends it.
      context.body.expires_in = String(context.body.expires_in);
    }
  });
  const serve = provider.callback();
  server.on("request", (request, response) =>
    request.url?.startsWith("/interaction/")
      ? interact(provider, request, response)
      : serve(request, response),
  );
  return running;
}

/** Serves the sign-in form. An empty account cancels the sign-in. */
async function interact(provider: Provider, request: IncomingMessage, response: ServerResponse) {
  const accountId = new URL(request.url ?? "", provider.issuer).searchParams.get("account");
  if (accountId === null) return response.writeHead(200, { "content-type": "text/html" }).end(FORM);
  if (!accountId)
    return provider.interactionFinished(request, response, {
      error: "access_denied",
      error_description: "cancelled",
    });
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId, clientId: String(params.client_id) });
  grant.addOIDCScope(String(params.scope));
  return provider.interactionFinished(request, response, {
    login: { accountId },
    consent: { grantId: await grant.save() },
  });
}

function alter(token: string, changes: object | undefined, key: KeyObject): string {
  const [header, payload = ""] = token.split(".");
  const claims = { ...JSON.parse(Buffer.from(payload, "base64url").toString()), ...changes };
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString("base64url")}`;
  return `${signed}.${sign("sha256", Buffer.from(signed), key).toString("base64url")}`;
}
