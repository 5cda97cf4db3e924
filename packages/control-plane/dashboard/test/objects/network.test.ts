/**
 * Tests how the dashboard lists a Service's endpoints, explains missing endpoints, and checks the backends of an
 * Ingress.
 */
import type { EndpointSlice, Pod, Service } from '@flotilla/api';
import t from 'tap';
import { listServiceEndpoints, whyNoEndpoints } from '../../dist/objects/endpoints.js';
import { backendHealth, listRules } from '../../dist/objects/ingress.js';
import { type Fields, asJson, object, pod } from '../support/objects.ts';

const service = (spec: object, name = 'web'): Service => object('Service', { metadata: { name }, spec });
const labels = { 'kubernetes.io/service-name': 'web' };
const slice = (fields: Fields = {}): EndpointSlice =>
  object('EndpointSlice', {
    metadata: { labels },
    ports: [{ port: 8080 }],
    endpoints: [{ addresses: ['10.0.0.1'] }],
    ...fields,
  });

void t.test(
  "listServiceEndpoints returns one entry per address and port, only from the Service's own EndpointSlices",
  async (t) => {
    const endpoints = [
      { addresses: ['10.0.0.1'], conditions: { ready: true }, targetRef: { kind: 'Pod', name: 'a' }, nodeName: 'n' },
      { addresses: ['10.0.0.2'], conditions: { ready: false }, targetRef: { kind: 'Node', name: 'b' } },
    ];
    const slices = [
      slice({ endpoints, ports: [{ port: 53 }, { port: 53, protocol: 'UDP' }] }),
      slice({ addressType: 'IPv6', endpoints: [{ addresses: ['fd00::1'] }], ports: [{ port: 1 }, { port: 2 }] }),
      slice({ endpoints: null }),
      slice({ ports: null }),
      slice({ metadata: { labels, namespace: 'blog' } }),
      slice({ metadata: {} }),
    ];
    t.strictSame(asJson(listServiceEndpoints(service({ ports: [{ port: 80 }] }), slices)), [
      { address: '10.0.0.1:53', isReady: true, pod: 'a', node: 'n' },
      { address: '10.0.0.2:53', isReady: false },
      { address: '[fd00::1]:1', isReady: true },
      { address: '[fd00::1]:2', isReady: true },
    ]);
    t.strictSame(
      asJson(listServiceEndpoints(service({}), [slice()])),
      [{ address: '10.0.0.1', isReady: true }],
      'without ports',
    );
  },
);

void t.test('whyNoEndpoints explains why a Service has no ready endpoints', async (t) => {
  const selector = { app: 'web', tier: 'front' };
  const selected = (name: string, status?: object): Pod =>
    pod(name, {
      metadata: { labels: selector },
      spec: {
        containers: [{}, { ports: [{ name: 'admin' }, { name: 'http', protocol: 'TCP', containerPort: 8080 }] }],
      },
      status,
    });
  const ready = selected('ready', { conditions: [{ type: 'Ready', status: 'True' }] });
  const close = pod('close', { metadata: { labels: { app: 'web' } } });
  const to = (targetPort: unknown, protocol = 'TCP') => ({ selector, ports: [{ targetPort, protocol }] });
  const none = 'The Service has no endpoints: ';
  const cases: readonly (readonly [object, readonly Pod[], string])[] = [
    [{}, [ready], `${none}it needs a selector, or an EndpointSlice with a ready address.`],
    [{ selector }, [pod('far')], `${none}its selector app=web,tier=front matches no pod.`],
    [
      { selector },
      [pod('far'), close],
      `${none}its selector app=web,tier=front matches no pod; pod close lacks only tier=front.`,
    ],
    [{ selector: { app: 'db' } }, [close], `${none}its selector app=db matches no pod.`],
    [to('https'), [ready], 'The Service has the targetPort https, but its pods have no port of that name for TCP.'],
    [
      to('http', 'UDP'),
      [ready],
      'The Service has the targetPort http, but its pods have no port of that name for UDP.',
    ],
    [to('http'), [selected('new'), ready], 'Waiting for the EndpointSlice controller.'],
    [to(80), [close, selected('new')], 'The Service has no ready pod: pod new is Pending.'],
    [
      { selector },
      [selected('old', { phase: 'Failed', reason: 'Evicted', message: 'no disk' })],
      'The Service has no ready pod: pod old is Evicted (no disk).',
    ],
  ];
  for (const [spec, pods, expected] of cases) t.equal(whyNoEndpoints(service(spec), pods), expected);
});

void t.test('listRules returns one rule per Ingress path, plus one for the default backend', async (t) => {
  const backend = { service: { name: 'web' } };
  const rules = [
    { host: 'a.example', http: { paths: [{ path: '/api', backend }] } },
    { http: { paths: [{}] } },
    { host: 'b.example' },
  ];
  t.strictSame(asJson(listRules(object('Ingress', { spec: { rules, defaultBackend: backend } }))), [
    { match: 'a.example/api', backend: { name: 'web' } },
    { match: '*/' },
    { match: '(default)', backend: { name: 'web' } },
  ]);
  t.strictSame(listRules(object('Ingress')), []);
});

void t.test(
  'backendHealth reports an Ingress backend as Ready only if its Service has the port and a ready endpoint',
  async (t) => {
    const ports = [{ port: 81 }, { name: 'http', port: 80 }];
    const services = [
      service({ ports }),
      service({ ports }, 'idle'),
      service({ type: 'ExternalName' }, 'alias'),
      service({}, 'headless'),
    ];
    const served = { ports: [{ name: 'http', port: 8080 }] };
    const slices = [slice(served), slice({ endpoints: [{ addresses: ['10.0.0.2'], conditions: { ready: false } }] })];
    const cases = [
      [{ name: 'web', port: { number: 80 } }, 'good', 'Ready'],
      [{ name: 'web', port: { name: 'http' } }, 'good', 'Ready'],
      [{ name: 'web', port: { number: 81 } }, 'bad', 'No endpoints'],
      [{ name: 'web', port: { number: 443 } }, 'bad', 'No such port', 'its Service web has no port 443'],
      [{ name: 'web', port: { name: 'https' } }, 'bad', 'No such port', 'its Service web has no port https'],
      [{ name: 'headless', port: { number: 80 } }, 'bad', 'No such port', 'its Service headless has no port 80'],
      [{ name: 'idle', port: { number: 80 } }, 'bad', 'No endpoints'],
      [{ name: 'alias' }, 'done', 'ExternalName'],
      [{ name: 'gone' }, 'bad', 'No such Service', 'its Service gone does not exist'],
      [undefined, 'bad', 'Not a Service', 'its backend is not a Service'],
    ] as const;
    for (const [backend, tone, word, why] of cases)
      t.strictSame(backendHealth({ match: '/', backend }, services, slices), asJson({ tone, word, why }));
    t.equal(backendHealth({ match: '/', backend: { name: 'web' } }, services, slices).word, 'No such port');
  },
);
