/** Tests how the route table matches requests to the hosts, paths and default backends of Ingresses. */
import t from 'tap';
import type { Ingress } from '@flotilla/api';
import { routeTable } from '@flotilla/ingress';
import { joinQueries } from '../dist/routes/rewrite.js';

/**
 * Builds an Ingress from text with one rule per line, in the form `host path pathType service`. The host `-` means any
 * host. The line `default service` sets the default backend.
 */
function ingress(name: string, rules: string, created = '2026-01-01T00:00:00Z'): Ingress {
  const lines = rules
    .trim()
    .split(/\s*\n\s*/u)
    .map((line) => line.split(/\s+/u));
  const backend = (service = '') => ({ service: { name: service, port: { number: 80 } } });
  const fallback = lines.find(([host]) => host === 'default');
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name, namespace: 'shop', uid: name, creationTimestamp: created },
    spec: {
      ...(fallback && { defaultBackend: backend(fallback[1]) }),
      rules: lines
        .filter((line) => line !== fallback)
        .map(([host = '', path = '', pathType = '', service]) => ({
          ...(host !== '-' && { host }),
          http: { paths: [{ path, pathType, backend: backend(service) }] },
        })),
    },
  };
}

function asker(...ingresses: readonly Ingress[]): (url: string) => string | undefined {
  const table = routeTable(ingresses);
  return (url) => {
    const { hostname: host, pathname: path } = new URL(`http://${url}`);
    return table.find({ host, path })?.backend.service?.name;
  };
}

t.test('routeTable matches Exact and Prefix paths as in the examples of the Kubernetes documentation', (t) => {
  const cases = `
    Prefix /          /               yes
    Exact  /foo       /foo            yes
    Exact  /foo       /bar            no
    Exact  /foo       /foo/           no
    Exact  /foo/      /foo            no
    Prefix /foo       /foo            yes
    Prefix /foo       /foo/           yes
    Prefix /foo/      /foo            yes
    Prefix /foo/      /foo/           yes
    Prefix /aaa/bb    /aaa/bbb        no
    Prefix /aaa/bbb   /aaa/bbb        yes
    Prefix /aaa/bbb/  /aaa/bbb        yes
    Prefix /aaa/bbb   /aaa/bbb/       yes
    Prefix /aaa/bbb   /aaa/bbb/ccc    yes
    Prefix /aaa/bbb   /aaa/bbbxyz     no`;
  for (const line of cases.trim().split('\n')) {
    const [type, path, asked, wanted] = line.trim().split(/\s+/u);
    const found = asker(ingress('one', `- ${path} ${type} web`))(`any.host${asked}`);
    t.equal(found, wanted === 'yes' ? 'web' : undefined, line.trim());
  }
  t.end();
});

t.test('routeTable prefers the most specific host and path, and then the older Ingress', (t) => {
  const ask = asker(
    ingress('new', 'shop.example /api Prefix late', '2026-02-01T00:00:00Z'),
    ingress(
      'old',
      `
      shop.example /api Prefix api
      shop.example /api/v1 Prefix v1
      shop.example /api/v1 Exact exact
      *.example / Prefix wild
      - /health Exact health
      default web`,
    ),
  );
  t.same(
    ['/api', '/api/v1', '/api/v1/x', '/api/v2', '/'].map((path) => ask(`shop.example${path}`)),
    ['api', 'exact', 'v1', 'api', 'web'],
  );
  t.same(['blog.example/', 'a.b.example/health', 'example/', 'SHOP.example/api'].map(ask), [
    'wild',
    'health',
    'web',
    'api',
  ]);
  t.end();
});

t.test(
  'routeTable sends requests for an unknown host to a default backend, preferring the default backend of an Ingress that has no rules',
  (t) => {
    const shop = ingress('shop', 'shop.example /api Prefix api\ndefault web');
    const blog = ingress('blog', 'blog.example /posts Prefix posts');
    t.same(['other.example/', 'blog.example/'].map(asker(shop, blog)), ['web', undefined]);
    t.equal(asker(shop, ingress('rest', 'default rest', '2026-02-01T00:00:00Z'))('other.example/'), 'rest');
    t.end();
  },
);

