/**
 * These tests check a child cluster's agent: its link to the parent, the requests that it forwards, and its status
 * reports. The parent and the child are in-memory API servers behind HTTPS.
 */
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import {
  type ApiError,
  configMaps,
  conflict,
  leases,
  nodes,
  secrets,
  serviceUnavailable,
  unauthorized,
} from '@flotilla/api';
import { type ApiClient, createMemoryServer, discoverResources, unlessNotFound } from '@flotilla/api-client';
import { createManualClock, createTaskGroup } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import * as addon from '@flotilla/multicluster';
import { descriptions } from '@flotilla/multicluster/apps';
import t, { type Test } from 'tap';
import { createLink } from '../../dist/agent/link.js';
import { runReporter } from '../../dist/agent/report.js';
import { sendJson } from '../../dist/clusters/json-http.js';
import { impersonationHeaders, switchProtocols } from '../../dist/tunnel/http.js';
import { type HubEnd, hubEnd } from '../../dist/tunnel/tunnel.js';
import { configMap, merge, web } from '../support/fleet.ts';
import { asJson, createRecordingLogger } from '../support/observe.ts';
import { parentKinds } from '../support/parent-kinds.ts';
import {
  answerFromMemory,
  ask,
  closedAddress,
  closing,
  createIdentity,
  describeStatus,
  sendOver,
  serveHttps,
} from '../support/servers.ts';

const identity = await createIdentity();
const tls = { ...identity, serverName: 'kubernetes.default.svc' };
const shop = { namespace: 'clusternet-shop', name: 'shop' };
const membershipSecret = { namespace: 'clusternet-system', name: 'parent-cluster' };
const { signal: never } = new AbortController();

/**
 * Starts a parent cluster that has the child `shop`. Each of its API servers accepts tunnels unless a test sets that
 * server's `rejection`.
 */
async function startParent(t: Test) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock, customKinds: parentKinds });
  const client = server.client();
  const { apiVersion, kind } = addon.managedClusters;
  await client
    .resource(addon.managedClusters)
    .create({ apiVersion, kind, metadata: shop, spec: { clusterId: '0a1b2c3d-0000-4000-8000-123456789abc' } });
  const tunnels: {
    readonly address: string;
    readonly end: HubEnd;
    readonly socket: Duplex;
    readonly request: string;
  }[] = [];
  async function addApiServer() {
    const state = { attempts: 0, calls: 0, rejection: undefined as ApiError | undefined };
    const address: string = await serveHttps(t, identity, async (exchange) => {
      const { request, response, upgrade } = exchange;
      if (upgrade === undefined) state.calls++;
      if (upgrade === undefined) return answerFromMemory(client.transport, request, response);
      state.attempts++;
      if (state.rejection) throw state.rejection;
      const socket = switchProtocols(exchange, { upgrade });
      tunnels.push({
        address,
        socket,
        end: hubEnd(socket, () => undefined),
        request: `${request.url} ${upgrade} ${request.headers.authorization}`,
      });
    });
    return Object.assign(state, { address });
  }
  const status = async () => (await client.resource(addon.managedClusters).get(shop)).status;
  return { clock, server, client, tunnels, addApiServer, status };
}

/**
 * Starts a fake API server for the child cluster. It serves /version, and responds to any other request with the
 * request's URL and identity.
 */
async function startChildServer(t: Test, versionCode = 200) {
  const address = await serveHttps(
    t,
    identity,
    async ({ request: { url, headers, headersDistinct, socket }, response }) => {
      if (url === '/version')
        return sendJson(response, versionCode, { gitVersion: 'v1.34.1', platform: 'linux/arm64' });
      const { authorization, 'impersonate-user': user } = headers;
      sendJson(response, 200, {
        url,
        authorization,
        hasCertificate: (socket as TLSSocket).authorized,
        user,
        groups: headersDistinct['impersonate-group'],
      });
    },
  );
  return { server: `https://${address}`, tls, token: 'agent-token' };
}

async function startLink(t: Test, clock: ReturnType<typeof createManualClock>, servers: readonly string[]) {
  const [stop, logger] = [new AbortController(), createRecordingLogger()];
  const [problems, learned] = [[] as (string | undefined)[], [] as (readonly string[])[]];
  const { parent, run } = createLink({
    membership: { ...shop, servers, authority: identity.ca, token: 'child-token' },
    onVisit: (connection) => connection.end(),
    onServers: (announced) => learned.push(announced),
    onProblem: (problem) => problems.push(problem),
    clock,
    logger,
    signal: stop.signal,
  });
  const running = run();
  const close = () => (stop.abort(), running);
  t.teardown(close);
  return { parent, problems, learned, logger, close };
}

