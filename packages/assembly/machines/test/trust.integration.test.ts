/**
 * Tests how machines join a cluster created by `flotilla init`, and that its control plane withstands an attacker who
 * has a join token or a node's private key.
 */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { createServer, get } from 'node:https';
import { type AddressInfo, connect, createServer as createRelay } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import {
  type KubeObject,
  type Node,
  type PodMetrics,
  certificateSigningRequests,
  configMaps,
  leases,
  nodeIdentityPlace,
  nodeKeyExtra,
  nodeUidKey,
  nodes,
  podMetrics,
  pods,
  secrets,
  serverTokenHash,
  serverTokens,
  serviceAccounts,
  services,
  subjectAccessReviews,
  tunnelAnnotation,
} from '@flotilla/api';
import { type ApiClient, type ResourceType, unlessNotFound } from '@flotilla/api-client';
import { publicKeyHash } from '@flotilla/base';
import type { KeyPair } from '@flotilla/base/certificate';
import { makeSigningRequest } from '@flotilla/base/certificate-signing-request';
import { until } from '@flotilla/base/test/support/until';
import { type StateDirectory, clusterKeyFiles } from '@flotilla/cluster';
import { revokeNode } from '@flotilla/cluster/node-lifecycle';
import { clientCertificate, requestCertificate, servingCertificate } from '@flotilla/kubelet';
import { keyFor } from '@flotilla/network/test/support/nodes';
import t from 'tap';
import { clusterInfoKubeconfig } from '../dist/trust/cluster-info.js';
import { fetchClusterKeys } from '../dist/trust/cluster-keys.js';
import { discoverCluster } from '../dist/trust/discovery.js';
import { enrollNode, revokeOwnNode } from '../dist/trust/enrollment.js';
import { httpsCall } from '../dist/trust/https-call.js';
import { type JoinString, type MachineRole, formatJoinString, parseJoinString } from '../dist/trust/join-string.js';
import { createJoinString, listTokens, revokeToken } from '../dist/trust/tokens.js';
import { startLoneServer } from './support/lone-server.ts';

const cluster = await startLoneServer();
t.teardown(() => cluster.close());
const { server, authority } = cluster;
const { api, etcd, access } = cluster.admin;
const { signal } = new AbortController();
const [unauthorized, forbidden] = [{ code: 401 }, { code: 403 }];

const newToken = async (role: MachineRole): Promise<JoinString> =>
  parseJoinString(await createJoinString({ api, role }));
const { token } = await newToken('worker');

function create<T extends KubeObject>(client: ApiClient, type: ResourceType<T>, object: object): Promise<T> {
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
  return client.resource(type).create({ apiVersion, kind: type.kind, ...object } as T);
}

const merge = (client: ApiClient, name: string, body: object, subresource?: string): Promise<Node> =>
  client.resource(nodes).patch({ name }, { type: 'application/merge-patch+json', body }, { subresource });

const pairFile = (state: StateDirectory, name: string): string =>
  join(state.node(name), 'pki', 'kubelet-client-current.pem');

async function enroll(nodeName: string, state = cluster.newState()): Promise<{ cert: string; key: string }> {
  await enrollNode({ server, authority, credential: { token }, nodeName, state, signal });
  const pair = readFileSync(pairFile(state, nodeName), 'utf8');
  return { cert: pair, key: pair };
}

function newMachine(): { readonly state: StateDirectory; readonly claimFile: string } {
  const state = cluster.newState();
  return { state, claimFile: join(state.root, 'claim') };
}

let addresses = 1;

/** Joins a worker to the cluster and registers its Node. By default, each worker gets a different loopback address. */
async function joinWorker(name: string, address = `127.0.9.${addresses++}`) {
  const state = cluster.newState();
  const credential = await enroll(name, state);
  const client = cluster.client(credential);
  await create(client, nodes, { metadata: { name }, status: { addresses: [{ type: 'InternalIP', address }] } });
  await until(async () => (await api.resource(configMaps).get(nodeIdentityPlace(name))).data?.[nodeUidKey]);
  return { name, address, state, credential, client };
}

const askForClient = (client: ApiClient, nodeName: string): Promise<KeyPair> =>
  requestCertificate(client, clientCertificate({ nodeName, directory: '' }), signal);
