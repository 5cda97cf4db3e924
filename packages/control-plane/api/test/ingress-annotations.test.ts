/** Tests which annotations of other ingress controllers block an Ingress. */
import t from 'tap';
import { type Ingress, explainIngressBlock, judgeIngressAnnotations } from '@flotilla/api';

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
    ignored ${nginx}/proxy-body-size 1g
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

t.test('annotations ask for a redirect or a backend protocol, unless they are waived', async (t) => {
  const cases = [
    [{ 'flotilla.dev/https-redirect': 'true' }, { redirectsToHttps: true }],
    [{ 'flotilla.dev/https-redirect': 'yes' }, { redirectsToHttps: true }],
    [{ 'flotilla.dev/https-redirect': 'false' }, {}],
    [{ [`${nginx}/ssl-redirect`]: 'True' }, { redirectsToHttps: true }],
    [{ [`${nginx}/ssl-redirect`]: 'true', 'flotilla.dev/ignore-annotations': `${nginx}/ssl-redirect` }, {}],
    [{ [`${nginx}/force-ssl-redirect`]: 'true' }, { redirectsToHttps: true }],
    [{ [`${nginx}/backend-protocol`]: 'HTTPS' }, { backendProtocol: 'https' }],
    [{ [`${nginx}/backend-protocol`]: 'GRPC' }, { backendProtocol: 'h2c' }],
    [{ [`${nginx}/backend-protocol`]: 'GRPCS' }, { backendProtocol: 'h2' }],
  ] as const;
  for (const [annotations, expected] of cases) {
    const { settings, blocking } = judgeIngressAnnotations(annotated(annotations));
    t.strictSame([settings, blocking], [expected, []], JSON.stringify(annotations));
  }
});

t.test('a waiver covers only the annotations that it names in full', async (t) => {
  const [login, rewrite] = [`${nginx}/auth-url`, `${nginx}/rewrite-target`];
  const blocking = (waiver: string) =>
    judgeIngressAnnotations(annotated({ [login]: '/', [rewrite]: '/', 'flotilla.dev/ignore-annotations': waiver }))
      .blocking;
  t.strictSame(blocking(`*,${nginx}/*,auth-url`), [login, rewrite]);
  t.strictSame(blocking(rewrite), [login]);
  t.strictSame(blocking(`${rewrite}, ${login}`), []);
});

t.test('the explanation of a block names at most five annotations', async (t) => {
  const many = Object.fromEntries(Array.from({ length: 9 }, (_, index) => [`${nginx}/a${index}`, '']));
  t.match(explainIngressBlock(annotated(many))?.cause, '/a4 and 4 more annotations');
});