t.test(
  "the agent's API calls to the parent cluster wait until a tunnel is open, and go to another API server when the tunnel reconnects there",
  async (t) => {
    const { clock, tunnels, addApiServer } = await startParent(t);
    const servers = [await addApiServer(), await addApiServer()];
    const { parent, problems, logger, close } = await startLink(
      t,
      clock,
      servers.map(({ address }) => address),
    );
    const resource = parent.resource(configMaps);
    const created = await resource.create({ ...configMap({}), data: { a: '0' } });
    const first = await until(() => tunnels[0]);
    t.equal(first.request, '/apis/proxies.clusternet.io/v1alpha1/sockets/shop flotilla-tunnel.v1 Bearer child-token');

    first.end.close();
    await until(() => problems.length, { equals: 2 });
    const updated = resource.update({ ...created, data: { a: '1' } });
    await clock.advance(200);
    t.strictSame(
      [(await updated).data, (await updated).metadata.managedFields?.[0]?.manager],
      [{ a: '1' }, 'clusternet-agent'],
    );
    t.strictSame(
      servers.map(({ calls }) => calls),
      [1, 1],
    );
    t.strictSame((await merge(parent, configMaps, web, { data: { b: '2' } })).data, { a: '1', b: '2' });
    await resource.delete(web);
    t.strictSame((await resource.list()).items, []);
    t.ok((await discoverResources(parent)).resources.some(({ kind }) => kind === 'Description'));

    const second = await until(() => tunnels[1]);
    await Promise.all([close(), closing(second.socket)]);
    t.strictSame(problems, [
      undefined,
      `no link to the parent at ${first.address}: the tunnel has closed`,
      undefined,
      undefined,
    ]);
    t.strictSame(logger.lines, [
      ['info', 'connected to the parent', { server: first.address }],
      ['warn', 'no link to the parent', { server: first.address, reason: 'the tunnel has closed' }],
      ['info', 'connected to the parent', { server: second.address }],
    ]);
    await t.rejects(resource.get(web), { name: 'AbortError' });
  },
);

t.test(
  'the agent adopts the list of API servers that the parent cluster announces, unless the agent is connected through a load balancer',
  async (t) => {
    const { clock, tunnels, addApiServer } = await startParent(t);
    const [{ address }, added] = [await addApiServer(), await addApiServer()];
    const { learned, problems } = await startLink(t, clock, [address]);
    const { end } = await until(() => tunnels[0]);
    for (const servers of [['10.0.0.1:6443'], [address], [address, added.address]]) end.beat(servers);
    t.strictSame(await until(() => learned[0]), [address, added.address]);
    end.close();
    await until(() => problems.at(-1)).then(() => clock.advance(200));
    t.equal((await until(() => tunnels[1])).address, added.address);
  },
);

t.test(
  'the agent retries a failed connection to the parent cluster and reports each distinct error once, but waits about 30 s after a 401 response',
  async (t) => {
    const { clock, addApiServer } = await startParent(t);
    const server = Object.assign(await addApiServer(), { rejection: serviceUnavailable('the hub is starting') });
    const { problems } = await startLink(t, clock, [server.address]);
    const retryAfter = async (ms: number): Promise<void> => {
      await until(() => clock.pending > 0);
      const before = server.attempts;
      await clock.advance(ms);
      await until(() => server.attempts > before && clock.pending > 0);
    };
    for (let i = 0; i < 7; i++) await retryAfter(2500);
    server.rejection = unauthorized();
    await retryAfter(2500);
    t.strictSame(problems, [
      `no link to the parent at ${server.address}: the hub is starting`,
      `no link to the parent at ${server.address}: the parent has removed this cluster; run \`flotilla clusters leave\``,
    ]);
    await clock.advance(27_000);
    t.equal(clock.pending, 1);
    await retryAfter(3000);
  },
);

t.test(
  'openTunnel rejects with the reason if the server returns an error status, refuses the connection, or the call is aborted',
  async (t) => {
    const membership = { ...shop, servers: [], authority: identity.ca, token: 'child-token' };
    const gateway = await serveHttps(t, identity, async ({ response }) => sendJson(response, 502, 'Bad Gateway'));
    await t.rejects(addon.openTunnel(gateway, membership, never), { message: 'status 502' });
    await t.rejects(addon.openTunnel(closedAddress, membership, never), { code: 'ECONNREFUSED' });
    const stop = new AbortController();
    const silent = await serveHttps(t, identity, async () => stop.abort(new Error('stopped')));
    await t.rejects(addon.openTunnel(silent, membership, stop.signal), { code: 'ABORTED' });
  },
);

function addNode(child: ApiClient, name: string, ready?: string) {
  const conditions = [
    { type: 'MemoryPressure', status: 'False' },
    ...(ready ? [{ type: 'Ready', status: ready }] : []),
  ];
  const status = {
    conditions,
    capacity: { cpu: '2', memory: '2Gi', pods: '110', 'example.com/gpu': '1' },
    allocatable: { cpu: '1500m', memory: '1Gi', pods: '100' },
  };
  return child.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name }, spec: {}, status });
}

