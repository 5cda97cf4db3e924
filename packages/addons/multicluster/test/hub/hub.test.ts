/**
 * These tests check the hub's routes, its tunnels, and the relaying of requests between hubs. The tests simulate the
 * agents and the API servers in front of the hubs.
 */
import { createServer as createHttpServer } from 'node:http';
import { createServer } from 'node:net';
import type { Duplex } from 'node:stream';
import { leases, secrets } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock, createTaskGroup, silentLogger as logger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { registrationRequests, startHub } from '@flotilla/multicluster';
import t, { type Test } from 'tap';
import { followHubs, publishPresence } from '../../dist/hub/presence.js';
import {
  awaitAnswer,
  apiSender,
  forwardToNextHop,
  impersonationHeaders,
  serveExchanges,
  visitorIn,
} from '../../dist/tunnel/http.js';
import { createMultiplexer } from '../../dist/tunnel/multiplexer.js';
import { parentKinds } from '../support/parent-kinds.ts';
import {
  type Question,
  ask,
  closing,
  createIdentity,
  describeStatus,
  dial,
  listen,
  serveHttps,
} from '../support/servers.ts';

const identity = await createIdentity();
const tls = { ...identity, serverName: 'kubernetes.default.svc' };
const root = '/apis/proxies.clusternet.io/v1alpha1';
const clusterId = '0a1b2c3d-0000-4000-8000-123456789abc';
const agentUser = 'system:serviceaccount:clusternet-children:clusternet-shop';
const tunnelUpgrade = { connection: 'Upgrade', upgrade: 'flotilla-tunnel.v1' };
const notFound = '404 the server could not find the requested resource';
const notConnected = '503 the agent of cluster shop is not connected';
const as = (user: string, headers = {}): Question => ({ headers: { 'x-remote-user': user, ...headers } });

/** Starts a parent cluster that has the approved child `shop`, but no hub yet. */
async function startParent(t: Test) {
  const clock = createManualClock();
  const client = createMemoryServer({ clock, customKinds: parentKinds }).client();
  const requests = client.resource(registrationRequests);
  const { apiVersion, kind } = registrationRequests;
  // The hash is the SHA-256 of `abc`.
  const annotations = {
    'flotilla.dev/secret-hash': 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad',
  };
  const created = await requests.create({
    apiVersion,
    kind,
    metadata: { name: `clusternet-${clusterId}`, annotations },
    spec: { clusterId, clusterName: 'shop' },
  });
  const request = await requests.updateStatus({
    ...created,
    status: { result: 'Approved', dedicatedNamespace: 'clusternet-shop' },
  });

  async function addHub(name: string) {
    const listener = createServer();
    const address = await listen(t, listener);
    const { send, close } = apiSender({ server: `https://${address}`, tls, token: undefined });
    const relayedTokens: (string | undefined)[] = [];
    // Like a real API server, this fake identifies the caller in `x-remote-user` and forwards the other headers to the
    // hub.
    const apiServer = await serveHttps(t, identity, (exchange) => {
      const { url: path = '', headers } = exchange.request;
      relayedTokens.push(headers.authorization);
      return forwardToNextHop(exchange, {
        name: 'the hub',
        send,
        path,
        headers: { 'x-remote-user': 'hub', ...impersonationHeaders(visitorIn(exchange.request)) },
      });
    });
    const access = { server: `https://${apiServer}`, tls, token: 'hub-token' };
    const hub = startHub({ client, access, identity: name, clock, logger, listener, tls: identity, userName: 'hub' });
    t.teardown(() => hub.close().then(close));

    /** Connects a fake agent that responds to each forwarded request with the request's path, user and groups. */
    async function connectAgent(cluster = 'shop') {
      const { connection, response } = await awaitAnswer(
        send({ path: `${root}/sockets/${cluster}`, headers: { ...tunnelUpgrade, 'x-remote-user': agentUser } }).end(),
      );
      const visits = createHttpServer();
      serveExchanges(
        visits,
        async ({ request, response }) =>
          void response.end(JSON.stringify({ path: request.url, ...visitorIn(request) })),
      );
      const agent = {
        socket: connection as Duplex,
        response,
        heartbeats: [] as string[],
        isAnswering: true,
        openVisits: () => streams.streamCount,
      };
      const streams = createMultiplexer(agent.socket, {
        onStream: (stream) => visits.emit('connection', stream),
        onMessage(servers) {
          agent.heartbeats.push(servers);
          if (agent.isAnswering) streams.tell('');
        },
      });
      return agent;
    }
    const lease = () => client.resource(leases).get({ namespace: 'clusternet-system', name: `hub-${name}` });
    return {
      hub,
      address,
      apiServer,
      relayedTokens,
      connectAgent,
      ask: (path: string, question?: Question) => ask(send, path, question),
      visit: (path = '/', cluster = 'shop') =>
        ask(send, `${root}/sockets/${cluster}/proxy/direct${path}`, as('alice', { 'x-remote-group': ['dev', 'ops'] })),
      listedChildren: async () => (await lease()).metadata.annotations?.['flotilla.dev/children'],
    };
  }
  return { clock, client, requests, request, addHub };
}

