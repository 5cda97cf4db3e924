/**
 * Tests how a machine chooses an API server, and how it handles the responses of servers that are failing, slow or
 * foreign. Also tests the validation of join strings and tokens.
 */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { ClientRequest } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { configMaps, endpointSlices, secrets, serviceUnavailable, unauthorized } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { createSteppedClock, hour, minute, noon } from '@flotilla/base/test/support/clocks';
import { authorityHash, certificateFiles, rememberApiServers } from '@flotilla/cluster';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { openApiProbe } from '../../dist/clients/api-probe.js';
import { findServer } from '../../dist/clients/clients.js';
import { isTransient, retryWhileUnavailable } from '../../dist/retry.js';
import { clusterInfo, clusterInfoKubeconfig, flotillaConfig } from '../../dist/trust/cluster-info.js';
import { fetchClusterKeys } from '../../dist/trust/cluster-keys.js';
import { discoverCluster } from '../../dist/trust/discovery.js';
import { beginGeneration, generationIn, newestGeneration, ownGeneration } from '../../dist/trust/generation.js';
import { httpsCall } from '../../dist/trust/https-call.js';
import { parseJoinString } from '../../dist/trust/join-string.js';
import { checkJoinable, createJoinString, listTokens, revokeToken } from '../../dist/trust/tokens.js';
import { createContext, createPki, signal, startKind, workerRecord } from '../support/bench.ts';

const context = createContext(t);
const { state } = context;
await createPki(state.pki, { old: [], restored: ['7.generation.flotilla.internal'] });
const authority = readFileSync(`${state.pki}/ca.crt`, 'utf8');

/** Starts a fake HTTPS API server. A test changes the server's responses by modifying the returned `answer` object. */
async function serve(t: Test, status: number, id = 'old') {
  const [{ certificate, key }, answer] = [
    certificateFiles(state.pki, id),
    { status, statusWithToken: 0, delayMs: 0, body: '{"message":"no"}', type: 'application/json; charset=utf-8' },
  ];
  const server = createServer({ cert: readFileSync(certificate), key: readFileSync(key) }, ({ headers }, response) => {
    const code = (headers.authorization !== undefined && answer.statusWithToken) || answer.status;
    const respond = () =>
      response.writeHead(code, { 'content-type': answer.type, date: new Date(noon).toUTCString() }).end(answer.body);
    setTimeout(respond, answer.delayMs).unref();
  });
  t.teardown(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, answer, server };
}

t.test(
  'the loopback balancer switches away from an unready API server only when another server is ready, and probes every second after a failure',
  async (t) => {
    const [own, other, clock] = [await serve(t, 200), await serve(t, 503), createSteppedClock()];
    writeFileSync(state.apiServers, JSON.stringify([other.address]));
    const { logger } = await startKind(
      t,
      'loopback-balancer',
      { port: 0, stateDirectory: state.root, own: own.address, probePeriodMs: 900 },
      { clock },
    );
    t.ok((await clock.asleep()) !== 1_000);
    own.answer.status = 503;
    t.strictSame([await clock.step(), logger.take()], [1_000, []]);
    other.answer.status = 200;
    t.strictSame(
      [await clock.step(), logger.take()],
      [1_000, [['info', 'switched to another API server', { from: own.address, to: other.address }]]],
    );
    t.strictSame([await clock.step(), logger.take()], [1_000, []]);
  },
);

t.test(
  'findServer returns a ready API server, but ignores servers that still have old data after the cluster was restored from a backup',
  async (t) => {
    const [unready, old, restored] = [await serve(t, 503), await serve(t, 200), await serve(t, 200, 'restored')];
    writeFileSync(state.apiServers, JSON.stringify([unready.address, old.address]));
    t.equal(await findServer(context, workerRecord), old.address);
    const probe = openApiProbe(state, { answerMs: 60_000 });
    t.teardown(() => probe.close());
    t.strictSame(
      [
        probe.isCurrent(old.address),
        await probe.isReady(restored.address),
        await probe.isReady(old.address),
        probe.isCurrent('unknown:1'),
      ],
      [true, true, false, false],
    );
    const startMs = context.clock.monotonicMs();
    t.equal(
      await describeFailure(findServer(context, workerRecord)),
      `CLUSTER_UNREACHABLE: no API server is ready (tried ${unready.address}, ${old.address})`,
    );
    t.equal(context.clock.monotonicMs() - startMs, 30_000, 'it pauses three times');
    rememberApiServers(state.apiServers, [restored.address]);
    t.equal(await findServer(context, workerRecord), restored.address);
  },
);