const askForServing = (client: ApiClient, nodeName: string, hosts: readonly string[]): Promise<KeyPair> =>
  requestCertificate(client, servingCertificate({ nodeName, directory: '' }, hosts), signal);

async function expire(name: string): Promise<void> {
  const body = { stringData: { expiration: '2020-01-01T00:00:00Z' } };
  await api.resource(secrets).patch({ namespace: 'kube-system', name }, { type: 'application/merge-patch+json', body });
}

t.test(
  'a join string needs no shell quoting, and parseJoinString rejects a damaged one without putting the token in the error',
  async (t) => {
    const text = await createJoinString({ api, role: 'worker' });
    t.match(text, /^[\w.:@,/-]+$/);
    t.equal(formatJoinString(parseJoinString(`${text}\n`)), text);
    t.same(parseJoinString(text).servers, [new URL(server).host]);
    for (const damaged of ['', text.slice(0, -1), text.replace('worker', 'admin'), text.replace(/:\d+\//, '/')]) {
      t.throws(() => parseJoinString(damaged), { code: 'INVALID_JOIN_STRING', message: /^[^@]*$/ });
    }
  },
);

t.test('discoverCluster skips an unreachable server, and rejects a wrong CA hash and a wrong token', async (t) => {
  const good = await newToken('worker');
  t.same(await discoverCluster({ ...good, servers: ['127.0.0.1:1', ...good.servers] }, { signal }), {
    server,
    authority,
  });
  const caHash = `sha256:${'0'.repeat(64)}`;
  await t.rejects(discoverCluster({ ...good, caHash }, { signal }), {
    code: 'DISCOVERY_FAILED',
    message: /another cluster/,
  });
  await t.rejects(discoverCluster({ ...good, token: `${good.token.slice(0, 7)}${'a'.repeat(16)}` }, { signal }), {
    code: 'TOKEN_REJECTED',
  });
});

t.test("discoverCluster does not trust a server that only replays the cluster's cluster-info ConfigMap", async (t) => {
  const { client, name, address } = await joinWorker('impostor', '127.0.0.1');
  const { certificate: cert, key } = await askForServing(client, name, [address]);
  const info = await api.resource(configMaps).get({ namespace: 'kube-public', name: 'cluster-info' });
  const impostor = createServer({ cert, key }, (_, response) => {
    response.setHeader('content-type', 'application/json').end(JSON.stringify(info));
  });
  await once(impostor.listen(0, address), 'listening');
  t.teardown(() => void impostor.close());
  const servers = [`${address}:${(impostor.address() as AddressInfo).port}`];
  await t.rejects(discoverCluster({ ...(await newToken('server')), servers }, { signal }), {
    code: 'DISCOVERY_FAILED',
    message: /verify/,
  });
  await revokeNode(api, name);
});

t.test(
  'discoverCluster returns the real CA certificate even if an attacker answers the first, unverified request with an altered copy',
  async (t) => {
    // Forge the CA certificate by flipping a bit of its signature. TLS does not check the signature of a trust anchor, so
    // an attacker could also change the certificate's validity period.
    const der = Buffer.from(new X509Certificate(authority).raw);
    der.writeUInt8(der.readUInt8(der.length - 1) ^ 1, der.length - 1);
    const kubeconfig = clusterInfoKubeconfig({ server, authority: new X509Certificate(der).toString() });
    const [cert, key] = [String(access.tls?.cert), String(access.tls?.key)];
    const forger = createServer({ cert, key }, (_, response) => {
      response.setHeader('content-type', 'application/json').end(JSON.stringify({ data: { kubeconfig } }));
    });
    let connections = 0;
    const relay = createRelay((socket) => {
      if (connections++ === 0) return void forger.emit('connection', socket);
      const onward = connect(Number(new URL(server).port), '127.0.0.1');
      pipeline(socket, onward, socket, () => undefined);
    });
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => void relay.close());
    const servers = [`127.0.0.1:${(relay.address() as AddressInfo).port}`];
    t.equal((await discoverCluster({ ...(await newToken('server')), servers }, { signal })).authority, authority);
  },
);

t.test('join tokens can be listed and revoked, and a revoked or expired token is rejected', async (t) => {
  const [worker, revoked, expiring] = [await newToken('worker'), await newToken('server'), await newToken('server')];
  const idOf = (one: JoinString): string => one.token.slice(0, 6);
  const listed = async (one: JoinString) => (await listTokens(api)).find(({ id }) => id === idOf(one));
  t.match(await listed(worker), { role: 'worker' });
  t.ok(((await listed(revoked))?.endMs ?? Infinity) <= Date.now() + 15 * 60_000);
  await t.rejects(createJoinString({ api, role: 'worker', ttlMs: 0 }), { code: 'INVALID_OPTIONS' });
  await t.rejects(createJoinString({ api, role: 'server', ttlMs: 86_400_000 }), { code: 'INVALID_OPTIONS' });

  await revokeToken(api, formatJoinString(worker));
  await revokeToken(api, idOf(revoked));
  await expire(`server-token-${idOf(expiring)}`);
  await t.rejects(revokeToken(api, idOf(revoked)), { code: 'TOKEN_NOT_FOUND' });
  const machine = { server, authority, nodeName: 'late', ...newMachine(), signal };
  for (const one of [revoked, expiring])
    await t.rejects(fetchClusterKeys({ ...machine, join: one }), { code: 'TOKEN_REJECTED' });
  await t.rejects(enrollNode({ ...machine, credential: { token: worker.token } }), { code: 'TOKEN_REJECTED' });
  for (const one of [worker, revoked, expiring]) t.equal(await listed(one), undefined);
  await until(async () =>
    (await api.resource(secrets).list()).items.every(({ metadata }) => !metadata.name.endsWith(idOf(expiring))),
  );
});

t.test(
  "only the first machine that uses a server token gets the cluster's keys, and that machine may fetch them again",
  async (t) => {
    const request = { server, authority, join: await newToken('server'), signal };
    await joinWorker('taken');
    await t.rejects(fetchClusterKeys({ ...request, nodeName: 'taken', ...newMachine() }), {
      code: 'NODE_NAME_TAKEN',
    });
    const machines = ['b', 'c', 'd'].map((nodeName) => ({ ...request, nodeName, ...newMachine() }));
    const outcomes = await Promise.allSettled(machines.map(fetchClusterKeys));
    const winners = machines.filter((_, i) => outcomes[i]?.status === 'fulfilled');
    t.equal(winners.length, 1);
    for (const winner of winners) {
      const file = (name: string): string => join(winner.state.pki, name);
      renameSync(file('ca.key'), file('lost'));
      await fetchClusterKeys(winner);
      for (const name of clusterKeyFiles.filter((one) => existsSync(join(cluster.state.pki, one)))) {
        t.equal(readFileSync(file(name), 'utf8'), readFileSync(join(cluster.state.pki, name), 'utf8'), name);
        t.equal(statSync(file(name)).mode & 0o077, 0);
      }
      await t.rejects(fetchClusterKeys({ ...winner, ...newMachine() }), { message: /already used by node/ });
    }
    const secret = request.join.token.slice(7);
    const stored = (await api.resource(secrets).list()).items.flatMap(({ data }) => Object.values(data ?? {}));
    t.notOk(
      stored.some((value) => Buffer.from(value, 'base64').includes(secret)),
      'only its hash is stored',
    );
  },
);

t.test(
  "a worker's join token cannot fetch the cluster's keys, read Secrets, or get any certificate but a node's client certificate",
  async (t) => {
    const post = { token, body: { node: 'thief', claim: 'x'.repeat(64) } };
    t.match(await httpsCall({ url: server + serverTokens.path, authority, post, signal }), { status: 403 });
    const client = cluster.client({ token });
    await t.rejects(client.resource(secrets).list(), forbidden);
    await t.rejects(client.resource(configMaps).get(nodeIdentityPlace('taken')), forbidden);
    await t.rejects(askForServing(client, 'taken', ['taken']), { message: /NotTheNode/ });

    const ask = async (name: string, signerName: string, organization: string): Promise<void> => {
      const request = Buffer.from(
        (await makeSigningRequest({ commonName: `system:node:${name}`, organization }, [])).request,
      ).toString('base64');
      await create(client, certificateSigningRequests, {
        metadata: { name },
        spec: { request, signerName, usages: ['digital signature', 'client auth'] },
      });
    };
    await ask('master', 'kubernetes.io/kube-apiserver-client-kubelet', 'system:masters');
    await ask('other-signer', 'kubernetes.io/kube-apiserver-client', 'system:nodes');
    // CertificateSigningRequests are processed in order, so once this later one is approved, the two above have been
    // processed.
    await enroll('afterwards');
    for (const name of ['master', 'other-signer'])
      t.notOk((await api.resource(certificateSigningRequests).get({ name })).status?.conditions);
  },
);

t.test(
  "a worker's certificate cannot connect to the store, and a server token forged outside kube-system cannot fetch the cluster's keys",
  async (t) => {
    const { credential, client } = await joinWorker('ambitious');
    const body = { node: 'thief', claim: 'x'.repeat(64) };
    const askForKeys = async (bearer: string) =>
      (await httpsCall({ url: server + serverTokens.path, authority, post: { token: bearer, body }, signal })).status;
    const forged = `forged.${'a'.repeat(32)}`;
    const secretIn = (namespace: string) => ({
      metadata: { namespace, name: 'server-token-forged' },
      type: serverTokens.secretType,
      stringData: { 'token-hash': serverTokenHash(forged), expiration: '2099-01-01T00:00:00Z' },
    });
    await t.rejects(create(client, secrets, secretIn('kube-system')), forbidden);
    await create(api, secrets, secretIn('default'));
    t.equal(await askForKeys(forged), 401, "a token's Secret counts only in kube-system");
    await create(api, secrets, secretIn('kube-system'));
    t.equal(await askForKeys(forged), 200);
    await t.rejects(
      cluster.client({ token: forged }).resource(secrets).list(),
      forbidden,
      'a server token reads nothing',
    );
    await expire('server-token-forged');
    t.equal(await askForKeys(forged), 401, 'an expired token yields nothing to its first user either');

    const [member] = await etcd.cluster.memberList();
    const urls = [...(member?.clientUrls ?? []), ...(member?.peerUrls ?? [])];
    t.equal(urls.length, 2);
    for (const url of urls) {
      const call = get(`${url}/version`, { ...credential, rejectUnauthorized: false, agent: false });
      await t.rejects(once(call, 'response'), { code: /^(ECONNRESET|EPIPE|ERR_SSL_)/ }, url);
    }
  },
);

t.test(
  'enrollNode gets no certificate for a node name that is taken, even when several machines race for the name',
  async (t) => {
    await t.rejects(enroll('taken'), { code: 'NODE_NAME_TAKEN' });
    await create(api, nodes, { metadata: { name: 'without-identity' } });
    await t.rejects(enroll('without-identity'), { code: 'NODE_NAME_TAKEN' });
    const outcomes = await Promise.allSettled(Array.from({ length: 5 }, () => enroll('contested')));
    const codes = outcomes.map((one) => (one.status === 'fulfilled' ? 'won' : (one.reason as { code: string }).code));
    t.same(codes.sort(), [...Array.from({ length: 4 }, () => 'NODE_NAME_TAKEN'), 'won']);
  },
);

t.test('enrollNode resumes an interrupted enrollment with the private key that it had already generated', async (t) => {
  const state = cluster.newState();
  const first = await enroll('resumed', state);
  t.same(await enroll('resumed', state), first, 'a good certificate is kept');
  const keyFile = join(state.node('resumed'), 'pki', 'kubelet-client.key.tmp');
  renameSync(pairFile(state, 'resumed'), keyFile);
  writeFileSync(keyFile, createPrivateKey(first.key).export({ type: 'sec1', format: 'pem' }));
  t.ok(new X509Certificate((await enroll('resumed', state)).cert).checkPrivateKey(createPrivateKey(first.key)));
  t.notOk(existsSync(keyFile));
});

t.test(
  "an attacker with a worker's credential cannot read another node's Secrets, impersonate that node or modify it",
  async (t) => {
    const [victim, { client, name }] = [await joinWorker('victim'), await joinWorker('stolen')];
    await until(() => unlessNotFound(api.resource(serviceAccounts).get({ namespace: 'default', name: 'default' })));
    const place = { namespace: 'default', name: 'private' };
    const volumes = [{ name: 'v', secret: { secretName: place.name } }];
    const spec = { containers: [{ name: 'c', image: 'i' }], volumes };
    await create(api, secrets, { metadata: place, stringData: { password: 'correct horse' } });
    await create(api, pods, { metadata: place, spec: { ...spec, nodeName: victim.name } });
    await t.resolves(victim.client.resource(secrets).get(place));
    await t.rejects(client.resource(secrets).get(place), forbidden);
    await t.rejects(client.resource(secrets).list(), forbidden);

    await merge(api, victim.name, { spec: { podCIDR: '10.250.0.0/24' } });
    const { uid } = (await client.resource(nodes).get({ name })).metadata;
    const mirror = { namespace: 'default', name: 'mirror', annotations: { 'kubernetes.io/config.mirror': 'x' } };
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name, uid, controller: true }];
    const report = (address: string) =>
      merge(client, name, { status: { addresses: [{ type: 'InternalIP', address }] } }, 'status');
    const offerTunnel = (node: { client: ApiClient; name: string }, publicKey: string, address?: string) => {
      const annotations = { [tunnelAnnotation]: JSON.stringify({ stage: 'sending', publicKey, address }) };
      return merge(node.client, node.name, { metadata: { annotations } });
    };
    await t.resolves(offerTunnel(victim, keyFor('victim')));
    await t.resolves(offerTunnel({ client, name }, keyFor('own'), '127.0.0.1'), 'its requests come from there');
    const attacks: Record<string, () => Promise<unknown>> = {
      'mount its Secret in a mirror pod': () =>
        create(client, pods, { metadata: { ...mirror, ownerReferences }, spec: { ...spec, nodeName: name } }),
      'ask for its certificate': () => askForClient(client, victim.name),
      'report its address': () => report(victim.address),
      'report an address of its pods': () => report('10.250.0.7'),
      'report the address of a Service': () => report('10.96.0.1'),
      'report its name as an address': () => report('VICTIM'),
      'use its WireGuard key': () => offerTunnel({ client, name }, keyFor('victim')),
      'offer a tunnel at its address': () => offerTunnel({ client, name }, keyFor('own'), victim.address),
      "offer a tunnel at another host's address": () => offerTunnel({ client, name }, keyFor('own'), '192.0.2.53'),
      'take its hostname label': () =>
        merge(client, name, { metadata: { labels: { 'kubernetes.io/hostname': victim.name } } }),
      'choose a pod CIDR': () => merge(client, name, { spec: { podCIDR: '10.244.0.0/16' } }),
      'write its Node': () => merge(client, victim.name, { spec: { unschedulable: true } }),
      'delete its Node': () => client.resource(nodes).delete({ name: victim.name }),
      'hold its Lease': () => create(client, leases, { metadata: { namespace: 'kube-node-lease', name: victim.name } }),
      'delete its identity': () => client.resource(configMaps).delete(nodeIdentityPlace(victim.name)),
      'create an identity': () => create(client, configMaps, { metadata: nodeIdentityPlace('another') }),
    };
    for (const [what, attack] of Object.entries(attacks)) await t.rejects(attack(), forbidden, what);
    await t.rejects(askForClient(cluster.client({ token }), victim.address), { message: /NodeNameTaken/ });
  },
);

