/**
 * Tests API Priority and Fairness on a running server: one client's stalled requests and unread responses must not
 * block other clients, especially nodes.
 */
import { once } from 'node:events';
import { type TLSSocket, connect } from 'node:tls';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { Identity } from '../support/certificates.ts';
import { startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { configMap, configMaps } from '../support/objects.ts';

/** The total number of seats (concurrent requests) across all priority levels. */
const seats = 8;
const cluster = await startCluster({ maxMutatingRequestsInFlight: 5, maxRequestsInFlight: 3 });
t.teardown(() => cluster.stop());
const { authority, server } = cluster;
const admin = cluster.client();
const monitoring = cluster.client(await authority.client('prometheus', ['system:monitoring']));
const node = await authority.client('system:node:n1', ['system:nodes']);
const otherNode = await authority.client('system:node:n2', ['system:nodes']);

async function socketOf(identity: Identity | undefined): Promise<TLSSocket> {
  const [host = '', port] = server.address.split(':');
  const socket = connect({ host, port: Number(port), ca: authority.ca, servername: 'localhost', ...identity });
  t.teardown(() => socket.destroy());
  await once(socket, 'secureConnect');
  return socket;
}

function head(method: string, path: string, ...fields: readonly string[]): string {
  return [`${method} ${path} HTTP/1.1`, 'Host: localhost', ...fields, '', ''].join('\r\n');
}

async function inFlight(kind: string): Promise<number> {
  const { text } = await monitoring.get('/metrics');
  return Number(
    new RegExp(`^apiserver_current_inflight_requests{request_kind="${kind}"} (\\d+)$`, 'm').exec(text)?.[1],
  );
}

async function halfSend(identity: Identity, count: number): Promise<readonly TLSSocket[]> {
  const sockets = await Promise.all(Array.from({ length: count }, () => socketOf(identity)));
  // Clients other than the admin post Events, because they are allowed to create those.
  const path = identity === cluster.admin ? configMaps : '/api/v1/namespaces/default/events';
  for (const socket of sockets) socket.write(`${head('POST', path, 'Content-Length: 1000')}{`);
  return sockets;
}

const leases = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';
const lease = (name: string) => ({ metadata: { name }, spec: { holderIdentity: name, leaseDurationSeconds: 40 } });

t.test("one client's partially sent writes do not block the renewal of a node lease", async (t) => {
  const sockets = await halfSend(cluster.admin, seats);
  await until(async () => (await inFlight('mutating')) === seats);
  t.hasStrict(await admin.create(configMaps, configMap('late')), { code: 429, headers: { 'retry-after': '1' } });
  t.equal((await cluster.client(node).create(leases, lease('n1'))).code, 201);
  const { resources, close } = grpcClient(cluster, node);
  const ref = {
    group: 'coordination.k8s.io',
    version: 'v1',
    resource: 'leases',
    namespace: 'kube-node-lease',
    name: 'n1',
  };
  const patch = Buffer.from('{"spec":{"leaseDurationSeconds":41}}');
  await t.resolves(resources.Patch({ ref, content_type: 'application/merge-patch+json', patch }));
  close();
  for (const socket of sockets) socket.destroy();
  await until(() => inFlight('mutating'), { equals: 0 });
});

t.test("one node's partially sent writes do not block another node's lease renewal", async (t) => {
  const sockets = await halfSend(otherNode, seats);
  await until(async () => (await inFlight('mutating')) > 0);
  t.equal((await cluster.client(node).patch(`${leases}/n1`, { spec: { leaseDurationSeconds: 42 } })).code, 200);
  for (const socket of sockets) socket.destroy();
});

t.test('a request counts as in flight until the client has read its response', async (t) => {
  const text = 'x'.repeat(900_000);
  for (const name of ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j']) {
    t.equal((await admin.create(configMaps, configMap(name, { text }))).code, 201);
  }
  const socket = await socketOf(cluster.admin);
  socket.pause();
  socket.write(head('GET', configMaps));
  // Two requests are in flight: the unread list and the metrics request itself.
  await until(() => inFlight('readOnly'), { equals: 2 });
  t.equal((await admin.get('/healthz')).code, 200);
  t.equal(await inFlight('readOnly'), 2);
  // Once the client reads the response, the request no longer counts as in flight.
  socket.resume();
  await until(() => inFlight('readOnly'), { equals: 1 });
});

t.test(
  'new PriorityLevelConfigurations and FlowSchemas take effect without a restart, and the default FlowSchemas exist',
  async (t) => {
    const flows = '/apis/flowcontrol.apiserver.k8s.io/v1';
    const isDangling = async (name: string) =>
      ((await admin.get(`${flows}/flowschemas/${name}`)).json.status?.conditions as readonly { status: string }[])?.[0]
        ?.status;
    await until(() => isDangling('system-node-high'), { equals: 'False' });
    const limited = { nominalConcurrencyShares: 0, borrowingLimitPercent: 0, limitResponse: { type: 'Reject' } };
    const level = { metadata: { name: 'jail' }, spec: { type: 'Limited', limited } };
    t.equal((await admin.create(`${flows}/prioritylevelconfigurations`, level)).code, 201);
    const everything = { verbs: ['*'], apiGroups: ['*'], resources: ['*'], namespaces: ['*'], clusterScope: true };
    const subjects = [{ kind: 'User', user: { name: 'jane' } }];
    const spec = {
      priorityLevelConfiguration: { name: 'jail' },
      matchingPrecedence: 50,
      rules: [{ subjects, resourceRules: [everything] }],
    };
    const schema = await admin.create(`${flows}/flowschemas`, { metadata: { name: 'jane' }, spec });
    const jane = cluster.client(await authority.client('jane'));
    await until(async () => (await jane.get('/api/v1/nodes')).code, { equals: 429 });
    t.match((await jane.get('/api/v1/nodes')).headers, { 'retry-after': '1' });
    await admin.remove(`${flows}/flowschemas/jane`);
    await until(async () => (await jane.get('/api/v1/nodes')).code, { equals: 403 });
    const { headers } = await jane.get('/api/v1/nodes');
    const { json } = await admin.get(`${flows}/flowschemas/global-default`);
    t.equal(headers['x-kubernetes-pf-flowschema-uid'], json.metadata.uid);
    t.not(json.metadata.uid, schema.json.metadata.uid);
    // The API server recreates a default FlowSchema after it is deleted.
    await admin.remove(`${flows}/flowschemas/catch-all`);
    await until(async () => (await admin.get(`${flows}/flowschemas/catch-all`)).code, { equals: 200 });
  },
);

t.test("a node's request stays in the node's flow when the node impersonates another user", async (t) => {
  const apiGroup = 'rbac.authorization.k8s.io';
  await admin.create(`/apis/${apiGroup}/v1/clusterrolebindings`, {
    metadata: { name: 'impersonator' },
    roleRef: { apiGroup, kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ apiGroup, kind: 'User', name: 'system:node:n3' }],
  });
  const client = cluster.client(await authority.client('system:node:n3', ['system:nodes']));
  const list = () => client.send('/api/v1/services', { headers: { 'impersonate-user': 'system:kube-dns' } });
  await until(async () => (await list()).code, { equals: 200 });
  const { json } = await admin.get('/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/system-nodes');
  t.equal((await list()).headers['x-kubernetes-pf-flowschema-uid'], json.metadata.uid);
});

t.test(
  'an anonymous request with Expect: 100-continue is rejected before the API server asks for its body',
  async (t) => {
    const [stranger, known] = await Promise.all([socketOf(undefined), socketOf(cluster.admin)]);
    const expecting = head('POST', configMaps, 'Content-Length: 1000000', 'Expect: 100-continue');
    stranger.write(expecting);
    known.write(expecting);
    const answers = await Promise.all([once(stranger, 'data'), once(known, 'data')]);
    t.match(
      answers.map(([bytes]) => String(bytes)),
      [/^HTTP\/1.1 403 /u, /^HTTP\/1.1 100 /u],
    );
  },
);