t.test(
  'the hub serves discovery, registrations and the shadow API, and only to clients with the front proxy certificate',
  async (t) => {
    const { addHub, client } = await startParent(t);
    const hub = await addHub('one');
    const resource = (name: string, kind: string, verbs: string) => ({
      name,
      singularName: '',
      namespaced: false,
      kind,
      verbs: verbs.split(' '),
    });
    for (const suffix of ['', '/', '?timeout=32s'])
      t.strictSame(JSON.parse((await hub.ask(root + suffix)).body), {
        kind: 'APIResourceList',
        apiVersion: 'v1',
        groupVersion: 'proxies.clusternet.io/v1alpha1',
        resources: [
          resource('registrations', 'Registration', 'create'),
          resource('sockets', 'Socket', 'get'),
          resource('sockets/proxy', 'Socket', 'create delete get patch update'),
        ],
      });
    t.match((await hub.ask('/apis/shadow/v1alpha1/configmaps')).body, '"kind":"ConfigMapList"');

    const metadata = { namespace: 'clusternet-children', name: 'clusternet-shop' };
    await client
      .resource(secrets)
      .create({ apiVersion: 'v1', kind: 'Secret', metadata, stringData: { token: 'the-token' } });
    const registration = {
      method: 'POST',
      body: JSON.stringify({ spec: { clusterId, clusterName: 'shop' }, secret: 'abc' }),
    };
    for (const suffix of ['', '?fieldManager=cli']) {
      const { code, body } = await hub.ask(`${root}/registrations${suffix}`, registration);
      t.strictSame([code, JSON.parse(body)], [201, { namespace: 'clusternet-shop', token: 'the-token' }]);
    }
    for (const path of ['/registrations/x', '/x/registrations'])
      t.equal(describeStatus(await hub.ask(root + path, registration)), notFound);

    const stranger = apiSender({
      server: `https://${hub.address}`,
      tls: { ...tls, cert: undefined, key: undefined },
      token: undefined,
    });
    t.teardown(stranger.close);
    await t.rejects(ask(stranger.send, root), { code: /ECONNRESET|EPIPE|CERTIFICATE_REQUIRED/ });
  },
);

t.test('the hub rejects ambiguous socket paths and unsupported proxy modes', async (t) => {
  const hub = await (await startParent(t)).addHub('one');
  const sockets = [
    '/sh%6fp',
    '//shop',
    '/shop/',
    '/shop/proxy',
    '/shop/proxy/direct2',
    '/shop/proxy/direct/..',
    '/shop/proxy/direct/a/%2E./b',
    '/shop/proxy/direct/..?a',
  ];
  const paths = [
    '/healthz',
    '/apis/proxies.clusternet.io/v2alpha1',
    `${root}/registrations`,
    `${root}/x/sockets/shop`,
    ...sockets.map((path) => `${root}/sockets${path}`),
  ];
  for (const path of paths) t.equal(describeStatus(await hub.ask(path)), notFound, path);
  for (const [mode, user] of [
    ['https', 'alice'],
    ['relayed', 'alice'],
    ['http', 'hub'],
  ] as const)
    t.equal(
      describeStatus(await hub.ask(`${root}/sockets/shop/proxy/${mode}/api`, as(user))),
      '400 only proxy/direct is served: an agent dials nothing but its API server',
    );
});