t.test(
  'beginGeneration gives a restored cluster a generation number that is higher than any that the machine has seen before',
  async (t) => {
    const { state } = createContext(t, { generation: '50\n' });
    t.strictSame([ownGeneration(state), newestGeneration(state)], [0, 50]);
    await beginGeneration(state, 20_000);
    t.equal(ownGeneration(state), 51);
    await beginGeneration(state, 99_999);
    t.strictSame([ownGeneration(state), newestGeneration(state)], [99, 99]);
    const names = [
      undefined,
      'DNS:12.generation.flotilla.internal',
      'DNS:a, DNS:12.generation.flotilla.internal, DNS:b',
      'DNS:12.generation.flotilla.internal.evil',
    ];
    t.strictSame(
      names.map((one) => generationIn(one)),
      [0, 12, 12, 0],
    );
  },
);

t.test('fetchClusterKeys turns each error status of the server into an error that explains the cause', async (t) => {
  const { address, answer } = await serve(t, 200);
  const [server, join] = [
    `https://${address}`,
    { role: 'server', token: 'a.b', servers: [address], caHash: '' } as const,
  ];
  const cases = {
    401: 'TOKEN_REJECTED: the token has expired, was revoked, or is mistyped: run `flotilla token create` on a server for a new one',
    403: 'TOKEN_REJECTED: no; a server token admits one machine: run `flotilla token create --role server` for another',
    409: 'NODE_NAME_TAKEN: the node name "a" is taken: choose another with --node-name, or, if that machine is gone, run `flotilla node remove a` on a server',
    404: `KEYS_UNAVAILABLE: ${server} answers 404: no`,
    500: `SERVER_UNAVAILABLE: ${server} answers 500: no`,
  };
  const fetchInto = (into: typeof state) =>
    describeFailure(fetchClusterKeys({ server, authority, join, nodeName: 'a', state: into, signal }));
  for (const [status, expected] of Object.entries(cases)) {
    answer.status = Number(status);
    t.equal(await fetchInto(createContext(t).state), expected);
  }
  t.equal(await fetchInto(state), 'no failure', 'a server that has the keys does not ask');
  t.match(
    await fetchInto(createContext(t, { 'pki/ca.key': '', 'pki/ca.crt': 'another' }).state),
    /^SERVER_UNAVAILABLE/,
  );
  for (const changes of [{ body: '[1]' }, { body: 'text', type: 'text/plain' }]) {
    Object.assign(answer, changes);
    t.strictSame(await httpsCall({ url: server, authority, signal }), { status: 500, dateMs: noon, body: {} });
  }
});

t.test('discoverCluster reports a separate reason for each server when none can be reached and verified', async (t) => {
  const [failing, foreign] = [await serve(t, 503), await serve(t, 200)];
  const join = {
    role: 'worker',
    token: 'a.b',
    servers: [failing.address, foreign.address, '127.0.0.1:1'],
    caHash: '',
  } as const;
  t.strictSame((await describeFailure(discoverCluster(join, { signal }))).split('\n  '), [
    'DISCOVERY_FAILED: no server of the cluster could be reached and verified:',
    `${failing.address}: it answers 503 for the ConfigMap kube-public/cluster-info`,
    `${foreign.address}: its CA does not match the join string's hash: it belongs to another cluster, or the string is mistyped`,
    '127.0.0.1:1: connect ECONNREFUSED 127.0.0.1:1; check that Flotilla runs there, and that no firewall rejects this TCP port',
  ]);
  t.match(
    await describeFailure(discoverCluster(join, { signal: AbortSignal.abort(new Error('interrupted')) })),
    /: interrupted$/,
  );
});

t.test(
  'if cluster-info has no signature for a token, discoverCluster rejects the token only when the API server responds with 401',
  async (t) => {
    const { address, answer } = await serve(t, 200);
    answer.body = JSON.stringify({
      data: { kubeconfig: clusterInfoKubeconfig({ server: `https://${address}`, authority }) },
    });
    const join = { role: 'worker', token: 'a.b', servers: [address], caHash: authorityHash(authority) } as const;
    const outcomes = {
      200: 'valid',
      403: 'valid',
      401: 'TOKEN_REJECTED',
      429: 'ask again',
      503: 'ask again',
      400: 'DISCOVERY_FAILED',
    };
    for (const [status, expected] of Object.entries(outcomes)) {
      answer.statusWithToken = Number(status);
      const outcome = await discoverCluster(join, { signal }).then(
        () => 'valid',
        (error: unknown) => (isTransient(error) ? 'ask again' : errorCodeOf(error)),
      );
      t.equal(outcome, expected, status);
    }
  },
);

