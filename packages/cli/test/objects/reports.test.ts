/**
 * Tests the commands that report on a cluster's objects or change its settings: `url`, `top`, `why`, `addons`, `token`
 * and `volume`.
 */
import { failure, flotilla, output, rows } from '../support/flotilla.ts';
import { copyFileSync } from 'node:fs';
import { addonSettings, configMaps, pods, registryHosting, registryHostingData } from '@flotilla/api';
import { systemClock } from '@flotilla/base';
import { override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { buildListObject, pod, refuse, serveApi, warning } from '../support/api.ts';
import { addMachine } from '../support/clusters.ts';

const { formatClaims } = await import('../../dist/volume/volume.js');

const condition = (type: string, message: string) => ({
  type,
  message,
  status: 'True',
  reason: 'Test',
  lastTransitionTime: '2026-01-01T00:00:00Z',
});
const served = (...urls: readonly string[]) => ({ conditions: [condition('flotilla.dev/Served', urls.join(' '))] });
const service = (name: string, spec: object = {}, status?: object) => ({
  kind: 'Service',
  metadata: { name },
  spec: { type: 'LoadBalancer', ports: [{ port: 80 }], ...spec },
  status,
});
const ingress = (name: string, ...entries: readonly object[]) => ({
  kind: 'Ingress',
  metadata: { name },
  spec: { rules: [{ host: `${name}.localhost` }] },
  status: { loadBalancer: { ingress: entries } },
});
const at = (port: number, place: object = { hostname: 'localhost' }) => ({
  ...place,
  ports: [{ port, protocol: 'TCP' }],
});
const controller = 'does its controller run (`flotilla addons list`)?';

void t.test(
  'flotilla url prints the URLs that accept connections, and prefers a LoadBalancer or NodePort Service to an Ingress',
  async (t) => {
    const { put, port } = await serveApi(t);
    const url = `http://127.0.0.1:${port}/`;
    await put(
      service('web', {}, served('http://127.0.0.1:1/', `udp://127.0.0.1:${port}`, url, `http://localhost:${port}/`)),
      service('node', { type: 'NodePort', ports: [{ port: 80, nodePort: port }] }),
      service('inner', { type: 'ClusterIP', clusterIP: '127.0.0.1', ports: [{ port }] }),
      ...['web', 'node', 'inner'].map((name) => ingress(name, at(port))),
    );
    for (const target of ['web', 'svc/web', 'service/web', 'node', 'services/inner'])
      t.equal(await output(`url ${target}`), `${url}\n`, target);
    for (const target of ['inner', 'ing/web', 'ingress/web', 'ingresses/node'])
      t.equal(await output(`url ${target}`), `http://${target.split('/').at(-1)}.localhost:${port}/\n`, target);
  },
);

void t.test('flotilla url explains why a Service or an Ingress is not reachable', async (t) => {
  const { put } = await serveApi(t);
  await put(
    service('closed', {}, served('http://127.0.0.1:1/')),
    service('udp', {}, served('udp://127.0.0.1:53')),
    service('taken', {}, { conditions: [condition('LoadBalancerPortsError', 'port 80 is taken')] }),
    service('inner', { type: 'ClusterIP', clusterIP: '10.96.0.5' }),
    ingress('stopped', at(1)),
    ingress('near', at(1, { ip: '127.0.0.9' })),
    ingress('far', at(1, { ip: '192.0.2.1' })),
  );
  const silent = 'does not answer on this machine';
  const cases = {
    closed: `service closed ${silent} (ECONNREFUSED): does it have a TCP port and a ready pod?`,
    udp: `service udp ${silent}: does it have a TCP port and a ready pod?`,
    taken: `service taken ${silent}: port 80 is taken`,
    inner: `service inner ${silent}: give it \`type: LoadBalancer\`, or an Ingress`,
    stopped: `ingress stopped does not answer at http://stopped.localhost:1/ (ECONNREFUSED): ${controller}`,
    near: `ingress near does not answer at http://near.localhost:1/ (ECONNREFUSED): ${controller}`,
    far: `ingress far does not answer at http://far.localhost:1/ (ECONNREFUSED): does its host resolve to 192.0.2.1, and ${controller}`,
    'closed -n shop': 'service or ingress "closed" not found in namespace shop',
    'svc/far': 'svc "far" not found in namespace default',
    'ing/closed': 'ing "closed" not found in namespace default',
    'pod/web': '"pod/web" is not NAME, service/NAME or ingress/NAME',
    'web/': '"web/" is not NAME, service/NAME or ingress/NAME',
  };
  for (const [words, message] of Object.entries(cases)) t.equal(await failure(`url ${words}`), message);
});

void t.test(
  "flotilla url takes the port of a third-party ingress controller from that controller's LoadBalancer Service",
  async (t) => {
    const { put, port } = await serveApi(t);
    await put(
      service('traefik', {}, served(`http://127.0.0.1:${port}/`)),
      service('nginx', {}, served('http://127.0.0.9:1/')),
      ingress('shop', { ip: '127.0.0.1' }),
      ingress('blog', { ip: '127.0.0.9' }),
    );
    const hint = 'the Service of its controller is at http://127.0.0.9:1/; does the host resolve to 127.0.0.9?';
    t.equal(await output('url shop'), `http://shop.localhost:${port}/\n`);
    t.equal(
      await failure('url blog'),
      `ingress blog does not answer at http://blog.localhost:1/ (ECONNREFUSED): ${hint}`,
    );
    t.strictSame(rows(await output('url')).slice(0, 2), [
      `Ingress blog: (! no answer (ECONNREFUSED): ${hint})`,
      `Ingress shop: http://shop.localhost:${port}/`,
    ]);
  },
);

void t.test(
  'flotilla url waits for a new Service or Ingress to get an address, and quotes the latest Warning event of an unreachable Ingress',
  async (t) => {
    const { put, port, memory, setStatus, client } = await serveApi(t);
    await put(service('new'), ingress('fresh'), ingress('broken', at(1)));
    const [broken] = (
      await client.transport.list(
        { group: 'networking.k8s.io', version: 'v1', resource: 'ingresses' },
        { fieldSelector: 'metadata.name=broken' },
      )
    ).items;
    const event = (name: string, day: number, more = {}) =>
      warning(name, broken?.metadata ?? {}, { message: name, lastTimestamp: `2026-01-0${day}T00:00:00Z`, ...more });
    await put(
      event('latest', 2),
      event('older', 1),
      event('normal', 3, { type: 'Normal' }),
      event('noise', 3, { reason: 'AnnotationsIgnored' }),
    );
    t.match(await failure('url broken'), /\(ECONNREFUSED\): latest$/);
    const changes = [
      () => setStatus('Service', { name: 'new' }, served(`http://127.0.0.1:${port}/`)),
      () => setStatus('Ingress', { name: 'fresh' }, ingress('', at(port)).status),
    ];
    memory.intercept = async ({ ref }) => void (ref.resource === 'events' && (await changes.shift()?.()));
    t.equal(await output('url new'), `http://127.0.0.1:${port}/\n`);
    t.equal(await output('url fresh'), `http://fresh.localhost:${port}/\n`);
  },
);

void t.test('flotilla url gives up on an address after 5 s, and says what may be missing', async (t) => {
  const { put } = await serveApi(t);
  await put(service('new'), ingress('fresh'));
  let nowMs = systemClock.monotonicMs();
  override(t, systemClock, 'monotonicMs', () => (nowMs += 5001));
  t.equal(await failure('url new'), 'service new does not answer on this machine: it has no address');
  t.equal(await failure('url fresh'), `ingress fresh has no address: ${controller}`);
});

void t.test('flotilla url without a name lists the URLs of all Services and Ingresses in the namespace', async (t) => {
  const { put, port } = await serveApi(t);
  t.equal(
    await failure('url'),
    'nothing in namespace default has a URL: create an Ingress, or a Service of type LoadBalancer',
  );
  await put(
    ingress('a', at(port)),
    ingress('b', at(1)),
    ingress('c'),
    service('d', {}, served('http://127.0.0.1:1/', 'udp://127.0.0.1:2')),
    service('e'),
  );
  t.strictSame(rows(await output('url')), [
    `Ingress a: http://a.localhost:${port}/`,
    `Ingress b: (! no answer (ECONNREFUSED): ${controller})`,
    'Service d: http://127.0.0.1:1/ udp://127.0.0.1:2',
  ]);
});

void t.test(
  'flotilla top shows the usage, request and recommendation of each container, and omits finished pods',
  async (t) => {
    const { put, routes } = await serveApi(t);
    const owned = {
      ownerReferences: [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'u', controller: true }],
    };
    const metrics = buildListObject({
      metadata: { namespace: 'default', name: 'db-0' },
      containers: [{ name: 'app', usage: { cpu: '30m', memory: '1025Ki' } }],
    });
    for (const scope of ['', 'namespaces/default/']) routes.set(`/apis/metrics.k8s.io/v1beta1/${scope}pods`, metrics);
    t.strictSame([await output('top'), await output('top -A')], ['No pods in namespace default.\n', 'No pods.\n']);
    const asking = (resources: object) => ({ containers: [{ name: 'app', image: 'a', resources }] });
    await put(
      pod('db-0', { metadata: owned, spec: asking({ requests: { cpu: '1', memory: '64Mi' } }) }),
      pod('done', { status: { phase: 'Succeeded' } }),
      pod('web'),
    );
    const heading = 'POD | CONTAINER | CPU | REQUEST | RECOMMENDED | MEMORY | REQUEST | RECOMMENDED';
    const advice = 'create a VerticalPodAutoscaler (docs/guides/capacity.md).';
    t.strictSame(rows(await output('top -A')), [
      heading,
      'default/db-0 | app | 30m | 1000m | - | 2Mi | 64Mi | -',
      'default/web | app | - | - | - | - | - | -',
      '',
      `For recommendations, run \`flotilla addons enable capacity\` and ${advice}`,
    ]);

    const path = '/apis/autoscaling.k8s.io/v1/namespaces/default/verticalpodautoscalers';
    const autoscaler = (name: string, containerName: string, cpu: string) => ({
      metadata: { namespace: 'default', name },
      spec: { targetRef: { kind: 'StatefulSet', name } },
      status: { recommendation: { containerRecommendations: [{ containerName, target: { cpu, memory: '8Mi' } }] } },
    });
    routes.set(
      path,
      buildListObject(autoscaler('other', 'app', '9'), autoscaler('db', 'proxy', '9'), autoscaler('db', 'app', '50m')),
    );
    t.strictSame(rows(await output('top')), [
      heading,
      'db-0 | app | 30m | 1000m | 50m | 2Mi | 64Mi | 8Mi',
      'web | app | - | - | - | - | - | -',
    ]);
    routes.set(path, buildListObject());
    t.match(await output('top'), `For recommendations, ${advice}`);
    routes.set(path, refuse(403, 'Forbidden'));
    t.match(await output('top'), 'addons enable capacity');
    routes.set(path, refuse(400, 'BadRequest'));
    t.equal(await failure('top'), 'BadRequest');
  },
);