t.test(
  "routeTable compares a rule's path literally, and never interprets it as a pattern or as configuration",
  async (t) => {
    const paths = ['/.*', '/(a+)+$', '/x/ {\nalias /run/secrets/;\n}\nlocation /token', '/y" { return 200; } #'];
    const backend = { service: { name: 'hostile', port: { number: 80 } } };
    const rules = [{ http: { paths: paths.map((path) => ({ path, pathType: 'ImplementationSpecific', backend })) } }];
    const table = routeTable([{ ...ingress('hostile', '- / Prefix unused'), spec: { rules } }]);
    const serviceFor = (path: string) => table.find({ host: 'any.host', path })?.backend.service?.name;
    for (const path of paths) t.equal(serviceFor(path), 'hostile', path);
    for (const path of ['/', '/anything', '/aaa', '/x/token', '/token', '/y'])
      t.equal(serviceFor(path), undefined, path);
  },
);

t.test('no spelling of a blocked path falls through to an open route', async (t) => {
  const cases = [
    {
      rule: '- /admin Prefix web',
      blocked: `/admin/x //admin /%61dmin /%2561dmin /ADMIN /%2Fadmin /admin%2fx /\\admin /admin;x /;a%2Fb/admin /admin.
        /admin%20 /admin%00 /admin%3F /.%2Fadmin //host/admin /x/..;/admin /%ff%3F/..%2Fadmin /admin/public/..%5Cx`,
      open: '/ /administrator /x/admin /a%2Fb /% /admin/public/x',
    },
    { rule: '- /metrics Exact web', blocked: '/metrics //metrics /metrics/', open: '/metrics/x' },
    { rule: '- /café Prefix web', blocked: '/caf%C3%A9', open: '/cafe' },
    { rule: '- /admin(/|$)(.*) ImplementationSpecific web', blocked: '/admin /admin/x', open: '/ /admin/public' },
    { rule: '- /admin ImplementationSpecific web', blocked: '/admin.php /admin-api/users', open: '/adm /admin/public' },
    { rule: '- /v./secret Prefix web', key: 'path-regex', blocked: '/v1/secret', open: '/ /admin' },
    { rule: '- /admin Exact web', key: 'rewrite-target', blocked: '/admin.php /admin/x', open: '/adm' },
    { rule: '- /v1.0 Prefix web', blocked: '/v1.0/x', open: '/v1x0' },
    { rule: '- /admin/* ImplementationSpecific web', blocked: '/admin/x', open: '/x' },
    { rule: '- /a|/b ImplementationSpecific web', blocked: '/a /b', open: '/admin/public' },
    { rule: 'default web', others: '- /public Prefix web', blocked: '/ /public/..%2Fx', open: '/public/x' },
  ];
  for (const {
    rule,
    key = 'auth-type',
    others = '- / Prefix web\n- /admin/public Prefix web',
    blocked,
    open,
  } of cases) {
    const guarded = ingress('guarded', rule);
    const metadata = { ...guarded.metadata, annotations: { [`nginx.ingress.kubernetes.io/${key}`]: 'true' } };
    const table = routeTable([ingress('open', others), { ...guarded, metadata }]);
    const isBlocked = (path: string) => table.find({ host: 'shop.example', path })?.isBlocked;
    for (const path of blocked.split(/\s+/u)) t.equal(isBlocked(path), true, `${rule} blocks ${path}`);
    for (const path of open.split(' ')) t.equal(isBlocked(path), false, `${rule} leaves ${path} open`);
  }
});

t.test('no default backend gets around a protection for a whole host', async (t) => {
  const cases = [
    { rule: 'a.example /admin Prefix web', others: 'default web', blocked: 'a.example', open: 'b.example' },
    { rule: '- /admin Prefix web', others: 'default web', blocked: 'a.example' },
    { rule: 'default web', others: '- /other Prefix web', blocked: 'a.example' },
  ];
  for (const { rule, others, blocked, open } of cases) {
    const isBlocked = (host: string, key: string) => {
      const guard = ingress('guard', rule);
      const metadata = { ...guard.metadata, annotations: { [`nginx.ingress.kubernetes.io/${key}`]: 'x' } };
      return routeTable([ingress('open', others), { ...guard, metadata }]).find({ host, path: '/other' })?.isBlocked;
    };
    t.equal(isBlocked(blocked, 'auth-tls-secret'), true, `${rule} closes ${others}`);
    t.equal(isBlocked(blocked, 'auth-type'), false, 'a protection for its own paths does not');
    if (open) t.equal(isBlocked(open, 'auth-tls-secret'), false, 'other hosts keep the default backend');
  }
});

