/**
 * Tests that REST and gRPC share one filter chain, so that impersonation, auditing and request metrics work the same
 * way on both.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { StatusCode, flotilla, resourcesService } from '@flotilla/wire';
import t, { type Test } from 'tap';
import { readAuditPolicy } from '../../dist/audit/policy.js';
import { diskFiles } from '../../dist/config/file-source.js';
import type { Identity } from '../support/certificates.ts';
import { type TestCluster, parseJson, startCluster } from '../support/cluster.ts';
import { type GrpcClient, grpcClient } from '../support/grpc.ts';
import { configMap, configMaps } from '../support/objects.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-filters-'));
const [policyFile, path] = [join(directory, 'policy.yaml'), join(directory, 'audit.log')];
writeFileSync(
  policyFile,
  '{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: [{level: Metadata}]}',
);
const log = { path, maxSizeBytes: 10_000_000, maxAgeMs: 0, maxBackups: 0, compress: false };
const audit = { policy: await readAuditPolicy(policyFile, diskFiles), log };
const cluster = await startCluster();
t.teardown(async () => {
  await cluster.stop();
  rmSync(directory, { recursive: true });
});

const ref = { version: 'v1', resource: 'configmaps', namespace: 'default' };
const creation = (name: string) => ({ ref, object: Buffer.from(JSON.stringify(configMap(name))) });
const rpcError = (status: StatusCode) => ({ name: 'RpcError', status });
const as = (user: string) => ({ metadata: { 'impersonate-user': user } });

function grpcOf(t: Test, identity: Identity | undefined, server: TestCluster['server'] = cluster.server): GrpcClient {
  const client = grpcClient(cluster, identity, server);
  t.teardown(() => client.close());
  return client;
}

const rbac = 'rbac.authorization.k8s.io';
await cluster.client().create(`/apis/${rbac}/v1/namespaces/default/roles`, {
  metadata: { name: 'editor' },
  rules: [{ apiGroups: [''], resources: ['configmaps'], verbs: ['*'] }],
});
await cluster.client().create(`/apis/${rbac}/v1/namespaces/default/rolebindings`, {
  metadata: { name: 'editor' },
  roleRef: { apiGroup: rbac, kind: 'Role', name: 'editor' },
  subjects: [{ apiGroup: rbac, kind: 'User', name: 'jane' }],
});
const nobody = await cluster.authority.client('nobody');

t.test('a gRPC call has the permissions of the impersonated user, and no others', async (t) => {
  const { resources, leases } = grpcOf(t, cluster.admin);
  const { object } = await resources.Create(creation('by-jane'), as('jane'));
  t.equal(parseJson(object).metadata.name, 'by-jane');

  const secrets = { ...ref, resource: 'secrets' };
  await t.rejects(resources.List({ ref: secrets }, as('jane')), { message: /User "jane" cannot list/u });
  await t.rejects(resources.Watch({ ref: secrets }, as('jane'))[Symbol.asyncIterator]().next(), {
    message: /User "jane" cannot watch/u,
  });
  await t.rejects(leases.LeaseGrant({ TTL: 60 }, as('jane')), { message: /User "jane" cannot lease/u });

  const elsewhere = { ...creation('batched'), ref: { ...ref, namespace: 'kube-system' } };
  const { outcomes } = await resources.CreateMany({ requests: [creation('batched'), elsewhere] }, as('jane'));
  t.equal(parseJson(outcomes[0]?.object ?? '{}').metadata.name, 'batched');
  t.match(parseJson(outcomes[1]?.rejection ?? '{}').message, 'User "jane" cannot create');
});

t.test('impersonation over gRPC requires the verb impersonate', async (t) => {
  const { resources, leases, elections } = grpcOf(t, nobody);
  const forbidden = { status: StatusCode.PERMISSION_DENIED, message: /User "nobody" cannot impersonate/u };
  await t.rejects(resources.List({ ref }, as('jane')), forbidden);
  await t.rejects(resources.CreateMany({ requests: [creation('forbidden')] }, as('jane')), forbidden);
  await t.rejects(leases.LeaseGrant({ TTL: 60 }, as('admin')), forbidden);
  await t.rejects(elections.Leader({ name: Buffer.from('any') }, as('admin')), forbidden);
  await t.rejects(resources.Watch({ ref }, as('jane'))[Symbol.asyncIterator]().next(), forbidden);
  await t.rejects(resources.Discover({}, as('jane')), forbidden);
  await t.rejects(
    resources.List({ ref }, { metadata: { 'impersonate-group': 'system:masters' } }),
    rpcError(StatusCode.INVALID_ARGUMENT),
  );
});

t.test('a gRPC call can impersonate several groups, a UID and extra fields', async (t) => {
  // The call is built on a raw HTTP/2 session because Flotilla's gRPC client sends only one value per metadata key.
  const tls = { ca: cluster.authority.ca, servername: 'localhost', ...cluster.admin };
  const session = connect(`https://${cluster.server.address}`, tls);
  t.teardown(() => session.destroy());
  const call = session.request({
    ':method': 'POST',
    ':path': resourcesService.Create.path,
    'content-type': 'application/grpc',
    'impersonate-user': 'jane',
    'impersonate-uid': '42',
    'impersonate-group': ['cn=dev,dc=example', 'ops'],
    'impersonate-extra-reason': 'test',
  });
  const message = flotilla.v1.CreateRequest.encode({
    ref: { group: 'authentication.k8s.io', version: 'v1', resource: 'selfsubjectreviews' },
    object: Buffer.from('{}'),
  }).finish();
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  call.end(Buffer.concat([prefix, message]));
  const { object } = flotilla.v1.ObjectResponse.decode((await buffer(call)).subarray(prefix.length));
  t.has(parseJson(object).status, {
    userInfo: {
      username: 'jane',
      uid: '42',
      groups: ['cn=dev,dc=example', 'ops', 'system:authenticated'],
      extra: { reason: ['test'] },
    },
  });
});

t.test(
  'the audit log records the caller and the impersonated user of gRPC calls, and includes lease and election calls',
  async (t) => {
    const server = await cluster.another({ audit });
    const admin = grpcOf(t, cluster.admin, server);
    await admin.resources.Create(creation('audited'), as('jane'));
    await admin.resources.CreateMany({ requests: [creation('audited-1'), creation('audited-2')] }, as('jane'));
    await t.rejects(
      grpcOf(t, nobody, server).resources.List({ ref }, as('jane')),
      rpcError(StatusCode.PERMISSION_DENIED),
    );
    const { ID } = await admin.leases.LeaseGrant({ TTL: 60 });
    await t.rejects(admin.elections.Leader({ name: Buffer.from('no/name') }), rpcError(StatusCode.INVALID_ARGUMENT));
    await admin.leases.LeaseRevoke({ ID });
    await server.close();

    const events = readFileSync(path, 'utf8').trimEnd().split('\n').map(parseJson);
    const created = {
      user: { username: 'admin' },
      impersonatedUser: { username: 'jane' },
      responseStatus: { code: 201 },
    };
    t.match(events, [
      { ...created, requestURI: configMaps, objectRef: { name: 'audited' } },
      { ...created, objectRef: { name: /^audited-[12]$/u } },
      { ...created, objectRef: { name: /^audited-[12]$/u } },
      { verb: 'list', user: { username: 'nobody' }, impersonatedUser: undefined, responseStatus: { code: 403 } },
      { verb: 'lease', requestURI: /LeaseGrant$/u, user: { username: 'admin' }, responseStatus: { code: 200 } },
      { verb: 'get', requestURI: /Leader$/u, responseStatus: { code: 400 } },
      { verb: 'lease', requestURI: /LeaseRevoke$/u, responseStatus: { code: 200 } },
    ]);
    t.equal(events.length, 7);
  },
);

t.test('gRPC calls are counted in the same metric series as REST requests', async (t) => {
  const server = await cluster.another();
  const { resources, leases } = grpcOf(t, cluster.admin, server);
  await cluster.client(cluster.admin, server).create(configMaps, configMap('counted'));
  await resources.Create(creation('counted-1'));
  await resources.CreateMany({ requests: [creation('counted-2'), creation('counted')] });
  await t.rejects(resources.Get({ ref: { ...ref, name: 'absent' } }), rpcError(StatusCode.NOT_FOUND));
  await t.rejects(
    grpcOf(t, nobody, server).resources.Watch({ ref })[Symbol.asyncIterator]().next(),
    rpcError(StatusCode.PERMISSION_DENIED),
  );
  await t.rejects(grpcOf(t, undefined, server).resources.List({ ref }), rpcError(StatusCode.UNAUTHENTICATED));
  await leases.LeaseGrant({ TTL: 60 });

  const page = await server.metrics.text();
  t.strictSame(seriesOf(page, 'apiserver_request_total'), [
    'GET v1 configmaps resource apiserver 404: 1',
    'POST /flotilla/elections 200: 1',
    'POST 401: 1',
    'POST v1 configmaps resource apiserver 201: 3',
    'POST v1 configmaps resource apiserver 409: 1',
    'WATCH v1 configmaps namespace apiserver 403: 1',
  ]);
  t.strictSame(seriesOf(page, 'apiserver_request_duration_seconds_count'), [
    'GET v1 configmaps resource apiserver: 1',
    'POST /flotilla/elections: 1',
    'POST v1 configmaps resource apiserver: 4',
  ]);
});

t.test("request metrics use kube-apiserver's label values, and a client cannot introduce new values", async (t) => {
  const server = await cluster.another();
  const client = cluster.client(cluster.admin, server);
  const headers = { 'content-type': 'application/apply-patch+yaml' };
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'applied' } };
  await client.send(`${configMaps}/applied?fieldManager=test&dryRun=All`, { method: 'PATCH', body, headers });
  await client.send('/api/v1/configmaps');
  await client.send('/readyz/etcd');
  for (const method of ['PURGE', 'MKCOL']) await client.send(`/${method}`, { method });
  const { text: page } = await client.send('/metrics');
  t.strictSame(seriesOf(page, 'apiserver_request_total'), [
    'APPLY v1 configmaps resource apiserver All 201: 1',
    'GET /readyz 200: 1',
    'LIST v1 configmaps cluster apiserver 200: 1',
    'other 404: 2',
  ]);
  t.strictSame(seriesOf(page, 'apiserver_response_sizes_count'), [
    'GET /readyz: 1',
    'LIST v1 configmaps cluster apiserver: 1',
  ]);
});

/**
 * Returns each series of a metric as a string of its non-empty label values and its value, such as
 * `GET /readyz 200: 1`.
 */