t.test("the hub lets only a child cluster's own agent open that child's tunnel", async (t) => {
  const hub = await (await startParent(t)).addHub('one');
  const open = async (cluster: string, question: Question) =>
    describeStatus(await hub.ask(`${root}/sockets/${cluster}`, question));
  const refusal = (cluster: string) =>
    `403 sockets.proxies.clusternet.io "${cluster}" is forbidden: only a child's own agent may open its tunnel`;
  t.equal(await open('shop', as(`${agentUser}-2`, tunnelUpgrade)), refusal('shop'));
  t.equal(await open('shop', { headers: tunnelUpgrade }), refusal('shop'));
  t.equal(
    await open('other', as('system:serviceaccount:clusternet-children:undefined', tunnelUpgrade)),
    refusal('other'),
  );
  t.equal(await open('shop', as(agentUser)), '400 expected an upgrade to flotilla-tunnel.v1');
  t.equal((await hub.connectAgent(clusterId)).response.headers.upgrade, 'flotilla-tunnel.v1');
});

t.test(
  'the hub forwards a proxied request to the agent with its path, and with the user that the API server authenticated',
  async (t) => {
    const hub = await (await startParent(t)).addHub('one');
    t.equal(describeStatus(await hub.visit()), notConnected);
    t.equal(
      describeStatus(await hub.visit('/', 'other')),
      '404 managedclusters.clusters.clusternet.io "other" not found',
    );
    const agent = await hub.connectAgent();
    const paths = {
      '': '/',
      '?a=1': '/?a=1',
      '/api/v1/pods?a=/../': '/api/v1/pods?a=/../',
      '/a/..b/./c': '/a/..b/./c',
    };
    for (const [sent, path] of Object.entries(paths))
      t.strictSame(JSON.parse((await hub.visit(sent)).body), { path, user: 'alice', groups: ['dev', 'ops'] });
    t.equal((await hub.visit('/', clusterId)).code, 200, "a child's ID names it too");
    const forged = await hub.ask(
      `${root}/sockets/shop/proxy/direct`,
      as('bob', impersonationHeaders({ user: 'admin', groups: ['system:masters'] })),
    );
    t.strictSame(JSON.parse(forged.body), { path: '/', user: 'bob', groups: [] });
    await until(() => agent.openVisits(), { equals: 0 });
  },
);

t.test(
  'the hub closes a tunnel when the agent opens a new one, when the child is removed, or when the hub shuts down',
  async (t) => {
    const { addHub, requests, request } = await startParent(t);
    const [hub, other] = [await addHub('one'), await addHub('two')];
    const old = await hub.connectAgent();
    const [current] = await Promise.all([hub.connectAgent(), closing(old.socket)]);
    t.equal((await hub.visit()).code, 200);
    const idle = dial(other.address).resume();
    await Promise.all([closing((await other.connectAgent()).socket), closing(idle), other.hub.close()]);
    await Promise.all([closing(current.socket), requests.delete(request.metadata)]);
    t.equal((await hub.visit()).code, 404);
  },
);

t.test(
  'the hub returns 404 for requests to a child cluster whose registration is denied or being deleted',
  async (t) => {
    const { addHub, requests, request } = await startParent(t);
    const hub = await addHub('one');
    const denied = await requests.updateStatus({ ...request, status: { ...request.status, result: 'Denied' } });
    t.equal((await hub.visit()).code, 404);
    const approved = await requests.updateStatus({ ...denied, status: { ...request.status } });
    await requests.update({ ...approved, metadata: { ...approved.metadata, finalizers: ['example.com/hold'] } });
    t.equal((await hub.visit()).code, 503);
    await requests.delete(request.metadata);
    t.equal((await hub.visit()).code, 404);
  },
);