function annotate(plain: Ingress, annotations: Record<string, string>, namespace = 'shop'): Ingress {
  const entries = Object.entries(annotations).map(([name, value]) => [`nginx.ingress.kubernetes.io/${name}`, value]);
  return {
    ...plain,
    metadata: { ...plain.metadata, namespace, annotations: Object.fromEntries(entries) as Record<string, string> },
  };
}

function describeRoute(ingresses: readonly Ingress[], path: string): string {
  const found = routeTable(ingresses).find({ host: 'shop.example', path });
  if (found?.isBlocked) return 'blocked';
  if (found?.isPathRefused) return 'refused';
  return `${found?.backend.service?.name} ${found?.rewritten?.path ?? path}`;
}

t.test('rewrite-target and use-regex work as in the examples of ingress-nginx', async (t) => {
  const rewriting = (rule: string, target: string) => [
    annotate(ingress('a', `- ${rule} web`), { 'rewrite-target': target }),
    ingress('b', '- / Prefix home'),
  ];
  const stripping = rewriting('/something(/|$)(.*) ImplementationSpecific', '/$2');
  const regex = (rules: string) => [annotate(ingress('a', rules), { 'use-regex': 'true' })];
  const nested = regex('- /foo/bar Prefix one\n- /foo/bar/.+ Prefix two');
  for (const [ingresses, path, expected] of [
    [stripping, '/something', 'web /'],
    [stripping, '/SomeThing/New%20one', 'web /New%20one'],
    [stripping, '/something//host', 'web /host'],
    [stripping, '/somethingelse', 'home /somethingelse'],
    [stripping, '/x/something/', 'home /x/something/'],
    [rewriting('/app Prefix', '/'), '/app/x', 'web /'],
    [rewriting('/app Exact', '/index.html'), '/app', 'web /index.html'],
    [rewriting('/app(.*) Prefix', '/static/$1'), '/app../secret', 'refused'],
    [rewriting('/app/(.*) Prefix', '/static/$1'), '/app/..%2Fsecret', 'refused'],
    [rewriting('/app Prefix', 'https://$host/'), '/app', 'blocked'],
    [nested, '/foo/bar/1', 'two /foo/bar/1'],
    [nested, '/foo/bar', 'one /foo/bar'],
    [regex('- /(?!admin).* Prefix web'), '/x', 'blocked'],
    [regex('- /(a+)+$ Prefix web'), `/${'a'.repeat(5000)}b`, `undefined /${'a'.repeat(5000)}b`],
    [regex('- /(.*a){300}$ Prefix web'), `/${'a'.repeat(9000)}b`, 'refused'],
  ] as const)
    t.equal(describeRoute(ingresses, path), expected, path.slice(0, 40));
});

t.test('a rewrite does not lead around a blocked route of the same Service', async (t) => {
  const login = { 'auth-url': 'https://login.example' };
  const open = annotate(ingress('open', '- /public/(.*) ImplementationSpecific web'), { 'rewrite-target': '/$1' });
  const admin = annotate(ingress('admin', '- /admin Prefix web'), login);
  const hidden = annotate(ingress('hidden', '- /ops/(.*) Prefix web'), { ...login, 'rewrite-target': '/internal/$1' });
  const other = annotate(ingress('other', '- /shop Prefix other'), login);
  const everything = annotate(ingress('all', '- /(.*)(.*) Prefix web'), { 'use-regex': 'true' });
  for (const [path, expected] of [
    ['/public/x', 'web /x'],
    ['/public/admin', 'blocked'],
    ['/public//ADMIN;x/y', 'blocked'],
    ['/public/internal/x', 'blocked'],
    ['/public/shop', 'web /shop'],
    ['/admin', 'blocked'],
  ] as const)
    t.equal(describeRoute([open, admin, hidden, other, everything], path), expected, path);
});

t.test("a probe finds a route by its expression, and the target's query comes before the request's", async (t) => {
  const table = routeTable([annotate(ingress('a', '- /u/(.*) Prefix web'), { 'rewrite-target': '/user?id=$1' })]);
  t.equal(table.find({ host: 'a', path: '/', probedRegex: '/u/(.*)' })?.backend.service?.name, 'web');
  t.strictSame(table.find({ host: 'a', path: '/u/1&admin=1' })?.rewritten, {
    path: '/user',
    query: 'id=1%26admin%3D1',
  });
  const joined = [undefined, 'a=1', 'a=1?', ''].map((own) => joinQueries(own, '?b=2'));
  t.strictSame(joined, ['?b=2', '?a=1&b=2', '?a=1', '']);
});