t.test("a node cannot claim a pod's or a Service's IP address by using that address as its node name", async (t) => {
  for (const address of ['10.250.0.7', '10.96.0.1']) await t.rejects(joinWorker(address, address), forbidden, address);
  await t.resolves(joinWorker('127.0.8.1', '127.0.8.1'), 'its own address may be its name');
});

t.test("a malicious kubelet cannot forge or break the metrics of another node's pods", async (t) => {
  const namespace = 'kube-public';
  await until(() => unlessNotFound(api.resource(serviceAccounts).get({ namespace, name: 'default' })));
  const statsOf = (uid: string | undefined, usageNanoCores: number) => {
    const usage = { cpu: { time: '2026-01-01T00:00:00Z', usageNanoCores }, memory: { workingSetBytes: 1024 } };
    return { podRef: { uid }, ...usage, containers: [{ name: 'c', ...usage }] };
  };
  /**
   * Starts a node with one pod and a fake kubelet, whose stats summary is `summaryOf(podUid)`. Returns the pod's UID.
   */
  const startNode = async (name: string, summaryOf: (uid: string | undefined) => object) => {
    const { client, address } = await joinWorker(name);
    const spec = { nodeName: name, containers: [{ name: 'c', image: 'i' }] };
    const pod = await create(api, pods, { metadata: { namespace, name }, spec });
    await api.resource(pods).updateStatus({ ...pod, status: { phase: 'Running' } });
    const { certificate: cert, key } = await askForServing(client, name, [address]);
    const body = JSON.stringify({ node: statsOf('', 1), ...summaryOf(pod.metadata.uid) });
    const kubelet = createServer({ cert, key }, (_, response) => response.setHeader('connection', 'close').end(body));
    await once(kubelet.listen(0, address), 'listening');
    t.teardown(() => void kubelet.close());
    const { port: Port } = kubelet.address() as AddressInfo;
    await merge(api, name, { status: { daemonEndpoints: { kubeletEndpoint: { Port } } } }, 'status');
    return pod.metadata.uid;
  };
  const honest = await startNode('honest', (uid) => ({ pods: [statsOf(uid, 7)] }));
  await startNode('lying', () => ({ pods: [statsOf(honest, 1)] }));
  await startNode('malformed', () => ({ pods: [{}] }));
  await startNode('oversized', (uid) => ({ pods: [statsOf(uid, 1)], padding: 'x'.repeat(16 * 1024 ** 2) }));
  const metrics = cluster.client({ cert: String(access.tls?.cert), key: String(access.tls?.key) }).resource(podMetrics);
  let items: readonly PodMetrics[] = [];
  // Poll until there are metrics, because a scrape of the kubelets may time out on a busy machine.
  await until(async () => ({ items } = await metrics.list({ namespace })).items.length > 0);
  t.same(
    items.map(({ metadata, containers }) => [metadata.name, containers[0]?.usage['cpu']]),
    [['honest', '7n']],
  );
});