t.test(
  "the agent reports its cluster's status within 20 s of a change, and otherwise every three minutes",
  async (t) => {
    const { clock, server, client, status } = await startParent(t);
    const [child, group, logger] = [createMemoryServer().client(), createTaskGroup(), createRecordingLogger()];
    t.teardown(() => group.close());
    const conditions = [{ type: 'Ready', status: 'True' }];
    await merge(client, addon.managedClusters, shop, { status: { conditions } }, { subresource: 'status' });
    group.run('reporter', (signal) =>
      runReporter({ parent: client, cluster: shop, child, access: undefined, clock, logger, signal }),
    );
    await clock.advance(0);
    const none = { cpu: '0', memory: '0', pods: '0' };
    const common = { conditions, heartbeatFrequencySeconds: 180 };
    t.strictSame(await status(), {
      ...common,
      lastObservedTime: '2026-01-01T00:00:00Z',
      capacity: none,
      allocatable: none,
      nodeStatistics: { readyNodes: 0, notReadyNodes: 0, unknownNodes: 0 },
    });

    for (const [i, ready] of ['True', 'False', 'False', 'Unknown', 'Unknown', undefined].entries())
      await addNode(child, `node-${i}`, ready);
    const failures = [conflict({ group: '', resource: 'managedclusters' }, 'shop')];
    server.intercept = ({ verb }) =>
      verb === 'update' && failures[0] ? Promise.reject(failures.shift() as Error) : undefined;
    await clock.advance(199_999);
    t.strictSame(await status(), {
      ...common,
      lastObservedTime: '2026-01-01T00:00:20Z',
      capacity: { cpu: '12', memory: '12Gi', pods: '660' },
      allocatable: { cpu: '9', memory: '6Gi', pods: '600' },
      nodeStatistics: { readyNodes: 1, notReadyNodes: 2, unknownNodes: 3 },
    });
    failures.push(serviceUnavailable('the store is down'));
    await clock.advance(1);
    t.strictSame(logger.lines, [
      ['warn', 'failed to report the status to the parent', { reason: 'the store is down' }],
    ]);
    await clock.advance(20_000);
    t.equal((await status())?.lastObservedTime, '2026-01-01T00:03:40Z');
  },
);

t.test(
  "readClusterVersion fails with API_UNREACHABLE if the child's API server returns an error for /version",
  async (t) => {
    const access = await startChildServer(t, 500);
    await t.rejects(addon.readClusterVersion(access, never), {
      code: 'API_UNREACHABLE',
      message: `${access.server}/version returned status 500`,
    });
  },
);

/** Starts an agent in a child cluster that has not joined a parent yet. */
async function startIdleAgent(t: Test, options: Partial<addon.AgentOptions> = {}) {
  const parent = await startParent(t);
  const { address } = await parent.addApiServer();
  const childServer = createMemoryServer({ clock: parent.clock });
  const [child, logger] = [childServer.client({ elections: false }), createRecordingLogger()];
  const agent = addon.startAgent({ client: child, identity: 'one', clock: parent.clock, logger, ...options });
  t.teardown(() => agent.close());
  const stringData = { ...shop, servers: address, authority: identity.ca, token: 'child-token' };
  const join = async () => {
    const known = parent.tunnels.length;
    await child.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata: membershipSecret, stringData });
    return until(() => parent.tunnels[known]);
  };
  return { ...parent, address, agent, child, childServer, logger, join };
}

t.test(
  "while its cluster is joined to a parent, the agent reports status, deploys Description objects and saves the addresses of the parent's API servers",
  async (t) => {
    const { join, status, client, child, tunnels, address, agent } = await startIdleAgent(t, {
      access: await startChildServer(t),
    });
    await child
      .resource(secrets)
      .create({ apiVersion: 'v1', kind: 'Secret', metadata: { ...membershipSecret, name: 'other' } });
    const { end, socket } = await join();
    t.hasStrict(await until(status), { k8sVersion: 'v1.34.1', platform: 'linux/arm64' });
    t.hasStrict((await child.resource(leases).get({ namespace: 'kube-system', name: 'clusternet-agent' })).spec, {
      holderIdentity: 'one',
      leaseDurationSeconds: 10,
    });
    const spec = {
      deployer: 'Generic',
      feed: { apiVersion: 'v1', kind: 'ConfigMap', ...web },
      raw: [btoa(JSON.stringify(configMap({ a: '1' })))],
    } as const;
    await client
      .resource(descriptions)
      .create({ apiVersion: 'apps.clusternet.io/v1alpha1', kind: 'Description', metadata: shop, spec });
    t.strictSame((await until(() => unlessNotFound(child.resource(configMaps).get(web)))).data, { a: '1' });

    end.beat([address, '10.0.0.2:6443']);
    await until(async () => (await addon.readMembership(child))?.servers.join() === `${address},10.0.0.2:6443`);
    t.equal(
      (
        await ask(
          sendOver(() => end.open()),
          '/',
        )
      ).code,
      401,
      'the tunnel outlasts a change of the list',
    );
    await Promise.all([addon.forgetParent(child), closing(socket)]);
    const again = await join();
    await Promise.all([
      merge(child, secrets, membershipSecret, { stringData: { token: 'new-token' } }),
      closing(again.socket),
    ]);
    const last = await until(() => tunnels[2]);
    t.match(last.request, /Bearer new-token$/);
    await Promise.all([agent.close(), closing(last.socket)]);

    t.strictSame(await addon.removeWork({ client: child, identity: 'leaving' }, never), ['ConfigMap shop/web']);
    await t.rejects(
      addon.removeWork({ client: child, identity: 'leaving' }, AbortSignal.abort(new Error('interrupted'))),
      { message: 'interrupted' },
    );
  },
);