t.test(
  "the hub's Lease lists the child clusters that answer heartbeats, and a heartbeat carries the addresses of all the parent's API servers",
  async (t) => {
    const { addHub, clock } = await startParent(t);
    const [hub, other] = [await addHub('one'), await addHub('two')];
    const agent = await hub.connectAgent();
    await clock.advance(500);
    t.strictSame([await hub.listedChildren(), await other.listedChildren()], ['clusternet-shop', '']);
    agent.isAnswering = false;
    await clock.advance(4000);
    t.equal(await until(() => agent.heartbeats[0]), [hub.apiServer, other.apiServer].sort().join());
    t.equal(await hub.listedChildren(), 'clusternet-shop');
    await clock.advance(4000);
    t.equal(await hub.listedChildren(), '');
    await Promise.all([closing(agent.socket), clock.advance(8000)]);
    t.equal(describeStatus(await hub.visit()), notConnected);
  },
);

t.test(
  'a hub relays a proxied request at most once, to the hub that has a responsive tunnel to the child',
  async (t) => {
    const { addHub, clock } = await startParent(t);
    const [near, far] = [await addHub('one'), await addHub('two')];
    const stale = await near.connectAgent();
    stale.isAnswering = false;
    await clock.advance(8100);
    await far.connectAgent();
    await clock.advance(500);
    t.strictSame(JSON.parse((await near.visit('/api?a=1')).body), {
      path: '/api?a=1',
      user: 'alice',
      groups: ['dev', 'ops'],
    });
    t.strictSame(far.relayedTokens, ['Bearer hub-token']);
    stale.socket.destroy();
    await until(async () => (await near.ask(`${root}/sockets/shop/proxy/relayed/api`, as('hub'))).code, {
      equals: 503,
    });
    await near.connectAgent();
    t.equal((await near.visit()).code, 200);
    t.equal(far.relayedTokens.length, 1, 'a hub prefers its own tunnel');
  },
);

t.test(
  "followHubs treats a hub as alive for 12 s after its Lease last changed, and remembers the address of that hub's API server for a day",
  async (t) => {
    const { clock, client } = await startParent(t);
    const group = createTaskGroup();
    t.teardown(() => group.close());
    const publish = async (identity: string, ...children: string[]): Promise<void> => {
      await publishPresence(
        client,
        { server: `${identity}:6443`, children: new Set(children) },
        { identity, clock, signal: group.signal },
      );
      await clock.advance(1);
    };
    await publish('b');
    await publish('a');
    await client.resource(leases).create({
      apiVersion: leases.apiVersion,
      kind: 'Lease',
      metadata: { namespace: 'clusternet-system', name: 'other' },
      spec: { holderIdentity: 'no hub', renewTime: '2026-01-01T00:00:00.000000Z' },
    });
    const hubs = followHubs(client, { group, clock, logger });
    const alive = () => hubs.alive().map(({ server, children }) => `${server} ${[...children].join('+')}`);
    await clock.advance(1);
    t.strictSame([alive(), hubs.servers()], [[], ['a:6443', 'b:6443']]);
    await publish('a', 'x');
    await publish('b', 'y', 'z');
    await clock.advance(11_997);
    t.strictSame(alive(), ['b:6443 y+z', 'a:6443 x']);
    await clock.advance(1);
    t.strictSame(alive(), ['b:6443 y+z']);
    const lease = { namespace: 'clusternet-system', name: 'hub-b' };
    t.equal((await client.resource(leases).get(lease)).spec?.leaseDurationSeconds, 12);
    await client.resource(leases).delete(lease);
    await clock.advance(0);
    t.strictSame(alive(), []);
    await clock.advance(86_400_000 - 12_001);
    t.strictSame(hubs.servers(), ['a:6443']);
    await clock.advance(1);
    t.strictSame(hubs.servers(), []);
  },
);