t.test(
  "a kubelet's serving certificate is signed by a separate kubelet CA, and is issued only for the node's own name and address",
  async (t) => {
    const [other, { client, name, address }] = [await joinWorker('neighbour'), await joinWorker('serving')];
    const certificate = new X509Certificate((await askForServing(client, name, [name, address])).certificate);
    t.ok(certificate.verify(new X509Certificate(readFileSync(join(cluster.state.pki, 'kubelet-ca.crt'))).publicKey));
    t.notOk(certificate.verify(new X509Certificate(authority).publicKey));
    for (const host of [other.name, other.address, 'kubernetes.default.svc', '*']) {
      await t.rejects(askForServing(client, name, [address, host]), { message: /ForeignAddress/ }, host);
    }
  },
);

t.test(
  'after a node rotates its client certificate, the API server accepts the new key and, for a transition period, the old key',
  async (t) => {
    const { client, name } = await joinWorker('rotating');
    const { certificate: cert, key } = await askForClient(client, name);
    for (const one of [client, cluster.client({ cert, key }, 'grpc')])
      await t.resolves(one.resource(nodes).get({ name }));
  },
);

t.test(
  "revokeNode ends the node's open watches, and its old key stays rejected even after a new node takes the same name",
  async (t) => {
    const { name, credential, state } = await joinWorker('removed');
    const clients = [cluster.client(credential, 'rest'), cluster.client(credential, 'grpc')];
    const watches = clients.map((client) => client.resource(services).watch()[Symbol.asyncIterator]());
    for (const watch of watches) await watch.next();
    const ends = watches.map((watch) =>
      watch.next().then(
        ({ done }) => done === true,
        () => true,
      ),
    );
    await revokeNode(api, name);
    t.same(await Promise.all(ends), [true, true]);

    const again = await enroll(name, state);
    t.notOk(
      new X509Certificate(again.cert).checkPrivateKey(createPrivateKey(credential.key)),
      'it joins again with a new key',
    );
    await create(cluster.client(again), nodes, { metadata: { name } });
    for (const transport of ['rest', 'grpc'] as const) {
      await t.rejects(cluster.client(credential, transport).resource(nodes).get({ name }), unauthorized, transport);
    }
    const review = async ({ cert }: typeof again): Promise<boolean | undefined> => {
      const extra = { [nodeKeyExtra]: [publicKeyHash(new X509Certificate(cert).publicKey)] };
      const resourceAttributes = { verb: 'get', resource: 'nodes', name };
      const spec = { user: `system:node:${name}`, groups: ['system:nodes'], extra, resourceAttributes };
      return (await create(api, subjectAccessReviews, { metadata: {}, spec })).status?.allowed;
    };
    t.same([await review(credential), await review(again)], [false, true], 'a kubelet that asks is told so too');
  },
);