void t.test("flotilla top shows a batch pod's requests for reclaimed resources", async (t) => {
  const { put, routes } = await serveApi(t);
  routes.set('/apis/metrics.k8s.io/v1beta1/namespaces/default/pods', buildListObject());
  const requests = { 'kubernetes.io/batch-cpu': '500', 'kubernetes.io/batch-memory': '64Mi' };
  await put(pod('job', { spec: { containers: [{ name: 'app', image: 'a', resources: { requests } }] } }));
  t.equal(rows(await output('top'))[1], 'job | app | - | 500m (batch) | - | - | 64Mi (batch) | -');
});

void t.test("flotilla why shows each node's score for a pod, or the reason why the node rejects the pod", async (t) => {
  const { put, client } = await serveApi(t);
  const node = (name: string, cpu: string, spec = {}) => ({
    kind: 'Node',
    metadata: { name },
    spec,
    status: { allocatable: { cpu, memory: '4Gi', pods: '110' }, capacity: { cpu, memory: '4Gi', pods: '110' } },
  });
  const needing = (cpu: string, more = {}) => ({
    containers: [{ name: 'app', image: 'a', resources: { requests: { cpu } } }],
    ...more,
  });
  const ready = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] };
  await put(
    node('big', '8'),
    node('small', '1'),
    pod('tiny', { spec: { nodeName: 'big' }, status: ready }),
    pod('web', { spec: needing('1500m', { nodeName: 'big' }) }),
    pod('new'),
  );
  t.match(
    await output('why po/tiny'),
    /^default\/tiny is on big\. If it were scheduled now:\n\nNODE +TOTAL +\w+×\d.*\n(?=[^]*big \* +\d+ +\d)(?=[^]*small +\d+ +\d).*\n.*\n$/,
  );
  t.match(await output('why pods/new'), /^default\/new has no node yet\.\n\nNODE.*\n.*\n.*\n$/);

  const about = async (name: string) => (await client.resource(pods).get({ namespace: 'default', name })).metadata;
  const event = async (name: string, reason: string, day: number, of = 'web') =>
    warning(name, await about(of), { reason, message: name, lastTimestamp: `2026-01-0${day}T00:00:00Z` });
  const unscheduled = {
    conditions: [
      { type: 'Initialized', status: 'True' },
      { type: 'PodScheduled', status: 'False', message: 'no room' },
    ],
  };
  await put(pod('huge', { spec: needing('9'), status: unscheduled }), node('closed', '16', { unschedulable: true }));
  await put(
    await event('newer', 'BackOff', 3),
    await event('older', 'BackOff', 1),
    await event('mount', 'FailedMount', 2),
    await event('past', 'FailedScheduling', 4),
    await event('early', 'Other', 1, 'huge'),
  );
  t.match(
    await output('why web'),
    /\nsmall +NodeResourcesFit +Insufficient cpu \(short by 500m cpu\)\n[^]*\nThe pod is not ready: .+\n\nWarnings:\n {2}BackOff: newer\n {2}FailedMount: mount\n$/,
  );
  const crashed = {
    name: 'main',
    state: { waiting: { reason: 'CrashLoopBackOff', message: 'back-off 10s' } },
    lastState: { terminated: { exitCode: 137, reason: 'OOMKilled' } },
  };
  await put(pod('crashing', { spec: { nodeName: 'big' }, status: { phase: 'Running', containerStatuses: [crashed] } }));
  t.match(
    await output('why crashing'),
    '\nThe pod is not ready: CrashLoopBackOff: container main last exited with code 137, OOMKilled\n',
  );
  const [explanation, warnings] = (await output('why pod/huge')).split('\nWarnings:\n');
  t.equal(warnings, '  Other: early\n');
  const [headline, gap, heading, ...refusals] = rows(explanation);
  t.strictSame(
    [headline, gap, heading, refusals.length],
    ['default/huge has no node yet: no room', '', 'NODE | REFUSED BY | REASON', 3],
  );
  t.ok(refusals.includes('closed | NodeUnschedulable | node(s) were unschedulable'));
  t.equal(await failure('why deploy/pod/web'), 'deploy/pod/web is not a pod: `flotilla get pods` lists them');
  t.match(await output('why new --scheduler-config packing'), 'has no node yet');
  t.match(await failure('why new --scheduler-config absent.yaml'), 'absent.yaml');
});