t.test(
  'the agent forwards a request from the parent cluster by impersonating the requester as `parent:USER`, and rejects a request that names no user',
  async (t) => {
    const { end } = await (await startIdleAgent(t, { access: await startChildServer(t) })).join();
    const send = sendOver(() => end.open());
    const headers = {
      ...impersonationHeaders({ user: 'alice', groups: ['dev', 'system:masters'] }),
      authorization: 'Bearer stolen',
    };
    t.strictSame(JSON.parse((await ask(send, '/api/v1/pods?watch=1', { headers })).body), {
      url: '/api/v1/pods?watch=1',
      authorization: 'Bearer agent-token',
      hasCertificate: true,
      user: 'parent:alice',
      groups: ['parent:dev', 'parent:system:masters'],
    });
    t.equal(describeStatus(await ask(send, '/api')), '401 Unauthorized');
  },
);

t.test(
  "the agent responds to a forwarded request with 503 if the child's API server is not configured or is unreachable",
  async (t) => {
    const visit = async (options: Partial<addon.AgentOptions>) => {
      const { end } = await (await startIdleAgent(t, options)).join();
      return describeStatus(
        await ask(
          sendOver(() => end.open()),
          '/',
          { headers: impersonationHeaders({ user: 'alice', groups: [] }) },
        ),
      );
    };
    t.equal(await visit({}), '503 this agent cannot forward requests to its cluster');
    t.match(
      await visit({ access: { server: `https://${closedAddress}`, tls, token: undefined } }),
      /^503 error trying to reach the child's API server: /,
    );
  },
);

t.test('the multicluster agent restarts itself 5 s after a failure', async (t) => {
  const { join, childServer, logger, clock, tunnels, address } = await startIdleAgent(t);
  const { end } = await join();
  childServer.intercept = ({ verb, ref }) => {
    if (verb === 'patch' && ref.resource === 'secrets') throw serviceUnavailable('the store is down');
  };
  end.beat([address, closedAddress]);
  t.match(await until(() => logger.lines.find(([level]) => level === 'error')), [
    'error',
    'the agent failed; restarting it',
    { reason: /server list/ },
  ]);
  const leadings = () => logger.lines.filter(([, message]) => message === 'leading').length;
  await clock.advance(4999);
  t.equal(leadings(), 1);
  await clock.advance(1);
  await until(() => tunnels[1]);
});

t.test(
  "kubeconfigFor returns a kubeconfig for Helm with the agent's credential embedded instead of referenced as files",
  async (t) => {
    const server = 'https://child:6443';
    const pem = { ca: 'CA', cert: 'CERT', key: 'KEY', serverName: 'kubernetes' };
    t.hasStrict(addon.kubeconfigFor({ server, tls: pem, token: undefined }), {
      clusters: [
        { name: 'child', cluster: { server, 'certificate-authority-data': 'Q0E=', 'tls-server-name': 'kubernetes' } },
      ],
    });
    const usersFor = (tls: object, token?: string) =>
      asJson((addon.kubeconfigFor({ server, tls: { ...pem, ...tls }, token }, 'shop') as { users: unknown }).users);
    t.strictSame(usersFor({}), [
      { name: 'shop', user: { 'client-certificate-data': 'Q0VSVA==', 'client-key-data': 'S0VZ' } },
    ]);
    for (const missing of ['cert', 'key'])
      t.strictSame(usersFor({ [missing]: undefined }, 'secret'), [{ name: 'shop', user: { token: 'secret' } }]);
    for (const access of [undefined, { server, tls: undefined, token: 'secret' }])
      t.throws(() => addon.kubeconfigFor(access), {
        code: 'INVALID_KUBECONFIG',
        message: 'there is no kubeconfig with a certificate authority',
      });
  },
);