function seriesOf(page: string, name: string): readonly string[] {
  const series = [...page.matchAll(new RegExp(`^${name}\\{(.*)\\} (\\d+)$`, 'gmu'))];
  const valuesOf = (labels = ''): string =>
    labels
      .split('"')
      .filter((part, i) => i % 2 === 1 && part !== '')
      .join(' ');
  return series.map(([, labels, value]) => `${valuesOf(labels)}: ${value}`).toSorted();
}

t.test(
  'an elected add-on must send a valid fencing token with its writes even when it impersonates another user',
  async (t) => {
    const identity = await cluster.authority.client('flotilla:operator', ['system:masters']);
    const { resources, leases, elections } = grpcOf(t, identity);
    const name = Buffer.from('operator');
    const { ID: lease } = await leases.LeaseGrant({ TTL: 60 });
    const { leader = null } = await elections.Campaign({ name, lease });
    const fence = { key: leader?.key ?? null, create_revision: leader?.rev ?? 0 };

    const needsFence = /User "flotilla:operator" .* its writes must carry a fence/u;
    const overRest = await cluster
      .client(identity)
      .send(configMaps, { method: 'POST', body: configMap('unfenced'), headers: as('jane').metadata });
    t.match(overRest.json, { code: 403, message: needsFence });
    await t.rejects(resources.Create(creation('unfenced'), as('jane')), { message: needsFence });

    await t.resolves(resources.Create({ ...creation('fenced'), fence }, as('jane')), 'its own fence is valid');
    const fenced = rpcError(StatusCode.FAILED_PRECONDITION);
    const admin = grpcOf(t, cluster.admin);
    await t.rejects(
      admin.resources.Create({ ...creation('stolen'), fence }, as('jane')),
      fenced,
      'but for nobody else',
    );
    await elections.Resign({ leader });
    await t.rejects(resources.Create({ ...creation('deposed'), fence }, as('jane')), fenced);
  },
);