void t.test(
  'the addons subcommands list, disable and enable add-ons, and enable waits until the add-on is served',
  async (t) => {
    const { put, routes, client, kubeconfig } = await serveApi(t);
    const statuses = async () =>
      rows(await output('addons list')).filter((row) => /^(NAME|dashboard|registry) /.test(row));
    await put({ kind: 'ConfigMap', metadata: registryHosting, data: registryHostingData('localhost:5000') });
    t.match(await statuses(), [
      /^NAME \| STATUS \| DESCRIPTION$/,
      /^dashboard \| enabled \| the web dashboard$/,
      /^registry \| disabled \| (?!.*5000)/,
    ]);
    t.equal(
      await output('addons disable dashboard capacity registry'),
      'add-on dashboard is disabled\nadd-on capacity is disabled\nadd-on registry is disabled\n',
    );

    const answers = [
      [
        { type: 'NamesAccepted', status: 'True' },
        { type: 'Established', status: 'False' },
      ],
      [{ type: 'Established', status: 'True' }],
    ];
    routes.set(
      '/apis/apiextensions.k8s.io/v1/customresourcedefinitions/verticalpodautoscalers.autoscaling.k8s.io',
      () => ({ metadata: {}, status: { conditions: answers.shift() } }),
    );
    t.equal(await output('addons enable capacity'), 'add-on capacity is enabled\n');
    t.strictSame(answers, [], 'it has waited until the kind is served');
    t.strictSame((await client.resource(configMaps).get(addonSettings)).data, {
      dashboard: 'disabled',
      capacity: 'enabled',
      registry: 'disabled',
    });

    const server = addMachine('server');
    copyFileSync(kubeconfig, server.kubeconfig);
    t.match(
      await failure(`addons enable registry --state-dir ${server.root}`),
      /^the registry add-on is for `flotilla up` on Linux/,
    );
    await t.test(
      "enabling the registry add-on prints the registry's address, which addons list also shows",
      { skip: process.platform !== 'linux' && 'needs Linux' },
      async (t) => {
        t.equal(
          await output('addons enable registry'),
          'add-on registry is enabled\npush images as localhost:5000/NAME:TAG (plain HTTP, no login), and use that name in pods\n',
        );
        t.match((await statuses())[2], /^registry \| enabled \| .+, at localhost:5000$/);
      },
    );
  },
);

