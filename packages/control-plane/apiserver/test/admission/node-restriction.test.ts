/**
 * Tests which writes the NodeRestriction admission plugin allows with a kubelet's credentials. The table-driven cases
 * run over both REST and gRPC.
 */
import { RpcError } from '@flotilla/wire';
import t from 'tap';
import { parseJson, startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { pod, pods } from '../support/objects.ts';

// The ServiceAccount plugin is disabled because it runs before NodeRestriction and rejects some of the same pods with
// different messages.
const cluster = await startCluster({ admissionPlugins: { enabled: [], disabled: ['ServiceAccount'] } });
t.teardown(() => cluster.stop());
const admin = cluster.client();
const identity = await cluster.authority.client('system:node:n1', ['system:nodes']);
const rest = cluster.client(identity);
const grpc = grpcClient(cluster, identity);
t.teardown(() => grpc.close());

interface Write {
  /** The request verb. Default: patch. */
  readonly verb?: 'create' | 'delete';
  /**
   * The resource path, such as `pods/mine/status`. The namespace is implied: none for nodes, `kube-node-lease` for
   * leases, and `default` otherwise.
   */
  readonly path: string;
  readonly body?: object;
}

interface Ref {
  readonly group: string;
  readonly version: string;
  readonly resource: string;
  readonly namespace: string;
  readonly name: string;
  readonly subresource: string;
}

const namespaces: Readonly<Record<string, string>> = { nodes: '', leases: 'kube-node-lease' };
const mergePatch = 'application/merge-patch+json';

function refOf(path: string): Ref {
  const [resource = '', name = '', subresource = ''] = path.split('/');
  const group = resource === 'leases' ? 'coordination.k8s.io' : '';
  return { group, version: 'v1', resource, namespace: namespaces[resource] ?? 'default', name, subresource };
}

/** Sends a write over REST as the kubelet. Returns `ok`, or the status code and message of the error. */
async function overRest({ verb, path, body = {} }: Write): Promise<string> {
  const { group, version, namespace } = refOf(path);
  const root = group === '' ? `/api/${version}` : `/apis/${group}/${version}`;
  const url = `${root}/${namespace === '' ? '' : `namespaces/${namespace}/`}${path}`;
  const method = verb === 'create' ? 'POST' : verb === 'delete' ? 'DELETE' : 'PATCH';
  const { code, json } = await rest.send(url, { method, body, ...(!verb && { type: mergePatch }) });
  return code < 300 ? 'ok' : `${code} ${json.message}`;
}

async function overGrpc({ verb, path, body = {} }: Write): Promise<string> {
  const ref = refOf(path);
  const bytes = Buffer.from(JSON.stringify(body));
  try {
    if (verb === 'create') await grpc.resources.Create({ ref, object: bytes });
    else if (verb === 'delete') await grpc.resources.Delete({ ref, options: bytes });
    else await grpc.resources.Patch({ ref, content_type: mergePatch, patch: bytes });
    return 'ok';
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    const { code, message } = parseJson(error.trailers['flotilla-status-bin'] ?? '{}');
    return `${code} ${message}`;
  }
}

const faces = { REST: overRest, gRPC: overGrpc };

t.before(async () => {
  for (const name of ['n1', 'n2']) {
    const spec = { taints: [{ key: 'a', effect: 'NoSchedule' }] };
    await admin.create('/api/v1/nodes', { metadata: { name, labels: { mine: '1' } }, spec });
  }
  await admin.create(
    pods,
    pod('mine', { nodeName: 'n1', resourceClaims: [{ name: 'x', resourceClaimTemplateName: 'x' }] }),
  );
  await admin.create(pods, pod('other', { nodeName: 'n2' }));
  await admin.create(pods, pod('waiting'));
});

const nodeUid = async (): Promise<string> => (await admin.get('/api/v1/nodes/n1')).json.metadata.uid;
const owner = { apiVersion: 'v1', kind: 'Node', name: 'n1', controller: true };
const reference = { apiVersion: 'v1', kind: 'Pod', name: 'x', uid: 'x' };

t.test(
  'NodeRestriction lets a kubelet update the status of its node and its pods, and the unrestricted labels of its node',
  async (t) => {
    const allowed: readonly Write[] = [
      { path: 'pods/mine/status', body: { status: { phase: 'Running' }, metadata: { annotations: { seen: '1' } } } },
      { path: 'nodes/n1/status', body: { status: { conditions: [{ type: 'Ready', status: 'True' }] } } },
      {
        path: 'nodes/n1',
        body: { metadata: { labels: { 'kubernetes.io/os': 'linux', 'mine.example.com/disk': 'ssd' } } },
      },
      {
        path: 'nodes/n1',
        body: { metadata: { labels: { 'node.kubernetes.io/x': '1', 'x.kubelet.kubernetes.io/x': '1' } } },
      },
    ];
    for (const [face, send] of Object.entries(faces)) {
      for (const write of allowed) t.equal(await send(write), 'ok', `${face} ${JSON.stringify(write)}`);
    }
  },
);

t.test(
  'NodeRestriction stops a kubelet from changing the taints, finalizers, owner references and restricted labels of its Node',
  async (t) => {
    const node = 'nodes "n1" is forbidden:';
    const mine = 'pods "mine" is forbidden: node "n1" cannot update';
    const labels = (key: string) => ({ metadata: { labels: { [key]: 'x' } } });
    const refused: readonly (readonly [string, Write])[] = [
      [`${mine} labels through pod status`, { path: 'pods/mine/status', body: labels('app') }],
      [
        `${mine} finalizers through pod status`,
        { path: 'pods/mine/status', body: { metadata: { finalizers: ['a/b'] } } },
      ],
      [
        `${mine} resource claim statues`,
        {
          path: 'pods/mine/status',
          body: { status: { resourceClaimStatuses: [{ name: 'x', resourceClaimName: 'y' }] } },
        },
      ],
      ...['nodes/n1', 'nodes/n1/status'].flatMap((path): (readonly [string, Write])[] => [
        ...[
          'node-restriction.kubernetes.io/x',
          'a.node-restriction.kubernetes.io/x',
          'node-role.kubernetes.io/x',
          'k8s.io/x',
        ].map((key): readonly [string, Write] => [
          `${node} is not allowed to modify labels: ${key}`,
          { path, body: labels(key) },
        ]),
        [
          `${node} node "n1" is not allowed to modify finalizers`,
          { path, body: { metadata: { finalizers: ['a/b'] } } },
        ],
        [
          `${node} node "n1" is not allowed to modify ownerReferences`,
          { path, body: { metadata: { ownerReferences: [reference] } } },
        ],
      ]),
      [`${node} node "n1" is not allowed to modify taints`, { path: 'nodes/n1', body: { spec: { taints: [] } } }],
    ];
    for (const [face, send] of Object.entries(faces)) {
      for (const [refusal, write] of refused) t.equal(await send(write), `403 ${refusal}`, `${face} ${write.path}`);
    }
    const { json } = await admin.get('/api/v1/nodes/n1');
    t.match(json, { spec: { taints: [{ key: 'a', effect: 'NoSchedule' }] } });
  },
);

t.test('a kubelet cannot modify other nodes or their pods and Leases, bind pods, or delete its own Node', async (t) => {
  const user = 'User "system:node:n1" cannot';
  const only = 'node "n1" can only';
  const bound = 'with spec.nodeName set to itself';
  const refused: readonly (readonly [string, Write])[] = [
    [
      `${only} update pod status for pods ${bound}`,
      { path: 'pods/other/status', body: { status: { phase: 'Failed' } } },
    ],
    [
      `${only} update pod status for pods ${bound}`,
      { path: 'pods/waiting/status', body: { status: { phase: 'Failed' } } },
    ],
    [`${only} delete pods ${bound}`, { verb: 'delete', path: 'pods/other' }],
    [
      `node n1 can only evict pods ${bound}`,
      { verb: 'create', path: 'pods/other/eviction', body: { metadata: { name: 'other' } } },
    ],
    [`${user} patch resource "pods"`, { path: 'pods/mine', body: { metadata: { labels: { app: 'x' } } } }],
    [
      `${user} create resource "pods/binding"`,
      { verb: 'create', path: 'pods/waiting/binding', body: { target: { name: 'n1' } } },
    ],
    ['node "n1" is not allowed to modify node "n2"', { path: 'nodes/n2/status', body: { status: {} } }],
    [`${user} delete resource "nodes"`, { verb: 'delete', path: 'nodes/n1' }],
    [
      'node "n1" is not allowed to modify node "n3"',
      { verb: 'create', path: 'nodes', body: { metadata: { name: 'n3' } } },
    ],
    [
      'can only access node lease with the same name as the requesting node',
      { verb: 'create', path: 'leases', body: { metadata: { name: 'n2' } } },
    ],
  ];
  for (const [face, send] of Object.entries(faces)) {
    for (const [refusal, write] of refused) {
      const said = await send(write);
      t.ok(said.startsWith('403 ') && said.includes(refusal), `${face} ${write.path}: ${said}`);
    }
  }
});

t.test(
  "NodeRestriction lets a kubelet create a pod only if it is a mirror pod on the kubelet's node and uses no Secret, ConfigMap or ServiceAccount",
  async (t) => {
    const uid = await nodeUid();
    const mirror = (metadata: object, spec: object = {}): object => ({
      metadata: {
        name: 'mirror',
        annotations: { 'kubernetes.io/config.mirror': 'x' },
        ownerReferences: [{ ...owner, uid }],
        ...metadata,
      },
      spec: { nodeName: 'n1', containers: [{ name: 'main', image: 'none' }], ...spec },
    });
    const variable = (valueFrom: object) => ({
      containers: [{ name: 'main', image: 'none', env: [{ name: 'A', valueFrom }] }],
    });
    const volume = (source: object) => ({ volumes: [{ name: 'v', ...source }] });
    const projected = (source: object) => volume({ projected: { sources: [source] } });
    const refused: readonly (readonly [string, object])[] = [
      ['pod does not have "kubernetes.io/config.mirror" annotation', mirror({ annotations: {} })],
      ['can only create pods with spec.nodeName set to itself', mirror({}, { nodeName: 'n2' })],
      ['can only create pods with an owner reference set to itself', mirror({ ownerReferences: [] })],
      ['with a single owner reference', mirror({ ownerReferences: [{ ...owner, uid }, reference] })],
      ['with an owner reference set to itself', mirror({ ownerReferences: [{ ...owner, uid, name: 'n2' }] })],
      ['with a controller owner reference', mirror({ ownerReferences: [{ ...owner, uid, controller: false }] })],
      ['must not set blockOwnerDeletion', mirror({ ownerReferences: [{ ...owner, uid, blockOwnerDeletion: true }] })],
      ['node n1 UID mismatch: expected another', mirror({ ownerReferences: [{ ...owner, uid: 'another' }] })],
      ['reference serviceaccounts', mirror({}, { serviceAccountName: 'default' })],
      ['reference serviceaccounts', mirror({}, { serviceAccount: 'default' })],
      ['reference secrets', mirror({}, { imagePullSecrets: [{ name: 'x' }] })],
      ['reference secrets', mirror({}, variable({ secretKeyRef: { name: 'x', key: 'y' } }))],
      ['reference configmaps', mirror({}, variable({ configMapKeyRef: { name: 'x', key: 'y' } }))],
      ['reference secrets (via secret volumes)', mirror({}, volume({ secret: { secretName: 'x' } }))],
      ['reference configmaps (via configmap volumes)', mirror({}, volume({ configMap: { name: 'x' } }))],
      ['reference secrets (via projected volumes)', mirror({}, projected({ secret: { name: 'x' } }))],
      [
        'reference serviceaccounts (via projected volumes)',
        mirror({}, projected({ serviceAccountToken: { path: 'x' } })),
      ],
    ];
    for (const [face, send] of Object.entries(faces)) {
      for (const [refusal, body] of refused) {
        const said = await send({ verb: 'create', path: 'pods', body });
        t.ok(said.startsWith('403 pods "mirror" is forbidden: ') && said.includes(refusal), `${face}: ${said}`);
      }
      const harmless = mirror({}, volume({ hostPath: { path: '/tmp' } }));
      t.equal(await send({ verb: 'create', path: 'pods', body: harmless }), 'ok', face);
      const gone = { verb: 'delete', path: 'pods/mirror', body: { gracePeriodSeconds: 0 } } as const;
      t.equal(await send(gone), 'ok', face);
    }
  },
);

t.test(
  'a kubelet cannot bypass NodeRestriction with a JSON patch, a strategic merge patch, a PUT, a dry run or a percent-encoded node name',
  async (t) => {
    const node = '/api/v1/nodes/n1';
    const { json } = await admin.get(node);
    const label = 'node-restriction.kubernetes.io/by-admin';
    await admin.patch(node, { metadata: { labels: { [label]: 'x' } } });
    const add = [{ op: 'add', path: '/metadata/labels/k8s.io~1x', value: 'x' }];
    const replaced = { ...json, metadata: { ...json.metadata, resourceVersion: '' } };
    const attempts: Readonly<Record<string, () => Promise<{ code: number }>>> = {
      'a JSON patch': () => rest.patch(node, add, 'application/json-patch+json'),
      'a strategic patch': () =>
        rest.patch(node, { spec: { $patch: 'replace' } }, 'application/strategic-merge-patch+json'),
      'a label removed': () => rest.patch(node, { metadata: { labels: { [label]: null } } }),
      'all labels removed': () => rest.patch(`${node}/status`, { metadata: { labels: null } }),
      'a PUT of an older state': () => rest.send(node, { method: 'PUT', body: replaced }),
      'a PUT of its status': () => rest.send(`${node}/status`, { method: 'PUT', body: replaced }),
      'a collection deleted': () => rest.remove(pods),
      'a dry run': () => rest.patch(`${node}?dryRun=All`, { spec: { taints: [] } }),
      'an encoded name': () => rest.patch('/api/v1/nodes/n%32/status', { status: {} }),
      'a lease elsewhere': () =>
        rest.create('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases', { metadata: { name: 'n1' } }),
      'a generated name': () => rest.create('/api/v1/nodes', { metadata: { generateName: 'n1' } }),
    };
    for (const [what, attempt] of Object.entries(attempts)) t.equal((await attempt()).code, 403, what);

    const owned = {
      metadata: { ownerReferences: [reference], deletionTimestamp: '2020-01-01T00:00:00Z' },
      spec: { nodeName: 'n2' },
    };
    t.equal((await rest.patch(`${pods}/mine/status`, owned)).code, 200);
    const { metadata, spec } = (await admin.get(`${pods}/mine`)).json;
    t.equal(spec.nodeName, 'n1');
    t.notMatch(metadata, { ownerReferences: [] });
    t.notMatch(metadata, { deletionTimestamp: /./ });
  },
);

t.test(
  'a user in the group system:nodes whose name identifies no node cannot create Nodes or list Secrets',
  async (t) => {
    for (const name of ['somebody', 'system:node:']) {
      const client = cluster.client(await cluster.authority.client(name, ['system:nodes']));
      t.equal((await client.create('/api/v1/nodes', { metadata: { name: 'n9' } })).code, 403, name);
      t.equal((await client.get('/api/v1/secrets')).code, 403, name);
    }
  },
);