t.test("deleting a Node revokes the node's key, and a node can revoke its own key with revokeOwnNode", async (t) => {
  const [deleted, leaving] = [await joinWorker('deleted'), await joinWorker('leaving')];
  await api.resource(nodes).delete({ name: deleted.name });
  await revokeOwnNode(leaving.client, leaving.name);
  const unregistered = await enroll('unregistered');
  await revokeOwnNode(cluster.client(unregistered), 'unregistered');
  for (const { name, credential } of [deleted, leaving, { name: 'unregistered', credential: unregistered }]) {
    await t.rejects(create(cluster.client(credential), nodes, { metadata: { name } }), unauthorized, name);
    await t.resolves(enroll(name), 'its name is free');
  }
});

t.test("a finalizer on a deleted Node does not keep the node's key valid", async (t) => {
  const finalizers = ['example.com/for-ever'];
  const thief = cluster.client(await enroll('lasting'));
  await t.rejects(create(thief, nodes, { metadata: { name: 'lasting', finalizers } }), forbidden);

  const { name, credential } = await joinWorker('terminating');
  await merge(api, name, { metadata: { finalizers } });
  await api.resource(nodes).delete({ name });
  // This list is a consistent read, which ensures that the API server's cache has seen the deletion of the Node.
  await api.resource(nodes).list();
  await t.rejects(cluster.client(credential).resource(nodes).get({ name }), unauthorized);
});

