// Serves oidc-provider once for each imitated issuer, selected by the Host header, and prints its port. Each profile has the defaults of
// the real issuer, and the client that docs/access.md asks for. The header Person says who is in front of the browser.
import { generateKeyPairSync, createHash } from 'node:crypto';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import Provider from 'oidc-provider';

const DEVICE = 'urn:ietf:params:oauth:grant-type:device_code';
const SECRET = 's3cret +/%:';
const confidential = { client_id: 'meshd', client_secret: SECRET };
const open = { client_id: 'meshd', token_endpoint_auth_method: 'none' };
const standard = { openid: ['sub'], email: ['email', 'email_verified'], profile: ['preferred_username'] };
const withGroups = { ...standard, groups: ['groups'] };

const people = {
  ada: { email: 'ada@example.com', email_verified: true, groups: ['developers', 'staff'] },
  eve: { email: 'eve@example.org', email_verified: true, groups: ['guests', 'sales'] },
  // Una has typed an address that nobody has checked. Pat has verified one for a private account.
  una: { email: 'una@example.com', email_verified: false, groups: [] },
  pat: { email: 'pat@example.com', email_verified: true, groups: [], private: true },
};
const without = (claims, ...names) => Object.fromEntries(Object.entries(claims).filter(([name]) => !names.includes(name)));

// In a profile, scopes lists the claims of each scope, and claims shapes them for 'id_token' or 'userinfo'. refuse may return an error
// for a request to the endpoint 'device' or 'token'. It gets the form, and for a poll also the form that has started the device flow.
const authelia = (method) => ({
  clients: [confidential],
  scopes: withGroups,
  claims: (person, use) => (use === 'userinfo' ? person : {}),
  refuse: ({ basic }) => basic !== (method === 'basic') && ['invalid_client', `The client is registered for client_secret_${method}.`],
});
const okta = (client) => ({
  clients: [client],
  scopes: withGroups,
  claims: (person, use) => (use === 'userinfo' ? person : without(person, 'email_verified', 'groups')),
  refuse: ({ basic, form }) => basic && form.client_id && ['invalid_request', 'Cannot supply multiple client credentials.'],
});
const profiles = {
  'keycloak.test': {
    path: '/realms/acme',
    clients: [confidential],
    scopes: { ...standard, openid: ['sub', 'groups'] },
    claims: (person) => ({ ...person, groups: person.groups.map((name) => `/${name}`) }),
    refuse: ({ endpoint, form, started }) => {
      if (endpoint === 'device' && form.code_challenge_method !== 'S256') return ['invalid_request', 'Missing code_challenge_method'];
      const challenge = createHash('sha256').update(form.code_verifier ?? '').digest('base64url');
      return started && started.code_challenge !== challenge && ['invalid_grant', 'PKCE verification failed'];
    },
  },
  'authelia.test': authelia('basic'),
  'authelia-post.test': authelia('post'),
  'okta.test': okta(open),
  'okta-secret.test': okta(confidential),
  'entra.test': {
    path: '/tenant/v2.0',
    clients: [open],
    scopes: { ...standard, openid: ['sub', 'groups'], email: ['email', 'xms_edov'] },
    claims: (person, use) => (use === 'userinfo' ? { email: person.email } : {
      ...person, xms_edov: person.email_verified, groups: person.groups.map((name) => createHash('md5').update(name).digest('hex')),
    }),
  },
  'authentik.test': {
    path: '/application/o/meshd/',
    clients: [confidential],
    scopes: { ...standard, profile: ['preferred_username', 'groups'] },
    claims: (person) => ({ ...person, email_verified: false }),
  },
  'pocket-id.test': {
    clients: [confidential],
    scopes: withGroups,
    claims: (person) => ({ ...person, email_verified: false }),
    // It reads the header only if the form names no client.
    refuse: ({ form }) => form.client_id && !form.client_secret && ['invalid_client', 'client id or secret not provided'],
  },
  'dex.test': {
    path: '/dex',
    clients: [confidential],
    scopes: withGroups,
    // It starts a device flow without the secret in the form, but that flow fails in the end.
    refuse: ({ started }) => started && started.client_secret !== SECRET && ['invalid_client', 'Invalid client credentials.'],
  },
  'accounts.google.com': {
    clients: [confidential, { client_id: 'tv', client_secret: SECRET, grant_types: [DEVICE], response_types: [], redirect_uris: [] }],
    scopes: { ...standard, openid: ['sub', 'hd'], profile: [] },
    claims: (person) => ({ ...person, hd: person.private ? undefined : person.email.split('@')[1] }),
    refuse: ({ endpoint, form, started }) => {
      if (endpoint === 'device' && form.client_id !== 'tv') return ['invalid_client', 'Invalid client type.'];
      // Its device flow has no PKCE, and its other flows refuse a verifier without a challenge.
      return started && form.code_verifier && ['invalid_grant', 'code_verifier or verifier is not needed.'];
    },
    device: (body) => ({ ...without(body, 'verification_uri', 'verification_uri_complete'), verification_url: body.verification_uri }),
  },
};

