/** Tests which annotations of other ingress controllers block an Ingress. */
import t from 'tap';
import { type Ingress, type Service, findIngressBlocks, judgeIngressAnnotations } from '@flotilla/api';

const nginx = 'nginx.ingress.kubernetes.io';
const annotated = (annotations: Record<string, string>): Ingress => ({
  apiVersion: 'networking.k8s.io/v1',
  kind: 'Ingress',
  metadata: { namespace: 'shop', name: 'admin', annotations },
  spec: {},
});

t.test("another controller's annotation blocks an Ingress unless its name and value are harmless", async (t) => {
  const cases = `
    blocking ${nginx}/auth-type basic
    blocking ${nginx}/invented-tomorrow false
    blocking ${nginx}/whitelist-source-range 192.0.2.0/24
    blocking ${nginx}/whitelist-source-range 10.0.0.0/8,::/0
    blocking ${nginx}/whitelist-source-range 0.0.0.0/0
    blocking ${nginx}/denylist-source-range 0.0.0.0/0,::/0
    blocking haproxy.org/ssl-redirect true
    blocking ${nginx}/backend-protocol FCGI
    blocking ${nginx}/proxy-ssl-verify on
    blocking haproxy-ingress.github.io/allowlist-source-range 0.0.0.0/0,::/0,!192.0.2.1
    blocking traefik.ingress.kubernetes.io/router.middlewares auth@file
    blocking traefik.ingress.kubernetes.io/router.entrypoints websecure
    blocking traefik.frontend.auth.basic a:b
    blocking haproxy.org/auth-secret users
    blocking ingress.kubernetes.io/auth-secret users
    blocking NGINX.org/basic-auth-secret users
    blocking konghq.com/plugins key-auth
    blocking zalando.org/skipper-filter basicAuth()
    blocking kubernetes.io/ingress.allow-http false
    blocking custom.example.com/auth-url http://login
    ignored ${nginx}/whitelist-source-range 0.0.0.0/0,::/0
    ignored ${nginx}/proxy-read-timeout 600
    ignored ${nginx}/proxy-buffer-size 8k
    ignored ${nginx}/proxy-buffering off
    ignored ${nginx}/ssl-redirect false
    ignored ${nginx}/backend-protocol HTTP
    ignored haproxy.org/timeout-server 5s
    ignored traefik.ingress.kubernetes.io/router.entrypoints web,websecure
    ignored kubernetes.io/ingress.allow-http true
    neither kubernetes.io/ingress.class nginx
    neither kubernetes.io/tls-acme true
    neither acme.cert-manager.io/http01-ingress-class nginx
    neither external-dns.alpha.kubernetes.io/hostname shop.example
    neither meta.helm.sh/release-name shop
    neither ingress-owner ann`;
  for (const line of cases.trim().split(/\n\s*/u)) {
    const [verdict, key = '', value = ''] = line.split(' ');
    const expected = { blocking: verdict === 'blocking' ? [key] : [], ignored: verdict === 'ignored' ? [key] : [] };
    t.strictSame(judgeIngressAnnotations(annotated({ [key]: value })), { settings: {}, ...expected }, line);
  }
});

t.test('annotations ask for a redirect, a backend protocol or a limit on bodies, unless they are waived', async (t) => {
  const cases = [
    [{ 'flotilla.dev/https-redirect': 'true' }, { redirectsToHttps: true }],
    [{ 'flotilla.dev/https-redirect': 'yes' }, { redirectsToHttps: true }],
    [{ 'flotilla.dev/https-redirect': 'false' }, {}],
    [{ [`${nginx}/ssl-redirect`]: 'True' }, { redirectsToHttps: true }],
    [{ [`${nginx}/ssl-redirect`]: 'true', 'flotilla.dev/ignore-annotations': `${nginx}/ssl-redirect` }, {}],
    [{ [`${nginx}/force-ssl-redirect`]: 'true' }, { redirectsToHttps: true }],
    [{ [`${nginx}/proxy-body-size`]: '8M' }, { maxBodyBytes: 8 << 20 }],
    [{ [`${nginx}/proxy-body-size`]: '100', 'nginx.org/client-max-body-size': '1k' }, { maxBodyBytes: 100 }],
    [{ [`${nginx}/proxy-body-size`]: '0' }, {}],
    [{ [`${nginx}/backend-protocol`]: 'HTTPS' }, { backendProtocol: 'https' }],
    [{ [`${nginx}/backend-protocol`]: 'GRPC' }, { backendProtocol: 'h2c' }],
    [{ [`${nginx}/backend-protocol`]: 'GRPCS' }, { backendProtocol: 'h2' }],
  ] as const;
  for (const [annotations, expected] of cases) {
    const { settings, blocking } = judgeIngressAnnotations(annotated(annotations));
    t.strictSame([settings, blocking], [expected, []], JSON.stringify(annotations));
  }
});