t.test(
  "the API server rejects a removed kubelet's serving certificate even after a new node takes the same name and address",
  async (t) => {
    const [name, address] = ['kubelet', '127.0.0.1'];
    const place = { namespace: 'default', name: 'logging' };
    await create(api, pods, { metadata: place, spec: { nodeName: name, containers: [{ name: 'c', image: 'i' }] } });
    const logsFrom = async ({ certificate: cert, key }: KeyPair): Promise<number | undefined> => {
      const kubelet = createServer({ cert, key }, (_, response) =>
        response.setHeader('connection', 'close').end('log'),
      );
      await once(kubelet.listen(0, address), 'listening');
      const { port: Port } = kubelet.address() as AddressInfo;
      await merge(api, name, { status: { daemonEndpoints: { kubeletEndpoint: { Port } } } }, 'status');
      // This list is a consistent read, which ensures that the API server's cache has seen the kubelet's new port.
      await api.resource(nodes).list();
      const tls = { ca: authority, cert: String(access.tls?.cert), key: String(access.tls?.key), agent: false };
      const [response] = (await once(get(`${server}/api/v1/namespaces/default/pods/logging/log`, tls), 'response')) as [
        IncomingMessage,
      ];
      await once(response.resume(), 'end');
      kubelet.close();
      return response.statusCode;
    };
    const old = await askForServing((await joinWorker(name, address)).client, name, [address]);
    t.equal(await logsFrom(old), 200);
    await revokeNode(api, name);
    const fresh = await askForServing((await joinWorker(name, address)).client, name, [address]);
    t.equal(await logsFrom(old), 503);
    t.equal(await logsFrom(fresh), 200);
  },
);

t.test('Secrets are encrypted in the store', async (t) => {
  const { kvs } = await etcd.kv.range({ key: '/registry/secrets/default/private' });
  t.match(Buffer.from(kvs[0]?.value ?? []).toString('latin1'), /^k8s:enc:aesgcm:v1:/);
});