void t.test(
  'token list and token revoke manage join tokens, and token create works only in a cluster created by flotilla init',
  async (t) => {
    const { put } = await serveApi(t);
    const token = (id: string, more = {}) => ({
      kind: 'Secret',
      metadata: { namespace: 'kube-system', name: `bootstrap-token-${id}` },
      type: 'bootstrap.kubernetes.io/token',
      stringData: {
        'token-id': id,
        'token-secret': '0123456789abcdef',
        'usage-bootstrap-authentication': 'true',
        ...more,
      },
    });
    await put(token('aaaaaa'), token('bbbbbb', { expiration: '2999-01-01T00:00:00Z' }));
    t.strictSame(rows(await output('token list')), [
      'ID | ROLE | EXPIRES | USED BY',
      'aaaaaa | worker | never',
      'bbbbbb | worker | 2999-01-01T00:00:00Z',
    ]);
    t.equal(await output('token revoke aaaaaa'), 'token aaaaaa revoked\n');
    t.notMatch(await output('token list'), 'aaaaaa');
    t.match(await failure('token create --ttl soon'), /^--ttl: .*soon/);
    t.match(await failure('token create'), 'machines can join only a cluster of `flotilla init`');
    await put({ kind: 'ConfigMap', metadata: { namespace: 'kube-public', name: 'cluster-info' } });
    t.match(await failure('token create --role server --ttl 2h'), 'at most 1h for a server');
  },
);

