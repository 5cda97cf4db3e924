/** Tests the audit log: which REST and gRPC requests the audit policy records, and how the log file is rotated. */
import { execFileSync } from 'node:child_process';
import {
  constants,
  appendFileSync,
  closeSync,
  openSync,
  readSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  utimesSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';
import t, { type Test } from 'tap';
import { apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { createManualClock, parseOptions, silentLogger, systemClock, tolerate } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import { until } from '@flotilla/base/test/support/until';
import { createAuditor } from '../../dist/audit/auditor.js';
import { type AuditLog, openAuditLog } from '../../dist/audit/log-file.js';
import { readAuditPolicy } from '../../dist/audit/policy.js';
import { diskFiles } from '../../dist/config/file-source.js';
import { createAuthority } from '../support/certificates.ts';
import { type RestClient, restClient, startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { configMap, configMaps, deployment, pod } from '../support/objects.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-audit-'));
t.teardown(() => rmSync(directory, { recursive: true }));
const policy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- level: None
  users: [system:apiserver]
- level: RequestResponse
  verbs: [create]
  resources: [{ group: "", resources: [configmaps] }]
- level: Request
  verbs: [patch]
  resources: [{ group: "", resources: ["configmaps/*"] }]
- level: Metadata
  resources: [{ group: apps, resources: ["*"] }]
- level: None
`;

interface Event {
  readonly stage: string;
  readonly level: string;
  readonly verb: string;
  readonly requestURI: string;
  readonly requestObject?: unknown;
  readonly responseObject?: { readonly metadata: object };
  readonly annotations?: Readonly<Record<string, string>>;
}

t.test('the audit log records REST and gRPC requests at the level that the audit policy specifies', async (t) => {
  const authority = await createAuthority();
  const serving = await authority.server([{ type: 'ip', value: '127.0.0.1' }]);
  const [cert, key, file, log] = ['cert', 'key', 'policy.yaml', 'audit.log'].map((name) => join(directory, name)) as [
    string,
    string,
    string,
    string,
  ];
  writeFileSync(cert, serving.cert);
  writeFileSync(key, serving.key);
  writeFileSync(file, policy);
  const flags = {
    'tls-cert-file': cert,
    'tls-private-key-file': key,
    'audit-policy-file': file,
    'audit-log-path': log,
  };
  const argv = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  const { audit } = await apiServerOptions(parseOptions(apiServerOptionTable, { argv, env: {} }));
  await t.rejects(apiServerOptions(parseOptions(apiServerOptionTable, { argv: argv.slice(0, 3), env: {} })), {
    message: /--audit-policy-file needs --audit-log-path/u,
  });

  const cluster = await startCluster({ audit });
  const client = cluster.client();
  await client.create(configMaps, configMap('a', { secret: 'x' }));
  await client.patch(`${configMaps}/a`, { data: { more: 'y' } });
  await client.create('/apis/apps/v1/namespaces/default/deployments', deployment('web'));
  await client.get(configMaps);
  const stranger = cluster.client(await cluster.authority.client('jane'));
  await stranger.get('/apis/apps/v1/namespaces/default/deployments/web');
  const grpc = grpcClient(cluster, cluster.admin);
  const ref = { group: '', version: 'v1', resource: 'configmaps', namespace: 'default' };
  await grpc.resources.Create({ ref, object: Buffer.from(JSON.stringify(configMap('b'))) });
  grpc.close();
  await cluster.stop();

  const events = readFileSync(log, 'utf8')
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Event);
  t.match(events, [
    {
      level: 'RequestResponse',
      stage: 'ResponseComplete',
      verb: 'create',
      requestURI: configMaps,
      user: { username: 'admin', groups: ['system:masters', 'system:authenticated'] },
      objectRef: { resource: 'configmaps', namespace: 'default', apiVersion: 'v1' },
      requestObject: { data: { secret: 'x' } },
      responseObject: { metadata: { name: 'a' } },
      responseStatus: { code: 201 },
    },
    { level: 'Request', stage: 'ResponseComplete', verb: 'patch', requestObject: { data: { more: 'y' } } },
    { level: 'Metadata', verb: 'create', objectRef: { apiGroup: 'apps', resource: 'deployments', name: 'web' } },
    {
      level: 'Metadata',
      verb: 'get',
      responseStatus: { code: 403, reason: 'Forbidden' },
      annotations: { 'authorization.k8s.io/decision': 'forbid' },
    },
    { level: 'RequestResponse', verb: 'create', requestURI: configMaps, responseObject: { metadata: { name: 'b' } } },
  ]);
  t.equal(events.length, 5);
  t.notOk('managedFields' in (events[0]?.responseObject?.metadata ?? {}));
  t.notOk(events[2]?.requestObject);
});

t.test('the audit log records failed authentication, impersonation and gRPC watches', async (t) => {
  const [file, path] = [join(directory, 'all.yaml'), join(directory, 'all.log')];
  writeFileSync(file, '{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}');
  const log = { path, maxSizeBytes: 1_000_000, maxAgeMs: 0, maxBackups: 0, compress: false };
  const cluster = await startCluster({ audit: { policy: await readAuditPolicy(file, diskFiles), log } });
  const jane = await cluster.authority.client('jane');
  const guesser = restClient(cluster.server.address, cluster.authority.ca, undefined);
  await guesser.send(`${configMaps}/guessed`, { headers: { authorization: 'Bearer sesame' } });
  await cluster.client().send(`${configMaps}/as-jane`, { headers: { 'impersonate-user': 'jane' } });
  await cluster.client(jane).send(`${configMaps}/as-admin`, { headers: { 'impersonate-user': 'admin' } });
  const { headers } = await cluster.client(jane).get('/version');
  await cluster.client().send(`${configMaps}/odd-method`, { method: 'OPTIONS' });
  const watch = cluster.client().watch('/api/v1/namespaces?watch=1');
  await watch.next();
  watch.stop();
  const [nameless, named] = [grpcClient(cluster, undefined), grpcClient(cluster, jane)];
  const ref = { group: '', version: 'v1', resource: 'secrets' };
  await t.rejects(nameless.resources.List({ ref }), { name: 'RpcError', status: 16 });
  await t.rejects(named.resources.Watch({ ref })[Symbol.asyncIterator]().next(), { name: 'RpcError', status: 7 });
  await t.rejects(named.resources.List({ ref: { ...ref, resource: 'unknowns' } }), { name: 'RpcError', status: 5 });
  for (const client of [guesser, nameless, named]) client.close();
  await cluster.stop();

  const text = readFileSync(path, 'utf8');
  const events = text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Event);
  const last = (end: string): Event | undefined => events.findLast(({ requestURI }) => requestURI.endsWith(end));
  const refusedJane = { user: { username: 'jane' }, responseStatus: { code: 403 } };
  t.has(last('/guessed'), { stage: 'ResponseStarted', objectRef: { name: 'guessed' }, responseStatus: { code: 401 } });
  t.notMatch(text, 'sesame');
  t.has(last('Resources/List'), { responseStatus: { code: 401 } });
  t.has(last('/as-jane'), { user: { username: 'admin' }, impersonatedUser: { username: 'jane' } });
  t.has(last('/as-admin'), refusedJane);
  t.has(last('/secrets'), { verb: 'watch', ...refusedJane });
  t.has(last('/unknowns'), { user: { username: 'jane' }, responseStatus: { code: 404 } });
  t.has(last('/odd-method'), { user: { username: 'admin' }, responseStatus: { code: 405 } });
  t.match(last('/version'), {
    auditID: String(headers['audit-id']),
    annotations: { 'authorization.k8s.io/reason': /^RBAC: allowed by ClusterRoleBinding/u },
  });
  t.strictSame(
    events.filter(({ requestURI }) => requestURI.endsWith('?watch=1')).map(({ stage }) => stage),
    ['RequestReceived', 'ResponseStarted', 'ResponseComplete'],
  );
});

/**
 * Runs `act` against a new cluster and returns the audit events of its requests, including request and response bodies.
 */
async function eventsOf(name: string, act: (client: RestClient) => Promise<void>): Promise<readonly Event[]> {
  const [file, path] = [join(directory, `${name}.yaml`), join(directory, `${name}.log`)];
  const rules = [{ level: 'RequestResponse', users: ['admin'] }];
  const kept = { omitStages: ['RequestReceived'], omitManagedFields: true, rules };
  writeFileSync(file, JSON.stringify({ apiVersion: 'audit.k8s.io/v1', kind: 'Policy', ...kept }));
  const log = { path, maxSizeBytes: 1_000_000, maxAgeMs: 0, maxBackups: 0, compress: false };
  const cluster = await startCluster({ audit: { policy: await readAuditPolicy(file, diskFiles), log } });
  try {
    await act(cluster.client());
  } finally {
    await cluster.stop();
  }
  return readFileSync(path, 'utf8')
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Event);
}

t.test('the audit log records unusual request bodies as they were sent, without affecting the response', async (t) => {
  const odd = { ...configMap('odd'), items: 'no list' };
  const patch = [{ op: 'add', path: '/data', value: { a: 'b' } }];
  const deep = `${'{"items":['.repeat(20_000)}${']}'.repeat(20_000)}`;
  const events = await eventsOf('shapes', async (client) => {
    t.equal((await client.create(configMaps, odd)).code, 201);
    t.equal((await client.patch(`${configMaps}/odd`, patch, 'application/json-patch+json')).code, 200);
    t.equal((await client.create(configMaps, deep)).code, 400);
  });
  t.strictSame(
    events.slice(0, 2).map(({ requestObject }) => requestObject),
    [odd, patch],
  );
  t.has(events[2], { verb: 'create', responseStatus: { code: 400 } });
});

t.test(
  'Pod Security and admission policies in audit mode admit a violating pod and annotate its audit event',
  async (t) => {
    const events = await eventsOf('notes', async (client) => {
      const labels = { 'pod-security.kubernetes.io/audit': 'baseline' };
      await client.create('/api/v1/namespaces', { metadata: { name: 'watched', labels } });
      const [group, metadata] = ['/apis/admissionregistration.k8s.io/v1', { name: 'noted' }];
      const resourceRules = [{ operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods'] }];
      const validations = [{ expression: 'true' }, { expression: '!has(object.spec.hostPID)', message: 'no host' }];
      await client.create(`${group}/validatingadmissionpolicies`, {
        metadata,
        spec: {
          matchConstraints: { resourceRules },
          validations,
          auditAnnotations: [{ key: 'pod', valueExpression: 'string(object.metadata.name)' }],
        },
      });
      await client.create(`${group}/validatingadmissionpolicybindings`, {
        metadata,
        spec: { policyName: 'noted', validationActions: ['Audit'] },
      });
      for (const object of [pod('wide', { hostPID: true }), pod('plain')]) {
        const { code, headers } = await client.create('/api/v1/namespaces/watched/pods', object);
        t.same([code, headers['warning']], [201, undefined]);
      }
    });
    const [wide = {}, plain = {}] = events.slice(-2).map(({ annotations }) => annotations);
    const [violations, failure] = [
      'pod-security.kubernetes.io/audit-violations',
      'validation.policy.admission.k8s.io/validation_failure',
    ];
    t.match(wide[violations], /would violate PodSecurity "baseline:latest": host namespaces \(hostPID=true\)/u);
    t.same(JSON.parse(wide[failure] ?? 'null'), [
      { message: 'no host', policy: 'noted', binding: 'noted', expressionIndex: 1, validationActions: ['Audit'] },
    ]);
    t.same([plain[violations], plain[failure]], [undefined, undefined]);
    t.equal(plain['noted/pod'], 'plain');
  },
);

t.test('the audit log is rotated at its size limit, and backups beyond maxBackups are deleted', async (t) => {
  const clock = createManualClock();
  const path = join(directory, 'rotated', 'audit.log');
  const options = { path, maxSizeBytes: 100, maxAgeMs: 0, maxBackups: 2, compress: true };
  const log = openAuditLog(options, { clock, logger: silentLogger, metrics: new Metrics() });
  for (let index = 0; index < 5; index++) {
    void log.write(`${String(index).repeat(80)}\n`);
    // The clock is advanced because each rotated file is named by its timestamp.
    await clock.advance(1_000);
    await log.close();
  }
  const names = readdirSync(join(directory, 'rotated')).toSorted();
  t.equal(names.length, 3);
  t.match(names, [/^audit-.*\.log\.gz$/u, /^audit-.*\.log\.gz$/u, 'audit.log']);
  t.equal(readFileSync(path, 'utf8'), `${'4'.repeat(80)}\n`);
});

t.test('audit log rotation deletes backups older than the maximum age and leaves other files alone', async (t) => {
  const place = join(directory, 'aged');
  mkdirSync(place);
  for (const name of ['audit-2001-01-01T00-00-00.000.log', 'audit-policy.yaml', 'audit-other.log']) {
    writeFileSync(join(place, name), '');
    utimesSync(join(place, name), 0, 0);
  }
  const options = {
    path: join(place, 'audit.log'),
    maxSizeBytes: 1,
    maxAgeMs: 86_400_000,
    maxBackups: 0,
    compress: false,
  };
  const log = openAuditLog(options, { clock: systemClock, logger: silentLogger, metrics: new Metrics() });
  for (const line of ['one\n', 'two\n']) {
    void log.write(line);
    await log.close();
  }
  t.match(readdirSync(place).toSorted().join(' '), /^audit-20[^0]\S+ audit-other.log audit-policy.yaml audit.log$/u);
});

t.test('the API server fails to start if it cannot write its audit log', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const log = { path: directory, maxSizeBytes: 0, maxAgeMs: 0, maxBackups: 0, compress: false };
  const audit = { policy: await readAuditPolicy(join(directory, 'all.yaml'), diskFiles), log };
  await t.rejects(cluster.another({ audit }), { code: 'INVALID_OPTIONS', message: /cannot write the audit log/u });
});

t.test('processes that share a rotated and compressed audit log write each event exactly once', async (t) => {
  const place = join(directory, 'shared');
  const options = { path: join(place, 'audit.log'), maxSizeBytes: 20_000, maxAgeMs: 0, maxBackups: 0, compress: true };
  const context = () => ({ clock: createManualClock(), logger: silentLogger, metrics: new Metrics() });
  const owner = openAuditLog(options, context());
  const workers: AuditLog[] = [1, 2].map(() => openAuditLog(options, { ...context(), owner }));
  const written: string[] = [];
  const fill = async (log: AuditLog, name: number) => {
    for (let index = 0; index < 100; index++) {
      written.push(`${name} ${index} ${'x'.repeat(1_000)}`);
      void log.write(`${written.at(-1)}\n`);
      await setImmediate();
    }
  };
  await Promise.all([owner, ...workers].map(fill));
  await owner.close();
  const read = (name: string) => {
    const bytes = readFileSync(join(place, name));
    return name.endsWith('.gz') ? gunzipSync(bytes) : bytes;
  };
  const names = readdirSync(place);
  t.ok(names.length > 2, 'the file was rotated');
  t.strictSame(names.map(read).join('').trim().split('\n').toSorted(), written.toSorted());
});

t.test('an audit event is in the log when its response arrives', async (t) => {
  const path = join(directory, 'early.log');
  const log = { path, maxSizeBytes: 0, maxAgeMs: 0, maxBackups: 0, compress: false };
  const policy = await readAuditPolicy(join(directory, 'all.yaml'), diskFiles);
  // This clock stands still, so no timer writes the events.
  const cluster = await startCluster({ audit: { policy, log }, clock: createManualClock() });
  const grpc = grpcClient(cluster, cluster.admin);
  t.teardown(() => (grpc.close(), cluster.stop()));
  await cluster.client().create(configMaps, configMap('by-rest'));
  t.match(readFileSync(path, 'utf8'), /"ResponseComplete".*"by-rest"/u);
  const ref = { group: '', version: 'v1', resource: 'configmaps', namespace: 'default' };
  await grpc.resources.Create({ ref, object: Buffer.from(JSON.stringify(configMap('by-grpc'))) });
  t.match(readFileSync(path, 'utf8'), /"ResponseComplete".*"by-grpc"/u);
});

function openObservedLog(path: string, owner?: AuditLog) {
  const clock = createManualClock();
  const [metrics, losses] = [new Metrics(), [] as unknown[]];
  const logger = { ...silentLogger, error: (_message: string, fields: unknown) => void losses.push(fields) };
  const options = { path, maxSizeBytes: 0, maxAgeMs: 0, maxBackups: 0, compress: false };
  const log = openAuditLog(options, { clock, logger, metrics, owner });
  const counts = async () => (await metrics.collected()).map(({ name, samples }) => [name, samples[0]?.value]);
  return { log, losses, metrics, counts, clock };
}

t.test('audit events whose write fails are logged and counted', async (t) => {
  const { log, losses, metrics } = openObservedLog(directory);
  for (const line of ['one\n', 'two\n', 'three\n']) void log.write(line);
  t.match(losses, [{ events: 1, reason: /EISDIR/u }], 'the first loss is logged at once');
  await log.close();
  t.match(losses[1], { events: 2, reason: /EISDIR/u });
  t.match(await metrics.collected(), [
    { name: 'apiserver_audit_event_total', samples: [{ value: 3 }] },
    { name: 'apiserver_audit_error_total', samples: [{ value: 3, labels: { plugin: 'log' } }] },
  ]);
});

t.test('a response waits until the loss of each of its events is logged', async (t) => {
  const path = join(directory, 'blocked.log');
  mkdirSync(path);
  const { log, losses, clock } = openObservedLog(path);
  const auditor = createAuditor(await readAuditPolicy(join(directory, 'all.yaml'), diskFiles), log, clock);
  const attributes = { type: 'nonResource', verb: 'post', path: '/' } as const;
  const user = { name: 'jane', groups: [] };
  const call = { user, attributes, apiVersion: '', uri: '/', sourceIp: '', userAgent: '' };
  const answer = async (request = auditor.begin(call)) => (await request?.complete(200), losses.length);
  const bothLost = answer();
  const request = auditor.begin(call);
  rmSync(path, { recursive: true });
  const firstLost = answer(request);
  await setImmediate();
  await clock.advance(100);
  t.match(losses, [{ events: 1 }, { events: 2 }]);
  t.same(await Promise.all([bothLost, firstLost]), [2, 2]);
});

t.test('an event starts a new line after a torn line in the file, and a clean file gets no empty line', async (t) => {
  const path = join(directory, 'torn.log');
  writeFileSync(path, 'to');
  await openObservedLog(path).log.write('one\n');
  const { log } = openObservedLog(path);
  await log.write('two\n');
  appendFileSync(path, 'rn');
  await log.write('three\n');
  t.equal(readFileSync(path, 'utf8'), 'to\none\ntwo\nrn\nthree\n');
});

t.test('the first event on a named pipe is not appended to the torn line of an earlier server', async (t) => {
  const { path, read } = openFullPipe(t, 'torn-pipe');
  read();
  appendFileSync(path, 'torn');
  const { log } = openObservedLog(path);
  await Promise.all([log.write('one\n'), log.write('two\n')]);
  await log.close();
  t.equal(read(), 'torn\none\ntwo\n');
});

t.test("the primary counts a worker's lost audit events, so that the count outlives the worker", async (t) => {
  const primary = openObservedLog(directory);
  const worker = openObservedLog(directory, primary.log);
  void worker.log.write('one\n');
  await worker.log.close();
  t.match(worker.losses, [{ events: 1 }]);
  t.same((await primary.counts())[1], ['apiserver_audit_error_total', 1]);
  t.same((await worker.counts())[1], ['apiserver_audit_error_total', 0]);
});

t.test('a named pipe gets the events of all processes, and those that overflow its buffer are reported', async (t) => {
  const path = join(directory, 'pipe');
  execFileSync('mkfifo', [path]);
  const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  t.teardown(() => closeSync(reader));
  const buffer = Buffer.alloc(100);
  const read = () => buffer.toString('utf8', 0, readSync(reader, buffer));
  const { log, losses, counts } = openObservedLog(path);
  const worker = openObservedLog(path, log).log;
  void worker.write('one\n');
  await worker.close();
  await log.write('two\n');
  t.equal(read(), '\none\ntwo\n');
  void log.write('x'.repeat(64 * 1024 * 1024 + 1));
  await log.close();
  t.same(losses, [{ events: 1, reason: 'the buffer is full' }]);
  t.same((await counts())[1], ['apiserver_audit_error_total', 1]);
});

t.test('an event for a named pipe without a reader is counted as lost, and does not hold up the exit', async (t) => {
  const path = join(directory, 'unread-pipe');
  execFileSync('mkfifo', [path]);
  const { log, losses, clock } = openObservedLog(path);
  void log.write('one\n');
  await clock.advance(1000);
  t.match(losses, [{ events: 1, reason: /ENXIO/u }]);
  const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  t.teardown(() => closeSync(reader));
  void log.write('two\n');
  await log.close();
  const buffer = Buffer.alloc(100);
  t.equal(buffer.toString('utf8', 0, readSync(reader, buffer)), '\ntwo\n', 'a later reader gets the later events');
});

/** Creates a named pipe that is full. `read` makes room in it, and returns all the events that have arrived so far. */
function openFullPipe(t: Test, name: string) {
  const path = join(directory, name);
  execFileSync('mkfifo', [path]);
  const descriptor = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  t.teardown(() => closeSync(descriptor));
  while (tolerate(['EAGAIN'], () => writeSync(descriptor, ' '.repeat(4096))));
  const buffer = Buffer.alloc(1 << 20);
  let text = '';
  const read = (): string =>
    (text += buffer.toString('utf8', 0, tolerate(['EAGAIN'], () => readSync(descriptor, buffer)) ?? 0)).trimStart();
  return { path, read };
}

t.test('a write is acknowledged only when a slow pipe has taken its audit event', async (t) => {
  const { path, read } = openFullPipe(t, 'slow-pipe');
  const file = join(directory, 'writes.yaml');
  const rules = [{ level: 'Metadata', users: ['admin'], verbs: ['create'] }];
  writeFileSync(file, JSON.stringify({ apiVersion: 'audit.k8s.io/v1', kind: 'Policy', rules }));
  const log = { path, maxSizeBytes: 0, maxAgeMs: 0, maxBackups: 0, compress: false };
  const audit = { policy: await readAuditPolicy(file, diskFiles), log };
  const cluster = await startCluster({ audit, clock: createManualClock() });
  const [client, grpc] = [cluster.client(), grpcClient(cluster, cluster.admin)];
  t.teardown(() => (grpc.close(), cluster.stop()));
  const ref = { group: '', version: 'v1', resource: 'configmaps', namespace: 'default' };
  let acknowledged = 0;
  const writes = [
    client.create(configMaps, configMap('by-rest')),
    grpc.resources.Create({ ref, object: Buffer.from(JSON.stringify(configMap('by-grpc'))) }),
  ].map((write) => write.then(() => acknowledged++));
  for (const name of ['by-rest', 'by-grpc'])
    await until(async () => (await client.get(`${configMaps}/${name}`)).code === 200);
  await grpc.resources.List({ ref });
  t.equal(acknowledged, 0);
  read();
  await Promise.all(writes);
  for (const name of ['by-rest', 'by-grpc']) t.match(read(), new RegExp(`"ResponseComplete".*"${name}"`, 'u'));
});

t.test('the events that wait 5 s for a stuck reader are counted as lost, and later ones are dropped', async (t) => {
  const { path, read } = openFullPipe(t, 'stuck-pipe');
  const { log, losses, counts, clock } = openObservedLog(path);
  const worker = openObservedLog(path, log).log;
  const [first, second] = [log.write('one\n'), worker.write('two\n')];
  await setImmediate();
  await clock.advance(4_999);
  t.same(losses, []);
  await clock.advance(1);
  await second;
  t.same(losses, [{ events: 1, reason: "the pipe's reader is too slow" }]);
  const third = worker.write('three\n')?.then(() => losses.length);
  await setImmediate();
  await clock.advance(100);
  t.equal(await third, 2, 'the write resolves only when its loss is logged');
  t.same((await counts())[1], ['apiserver_audit_error_total', 2]);
  read();
  await first;
  await worker.write('four\n');
  t.equal(read(), 'one\nfour\n', 'exactly the lost events are missing');
  await log.close();
});