t.test('a limit on bodies that is not a size blocks the Ingress', async (t) => {
  t.match(judgeIngressAnnotations(annotated({ [`${nginx}/proxy-body-size`]: '1.5m' })).blocking, ['not a size']);
});

t.test('a waiver covers only the annotations that it names in full', async (t) => {
  const [login, rewrite] = [`${nginx}/auth-url`, `${nginx}/permanent-redirect`];
  const blocking = (waiver: string) =>
    judgeIngressAnnotations(annotated({ [login]: '/', [rewrite]: '/', 'flotilla.dev/ignore-annotations': waiver }))
      .blocking;
  t.strictSame(blocking(`*,${nginx}/*,auth-url`), [login, rewrite]);
  t.strictSame(blocking(rewrite), [login]);
  t.strictSame(blocking(`${rewrite}, ${login}`), []);
});

t.test('the explanation of a block names at most five annotations', async (t) => {
  const many = Object.fromEntries(Array.from({ length: 9 }, (_, index) => [`${nginx}/a${index}`, '']));
  t.match([...findIngressBlocks([annotated(many)], []).values()], [{ cause: '/a4 and 4 more annotations' }]);
});

/** Builds an Ingress with one rule, which leads to the Service `web`. */
function routing(key: string, url: string, annotations: Record<string, string> = {}): Ingress {
  const [[namespace, name = ''], { host, pathname: path }] = [key.split('/'), new URL(`http://${url}`)];
  const paths = [{ path, pathType: 'Prefix', backend: { service: { name: 'web' } } }];
  return { ...annotated({}), metadata: { namespace, name, annotations }, spec: { rules: [{ host, http: { paths } }] } };
}

t.test("a protection on a Service blocks the Ingresses of the Service's namespace that lead to it", async (t) => {
  const cases = `
    blocking konghq.com/plugins key-auth
    blocking haproxy-ingress.github.io/allowlist-source-range 192.0.2.0/24
    blocking haproxy.org/auth-type basic-auth
    blocking traefik.ingress.kubernetes.io/service.middlewares shop-auth@kubernetescrd
    blocking k8s.apisix.apache.org/blocklist-source-range 192.0.2.0/24
    blocking cloud.google.com/backend-config {"default":"iap"}
    blocking haproxy.org/route-acl src
    blocking haproxy.org/ssl-redirect true
    blocking getambassador.io/config authentication
    blocking nginx.ingress.kubernetes.io/ssl-redirect true
    blocking konghq.com/invented-tomorrow x
    harmless service.beta.kubernetes.io/aws-load-balancer-type nlb
    harmless haproxy.org/allow-list 0.0.0.0/0,::/0
    harmless konghq.com/protocol http
    harmless traefik.ingress.kubernetes.io/service.sticky.cookie true
    harmless example.com/plugins all`;
  for (const line of cases.trim().split(/\n\s*/u)) {
    const [verdict, key = '', value = ''] = line.split(' ');
    const service = { metadata: { namespace: 'shop', name: 'web', annotations: { [key]: value } } } as Service;
    const ingresses = [
      routing('shop/rule', 'a.example/'),
      { ...annotated({}), spec: { defaultBackend: { service: { name: 'web' } } } },
      routing('shop/waived', 'b.example/', { 'flotilla.dev/ignore-annotations': key }),
      routing('blog/foreign', 'c.example/'),
    ];
    const blocks = findIngressBlocks(ingresses, [service]);
    t.strictSame([...blocks.keys()], verdict === 'blocking' ? ingresses.slice(0, 2) : [], line);
    for (const { cause } of blocks.values()) t.match(cause, `${key} of the Service web`);
  }
});

t.test("a protection for a whole host also blocks its namespace's other Ingresses of that host", async (t) => {
  const others = [
    routing('shop/sibling', 'shop.example/api'),
    routing('shop/solver', 'shop.example/.well-known/acme-challenge/token'),
    routing('shop/elsewhere', 'blog.example/'),
    routing('blog/foreign', 'shop.example/blog'),
  ];
  const blocksBeside = (annotations: Record<string, string>) =>
    [...findIngressBlocks([...others, routing('shop/guard', 'shop.example/', annotations)], [])]
      .filter(([ingress]) => others.includes(ingress))
      .map(([, block]) => block);
  for (const key of [`${nginx}/auth-tls-secret`, `${nginx}/server-snippet`, 'haproxy.org/client-ca']) {
    const blocks = blocksBeside({ [key]: 'x' });
    t.equal(blocks.length, 1, key);
    t.match(blocks[0], { cause: new RegExp(`shop/sibling .*${key} of the Ingress guard`), remedy: /Ingress guard$/u });
    t.strictSame(blocksBeside({ [key]: 'x', 'flotilla.dev/ignore-annotations': key }), []);
  }
  t.strictSame(blocksBeside({ [`${nginx}/auth-type`]: 'basic' }), []);
});