void t.test('token create prints a join string for a worker, whose token lasts for --ttl or a day', async (t) => {
  const { put, routes, url, authority } = await serveApi(t, { hasTls: true });
  const kubeconfig = `  server: ${url}\n  certificate-authority-data: ${btoa(authority)}`;
  await put({ kind: 'ConfigMap', metadata: { namespace: 'kube-public', name: 'cluster-info' }, data: { kubeconfig } });
  routes.set('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes', {
    metadata: {},
    ports: [{ port: 6443 }],
    endpoints: [{ addresses: ['10.0.0.1'] }],
  });
  for (const [flags, hours] of Object.entries({ '': 24, ' --ttl 3h': 3 })) {
    const [, id] =
      /^flotilla-worker:(\w+)\.\w+@10\.0\.0\.1:6443\/\S+\n$/.exec(await output(`token create${flags}`)) ?? [];
    const [, expires = ''] = new RegExp(`^${id} +worker +(\\S+)`, 'm').exec(await output('token list')) ?? [];
    t.equal(Math.round((Date.parse(expires) - Date.now()) / 3_600_000), hours);
  }
});

void t.test('the volume subcommands look up a PersistentVolumeClaim by its namespace and name', async (t) => {
  const { put } = await serveApi(t);
  t.strictSame(
    [await output('volume ls'), await output('volume ls -A')],
    ['There are no claims in namespace default; -A lists all namespaces.\n', 'There are no claims.\n'],
  );
  await put({
    kind: 'PersistentVolumeClaim',
    metadata: { namespace: 'shop', name: 'data' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  });
  t.strictSame(rows(await output('volume list -A')), [
    'NAMESPACE | CLAIM | NODE | STATE | USED | LAST BACKUP',
    'shop | data | - | unused | - | never',
  ]);
  t.match(JSON.parse(await output('volume list -n shop -o json')), [
    { name: 'data', state: 'unused', lastBackup: undefined },
  ]);
  for (const words of ['export x -o out.tar', 'export x', 'import x -', 'move x --to a', 'reset x'])
    t.match(await flotilla(`volume ${words} -n shop`), { code: 1, stderr: /shop\/x does not exist/ }, words);
  t.equal(await failure('volume import x -', { typed: '' }), 'pipe an archive into this command');
});

void t.test(
  "volume list shows each PersistentVolumeClaim's state, size, last backup, problems and leftover copies, and any operation that has locked it",
  async (t) => {
    const claim = {
      namespace: 'shop',
      name: 'data',
      node: 'a',
      state: 'missing',
      heldFor: 'a move',
      usedBytes: 2500,
      lastBackupMs: 1000,
      problem: 'it is\x07lost',
    };
    const detached = [
      { id: 'a1', claim, node: 'b', state: 'deleted', usedBytes: 20, trashedAtMs: 1000, expiresAtMs: 2000 },
      { id: 'b2', path: '/old', isShared: true, state: 'unreferenced' },
    ] as never;
    t.strictSame(rows(formatClaims([claim as never], { detached })).slice(1), [
      'shop | data | a | missing, held for a move | 2.5 kB | 1970-01-01T00:00:01Z',
      '',
      '! it is lost',
      '',
      'Trash and unreferenced directories (`flotilla volume undelete ID` brings one back):',
      'ID | NAMESPACE | CLAIM | NODE | STATE | USED | EXPIRES',
      'a1 | shop | data | b | deleted 1970-01-01T00:00:01Z | 20 B | 1970-01-01T00:00:02Z',
      'b2 | - | /old | - | unreferenced | - | never',
    ]);
    t.match(JSON.parse(formatClaims([claim as never], { output: 'json' })), [
      { lastBackup: '1970-01-01T00:00:01.000Z', lastBackupMs: undefined },
    ]);
  },
);