const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' });

function imitate(host, { path = '', clients, scopes, claims = (person) => person, refuse, device = (body) => body }) {
  const prefix = path.replace(/\/$/, '');
  const provider = new Provider(`https://${host}${path}`, {
    // A native client may return to any port of the loopback address.
    clients: clients.map((client) => ({
      application_type: 'native',
      grant_types: ['authorization_code', DEVICE],
      redirect_uris: ['http://127.0.0.1/callback', 'http://127.0.0.1/'],
      ...client,
    })),
    claims: scopes,
    scopes: Object.keys(scopes),
    conformIdTokenClaims: false,
    cookies: { keys: ['test'] },
    jwks: { keys: [key] },
    features: { devInteractions: { enabled: false }, deviceFlow: { enabled: true } },
    interactions: { url: (_, { uid }) => `${prefix}/interaction/${uid}` },
    findAccount: (_, sub) => ({ accountId: sub, claims: (use) => ({ ...claims({ preferred_username: sub, ...people[sub] }, use), sub }) }),
  });
  provider.proxy = true;
  provider.on('server_error', (_, error) => console.error(error));

  // A person agrees only after the first poll, so that each device flow is pending once.
  const flows = [];
  provider.use(async (ctx, next) => {
    await next();
    if (ctx.oidc?.route === 'device_authorization' && ctx.status === 200) {
      const flow = { ...ctx.body, form: ctx.req.body };
      flow.polled = new Promise((resolve) => { flow.poll = resolve; });
      flows.push(flow);
      ctx.body = device({ ...ctx.body, interval: 1 });
    }
    flows.find((flow) => flow.device_code === ctx.req.body?.device_code)?.poll();
  });

  async function logIn(req, res) {
    const { params } = await provider.interactionDetails(req, res);
    const accountId = req.headers.person;
    if (!people[accountId]) {
      return provider.interactionFinished(req, res, { error: 'access_denied', error_description: 'User is not assigned to the client.' });
    }
    const grant = new provider.Grant({ accountId, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    return provider.interactionFinished(req, res, { login: { accountId }, consent: { grantId: await grant.save() } });
  }

  const serve = provider.callback();
  return async (req, res) => {
    req.originalUrl = req.url;
    req.url = req.url.slice(prefix.length);
    if (req.url.startsWith('/interaction/')) return logIn(req, res);
    if (req.method !== 'POST') return serve(req, res);
    const form = Object.fromEntries(new URLSearchParams(await text(req)));
    req.body = form;
    await flows.find((flow) => flow.user_code === form.user_code)?.polled;
    const endpoint = { '/device/auth': 'device', '/token': 'token' }[req.url];
    const flow = flows.find(({ device_code }) => device_code === form.device_code);
    const basic = 'authorization' in req.headers;
    const [error, description] = (endpoint && refuse?.({ endpoint, form, started: flow?.form, basic })) || [];
    if (!error) return serve(req, res);
    if (error !== 'invalid_client') flow?.poll();
    res.writeHead(error === 'invalid_client' ? 401 : 400, { 'Content-Type': 'application/json' });
    return res.end(JSON.stringify({ error, error_description: description }));
  };
}

console.info = console.warn = () => {}; // about settings for production
const issuers = Object.fromEntries(Object.entries(profiles).map(([host, profile]) => [host, imitate(host, profile)]));
const server = createServer((req, res) => issuers[req.headers.host](req, res));
server.listen(0, '127.0.0.1', () => console.log(server.address().port));
process.stdin.on('end', () => process.exit()).resume();
