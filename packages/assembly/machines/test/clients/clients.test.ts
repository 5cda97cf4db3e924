/** Tests the requests and connections with which a machine probes its servers, and the clients that its commands get. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createSecureServer } from 'node:http2';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { nodeCertificateFile, rememberApiServers } from '@flotilla/cluster';
import { createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { openApiProbe } from '../../dist/clients/api-probe.js';
import { openStore, withClients } from '../../dist/clients/clients.js';
import { refuseOldServers } from '../../dist/version-check.js';
import { saveDatastore } from '../../dist/datastore.js';
import { askMembers } from '../../dist/status/cluster-checks.js';
import { awaitNode } from '../../dist/supervisor/readiness.js';
import { createContext, createPki, nodeWith, serverRecord, startKind, workerRecord } from '../support/bench.ts';
import { serveScriptedApi } from '../support/scripted-api.ts';
import { scriptInterface } from '../support/scripted-programs.ts';

const { context, answers, server: url } = await serveScriptedApi(t);
const { state } = context;
await createPki(state.pki, { api: [], admin: [] });
const read = (name: string): string => readFileSync(`${state.pki}/${name}`, 'utf8');
const [ca, cert, key] = [read('ca.crt'), read('admin.crt'), read('admin.key')];
const storeFiles = { 'pki/store/ca.crt': ca, 'pki/store/admin.crt': cert, 'pki/store/admin.key': key };
createFiles(state.root, storeFiles);

/** Starts a server that is ready or never responds. It records its requests, and counts its connections. */
async function serve(t: Test, behavior: 'is ready' | 'hangs') {
  const seen = { requests: [] as string[], opened: 0, closed: 0 };
  const server = createServer({ cert, key, keepAliveTimeout: 0 }, ({ headers, url: path }, response) => {
    seen.requests.push(`${headers.host}${path}`);
    if (behavior === 'is ready') response.end();
  }).on('secureConnection', (socket) => {
    seen.opened++;
    socket.on('close', () => seen.closed++);
  });
  t.teardown(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, seen };
}

t.test("the API probe asks for /readyz under the Service's name, and sends nothing once it is closed", async (t) => {
  const [{ address, seen }, probe] = [await serve(t, 'is ready'), openApiProbe(state, { answerMs: 3_600_000 })];
  t.equal(await probe.isReady(address), true);
  await new Promise(setImmediate);
  t.equal(await probe.firstReady(['127.0.0.1:1', address]), address);
  probe.close();
  t.equal(await probe.isReady(address), false);
  await until(() => seen.closed > 0);
  t.strictSame(seen, { requests: Array(2).fill('kubernetes.default.svc/readyz'), opened: 1, closed: 1 });
});

t.test('the API probe gives up on a server that accepts connections but does not respond in time', async (t) => {
  const [{ address }, probe] = [await serve(t, 'hangs'), openApiProbe(state, { answerMs: 1 })];
  t.teardown(() => probe.close());
  t.strictSame([await probe.isReady(address), await probe.firstReady([address])], [false, undefined]);
});

t.test('the virtual-address component stops at once even if its probe of the agent hangs', async (t) => {
  const { address, seen } = await serve(t, 'hangs');
  scriptInterface(t, () => []);
  const place = { address: '192.0.2.100', nodeName: 'one', preferredLink: 'eth0', kubeconfig: state.kubeconfig };
  const options = { ...place, server: url, agentReadiness: `https://${address}/readyz` };
  const { close } = await startKind(t, 'virtual-address', options, { clock: createManualClock() });
  await until(() => seen.requests.length > 0);
  await close();
  await until(() => seen.closed, { equals: 1 });
});

t.test("withClients uses the node's credentials on a worker, and the administrator's on a server", async (t) => {
  const pair = readFileSync(nodeCertificateFile(state, 'one'), 'utf8');
  const cases = [
    [workerRecord, { cert: pair, key: pair }, undefined],
    [serverRecord, { cert, key }, ['https://127.0.0.1:2379']],
  ] as const;
  for (const [record, credential, endpoints] of cases) {
    const tls = { ca: Buffer.from(ca), ...credential, serverName: 'kubernetes.default.svc' };
    const given = await withClients(context, record, async ({ store }, access) => [access, store?.etcd.endpoints]);
    t.strictSame(given, [{ server: url, tls }, endpoints], record.role);
  }
});

t.test(
  "openStore lists each server's member once, and opens nothing on a worker or with an external etcd",
  async (t) => {
    const own = createContext(t, storeFiles);
    rememberApiServers(own.state.apiServers, ['192.0.2.3:6443', '192.0.2.2:6443']);
    const store = openStore(own, { record: serverRecord, first: '192.0.2.2' });
    t.teardown(() => store?.etcd.close());
    t.strictSame(store?.etcd.endpoints, ['https://192.0.2.2:2379', 'https://192.0.2.3:2379']);
    t.strictSame(await askMembers(workerRecord, own), []);
    saveDatastore(own.state, { type: 'external', endpoints: ['http://etcd:2379'], tls: undefined });
    t.strictSame(await askMembers(serverRecord, own), []);
  },
);

t.test('awaitNode reports a Ready node, and otherwise fails with the reason why the node is not Ready', async (t) => {
  answers.set('/api/v1/nodes/one', nodeWith('one', { ready: 'False' }));
  t.match(
    await describeFailure(awaitNode(workerRecord, context)),
    /^NOT_READY: .*: the node is not Ready: the runtime is down$/,
  );
  answers.set('/api/v1/nodes/one', nodeWith('one'));
  await awaitNode(workerRecord, context);
  t.strictSame(context.said(), ['node one is Ready']);
});

t.test('refuseOldServers refuses only a server that lacks the gRPC method of 0.2.0', async (t) => {
  const answering = async (status: string): Promise<string> => {
    const server = createSecureServer({ cert, key }).on('stream', (stream) =>
      stream.respond({ ':status': 200, 'grpc-status': status }, { endStream: true }),
    );
    t.teardown(() => server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  const [unauthenticated, unimplemented, stopped] = [await answering('16'), await answering('12'), '127.0.0.1:1'];
  await t.resolves(refuseOldServers([unauthenticated, stopped], ca));
  await t.rejects(refuseOldServers([unauthenticated, unimplemented, stopped], ca), {
    code: 'SERVER_TOO_OLD',
    message: /0\.1\.0 or older runs on 127\.0\.0\.1, and/,
  });
});