t.test(
  'retryWhileUnavailable retries after errors that mean the cluster is slow or unavailable, and after no other errors',
  async (t) => {
    const coded = (code: string) => new OperatingError(code, code);
    const passing = [
      serviceUnavailable('busy'),
      ...['API_UNREACHABLE', 'ETCD_TIMEOUT', 'ETCD_UNKNOWN_OUTCOME', 'CLUSTER_UNREACHABLE'].map(coded),
      ...['CERTIFICATE_REQUEST_GONE', 'ECONNRESET', 'ETCD_NO_LEADER', 'ETCD_TOO_MANY_REQUESTS', 'ETCD_UNAVAILABLE'].map(
        coded,
      ),
      new OperatingError('DISCOVERY_FAILED', 'one is busy', {
        cause: new AggregateError([unauthorized(), coded('ECONNRESET')]),
      }),
    ];
    const lasting = [unauthorized(), ...['ETIMEDOUT', 'ECONNREFUSED', 'NOT_READY', 'MEMBER_EXISTS'].map(coded)];
    const failOnce = (error: Error) => {
      const errors = [error];
      return retryWhileUnavailable(context, () => (errors.pop() ? Promise.reject(error) : Promise.resolve('done')));
    };
    for (const error of passing) t.equal(await failOnce(error), 'done', error.message);
    for (const error of lasting) await t.rejects(failOnce(error), { message: error.message });
  },
);

t.test('the API probe waits for a slow server as long as the server still accepts connections', async (t) => {
  const { address, answer } = await serve(t, 200, 'restored');
  answer.delayMs = 700;
  const probe = openApiProbe(state, { connectMs: 300, answerMs: 60_000 });
  t.teardown(() => probe.close());
  t.ok(await probe.isReady(address));
});

t.test(
  'the API probe gives up early on a server that does not respond and no longer accepts connections',
  async (t) => {
    const { address, answer, server } = await serve(t, 200, 'restored');
    answer.delayMs = 3_600_000;
    const probe = openApiProbe(state, { connectMs: 60_000, answerMs: 3_600_000 });
    t.teardown(() => probe.close());
    server.once('connection', () => server.close());
    t.notOk(await probe.isReady(address));
  },
);

t.test(
  'parseJoinString ignores surrounding whitespace, but rejects other extra characters and a server without a port',
  async (t) => {
    const text = `flotilla-server:abcdef.${'0'.repeat(32)}@a:1,b:2/sha256:${'f'.repeat(64)}`;
    t.strictSame(parseJoinString(` ${text}\n`).servers, ['a:1', 'b:2']);
    for (const damaged of [`x${text}`, `${text}0`, text.replace('b:2', 'b')])
      t.equal(
        await describeFailure(() => parseJoinString(damaged)),
        'INVALID_JOIN_STRING: this is not a join string, or it is incomplete: run `flotilla token create` on a server, and copy all that it prints',
      );
  },
);