t.test(
  "a client that impersonates an elected leader cannot use the leader's fencing token or etcd-style lease",
  async (t) => {
    const manager = 'system:kube-controller-manager';
    const own = grpcOf(t, await cluster.authority.client(manager));
    const name = Buffer.from('kube-controller-manager');
    const { ID } = await own.leases.LeaseGrant({ TTL: 60 });
    const { leader = null } = await own.elections.Campaign({ name, lease: ID });
    const fence = { key: leader?.key ?? null, create_revision: leader?.rev ?? 0 };

    const attempts = ({ resources, leases, elections }: GrpcClient) => ({
      fenced: () => resources.Create({ ...creation('usurped'), fence }, as(manager)),
      unfenced: () => resources.Create(creation('usurped'), as(manager)),
      onLease: [
        () => leases.LeaseRevoke({ ID }, as(manager)),
        () => leases.LeaseTimeToLive({ ID }, as(manager)),
        () => elections.Campaign({ name, lease: ID }, as(manager)),
        () => elections.Proclaim({ leader, value: Buffer.from('usurped') }, as(manager)),
        () => elections.Resign({ leader }, as(manager)),
      ],
    });
    const { fenced, unfenced, onLease } = attempts(grpcOf(t, nobody));
    for (const attempt of [fenced, unfenced, ...onLease])
      await t.rejects(attempt(), { message: /cannot impersonate/u });

    const admin = attempts(grpcOf(t, cluster.admin));
    await t.rejects(admin.fenced(), rpcError(StatusCode.FAILED_PRECONDITION));
    await t.rejects(admin.unfenced(), { message: /User "system:kube-controller-manager" .* must carry a fence/u });
    for (const attempt of admin.onLease)
      await t.rejects(attempt(), { message: /the lease belongs to another identity/u });
    const headers = {
      ...as(manager).metadata,
      'flotilla-fence-key': Buffer.from(fence.key ?? '').toString('base64'),
      'flotilla-fence-revision': String(fence.create_revision),
    };
    const overRest = await cluster.client().send(configMaps, { method: 'POST', body: configMap('usurped'), headers });
    t.match(overRest.json, { code: 409, reason: 'LeaderFenced' });

    await t.resolves(own.resources.Create({ ...creation('usurped'), fence }), 'the leader still leads');
  },
);

t.test(
  'an etcd-style lease that is requested under impersonation belongs to the real caller, not to the impersonated user',
  async (t) => {
    const scheduler = 'system:kube-scheduler';
    const admin = grpcOf(t, cluster.admin);
    const { ID } = await admin.leases.LeaseGrant({ TTL: 60 }, as(scheduler));
    await t.rejects(grpcOf(t, await cluster.authority.client(scheduler)).leases.LeaseRevoke({ ID }), {
      message: /the lease belongs to another identity/u,
    });
    await t.resolves(admin.leases.LeaseRevoke({ ID }));
  },
);

t.test('a gRPC call with an invalid token is counted once in apiserver_request_total', async (t) => {
  const server = await cluster.another();
  const metadata = { authorization: 'Bearer sesame' };
  await t.rejects(
    grpcOf(t, undefined, server).resources.List({ ref }, { metadata }),
    rpcError(StatusCode.UNAUTHENTICATED),
  );
  t.strictSame(seriesOf(await server.metrics.text(), 'apiserver_request_total'), ['POST 401: 1']);
});
