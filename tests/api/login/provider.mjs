// Runs oidc-provider with a new signing key: node provider.mjs FOLDER PORT TOKEN_SECONDS
// FOLDER has the package. The client `orders` may ask for a token for any resource.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { createRequire } from "node:module";

const [folder, port, seconds] = process.argv.slice(2);
const { Provider } = await import(createRequire(`${folder}/`).resolve("oidc-provider"));
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

const orders = {
  client_id: "orders",
  client_secret: "of orders",
  grant_types: ["client_credentials"],
  response_types: [],
};

function describeResource(_context, resource) {
  const { hostname, searchParams } = new URL(resource);
  return { audience: hostname, scope: "", accessTokenFormat: searchParams.get("format") ?? "jwt" };
}

new Provider(`http://127.0.0.1:${port}`, {
  clients: [orders],
  jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: randomUUID() }] },
  ttl: { ClientCredentials: Number(seconds) },
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    resourceIndicators: { getResourceServerInfo: describeResource },
  },
}).listen(Number(port), "127.0.0.1");