t.test(
  'createJoinString rejects an out-of-range TTL and a cluster without cluster-info, and the tokens that it creates can be listed and revoked',
  async (t) => {
    const api = createMemoryServer().client();
    const make = (role: 'server' | 'worker', ttlMs?: number) =>
      createJoinString({ api, role, ttlMs, clock: context.clock });
    t.equal(
      await describeFailure(make('worker', 999)),
      'INVALID_OPTIONS: --ttl must be at least 1s: every token expires',
    );
    t.equal(
      await describeFailure(make('server', hour + 1)),
      "INVALID_OPTIONS: --ttl must be at most 1h for a server: its token yields the cluster's keys",
    );
    t.equal(
      await describeFailure(checkJoinable(api)),
      'NOT_JOINABLE: this cluster has no ConfigMap kube-public/cluster-info: machines can join only a cluster of `flotilla init`',
    );
    const late = (what: string) =>
      `NOT_READY: gave up after 120 s without progress: ${what} is missing: see \`flotilla status\``;
    t.equal(await describeFailure(make('worker', 1_000)), late('the ConfigMap kube-public/cluster-info'));
    const kubeconfig = clusterInfoKubeconfig({
      server: 'https://a:1',
      authority: new X509Certificate(authority).toString(),
    });
    await create(api, configMaps, {
      metadata: { namespace: 'kube-public', name: 'cluster-info' },
      data: { kubeconfig },
    });
    await checkJoinable(api);
    t.equal(await describeFailure(make('server', hour)), late('an endpoint of the Service default/kubernetes'));
    await create(api, endpointSlices, {
      metadata: { namespace: 'default', name: 'kubernetes' },
      addressType: 'IPv4',
      ports: [{ port: 6443 }],
      endpoints: [{ addresses: ['192.0.2.1'] }],
    });
    t.match(await make('worker'), /^flotilla-worker:/, 'no controller has to sign it first');
    const joinString = await make('server');
    t.match(joinString, /^flotilla-server:\w{6}\.\w{32}@192\.0\.2\.1:6443\//);
    const stringData = {
      'token-id': 'invite',
      'token-secret': '0'.repeat(16),
      'usage-bootstrap-authentication': 'true',
      'auth-extra-groups': 'system:bootstrappers:a,system:bootstrappers:clusternet:b',
    };
    await create(api, secrets, {
      metadata: { namespace: 'kube-system', name: 'bootstrap-token-invite' },
      type: 'bootstrap.kubernetes.io/token',
      stringData,
    });
    const lives = (await listTokens(api)).map(
      ({ role, endMs }) => `${role} ${Math.ceil((endMs - Date.now()) / (5 * minute)) * 5} min`,
    );
    t.strictSame(lives.sort(), ['child Infinity min', 'server 15 min', 'worker 1440 min']);
    const id = await revokeToken(api, joinString);
    t.equal(
      await describeFailure(revokeToken(api, id)),
      `TOKEN_NOT_FOUND: there is no token ${id}: see \`flotilla token list\``,
    );
    t.equal(
      await describeFailure(revokeToken(api, 'xinvite')),
      'TOKEN_NOT_FOUND: name a token by its ID, which `flotilla token list` shows',
    );
  },
);

t.test('findServer shows what it waits for until it is interrupted', async (t) => {
  const [{ address, server }, interrupt, shown] = [await serve(t, 503), new AbortController(), new Set<string>()];
  writeFileSync(state.apiServers, JSON.stringify([address]));
  const show = (describe: () => string) => shown.add(describe()) && (() => shown.clear());
  const finding = findServer({ ...context, signal: interrupt.signal, waits: { show } as never }, workerRecord);
  t.strictSame([...shown], [`no API server is ready (tried ${address})`]);
  server.once('request', () => interrupt.abort(new Error('interrupted')));
  await t.rejects(finding, { message: 'interrupted' });
  t.equal(shown.size, 0);
});

t.test("a join string names the cluster's virtual address before its servers", async (t) => {
  const api = createMemoryServer().client();
  const kubeconfig = clusterInfoKubeconfig({ server: 'https://192.0.2.100:6443', authority });
  await create(api, configMaps, { metadata: clusterInfo, data: { kubeconfig } });
  await create(api, configMaps, { metadata: flotillaConfig, data: { virtualAddress: '192.0.2.100' } });
  const slice = { addressType: 'IPv4', ports: [{ port: 6443 }], endpoints: [{ addresses: ['192.0.2.1'] }] };
  await create(api, endpointSlices, { metadata: { namespace: 'default', name: 'kubernetes' }, ...slice });
  t.match(await createJoinString({ api, role: 'worker' }), '@192.0.2.100:6443,192.0.2.1:6443/');
  const [{ data = {} } = {}] = (await api.resource(secrets).list()).items;
  t.match([data['usage-bootstrap-signing'], atob(data['expiration'] ?? '')], [btoa('true'), /:\d\dZ$/]);
});

t.test('httpsCall tells a server that does not accept the connection from one that does not respond', async (t) => {
  const { address, answer, server } = await serve(t, 200);
  answer.delayMs = 3_600_000;
  const calls: ClientRequest[] = [];
  t.capture(ClientRequest.prototype, 'setTimeout', function (this: ClientRequest) {
    calls.push(this);
  });
  const timeOutAfter = async (reached: (call: ClientRequest) => Promise<unknown>) => {
    const failure = describeFailure(httpsCall({ url: `https://${address}`, authority, signal }));
    const call = calls.pop() as ClientRequest;
    await reached(call);
    call.emit('timeout');
    return failure;
  };
  t.equal(await timeOutAfter((call) => once(call, 'socket')), 'ETIMEDOUT: no connection in 10 s');
  t.equal(await timeOutAfter(() => once(server, 'request')), 'SERVER_UNAVAILABLE: no response in 30 s');
});
