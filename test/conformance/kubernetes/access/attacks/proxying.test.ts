/**
 * Regression tests for past vulnerabilities in which the Kubernetes API server could be made to connect to the wrong
 * target, identified by CVE number.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { type TLSSocket, connect } from 'node:tls';
import { createAuthority } from '@flotilla/apiserver/test/support/certificates';
import { startCluster } from '@flotilla/apiserver/test/support/cluster';
import { configMap, configMaps, pod, pods } from '@flotilla/apiserver/test/support/objects';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';

const kubelets = await createAuthority();
const cluster = await startCluster({
  kubeletTls: { ...(await kubelets.client('kube-apiserver-kubelet-client')), ca: kubelets.ca },
});
t.teardown(() => cluster.stop());
const admin = cluster.client();

interface Machine {
  readonly port: number;
  /** The paths of the requests that the server received, in order. */
  readonly asked: string[];
  /** The client's source port for each request, which identifies its connection. */
  readonly from: (number | undefined)[];
}

/**
 * Starts a server that an attacker controls. It answers every request, including protocol upgrades, with the given
 * status code and Location header.
 */
async function captured(answer: { readonly code: number; readonly location?: string }): Promise<Machine> {
  const asked: string[] = [];
  const from: Machine['from'] = [];
  const identity = await kubelets.server([{ type: 'ip', value: '127.0.0.1' }]);
  const server = createServer(identity, (request, response) => {
    asked.push(request.url ?? '');
    from.push(request.socket.remotePort);
    response.writeHead(answer.code, answer.location === undefined ? {} : { location: answer.location }).end('captured');
  });
  server.on('upgrade', (request: IncomingMessage, socket) => {
    asked.push(request.url ?? '');
    from.push(request.socket.remotePort);
    socket.on('error', () => socket.destroy());
    if (answer.code === 101) return void socket.end(`HTTP/1.1 101 Yes\r\n${upgrade}\r\n\r\n`);
    const place = answer.location === undefined ? '' : `location: ${answer.location}\r\n`;
    // Keep the connection open after refusing the upgrade, and record anything else that arrives on it.
    socket.write(`HTTP/1.1 ${answer.code} No\r\n${place}content-length: 0\r\n\r\n`);
    socket.on('data', (data: Buffer) => asked.push(data.toString()));
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => {
    server.closeAllConnections();
    server.close();
  });
  return { port: (server.address() as AddressInfo).port, asked, from };
}

async function createNode(name: string, { address = '127.0.0.1', port }: { address?: string; port: number }) {
  await admin.create('/api/v1/nodes', { metadata: { name } });
  const addresses = [{ type: 'InternalIP', address }];
  const status = { addresses, daemonEndpoints: { kubeletEndpoint: { Port: port } } };
  t.equal((await admin.patch(`/api/v1/nodes/${name}/status`, { status })).code, 200);
}

/**
 * Sends raw HTTP requests to the API server, one after another on a single connection.
 * @returns the text of the responses
 */
async function onOneConnection(requests: readonly string[]): Promise<string> {
  const [host = '', port] = cluster.server.address.split(':');
  const { cert, key } = await cluster.authority.client('user');
  const socket: TLSSocket = connect({
    host,
    port: Number(port),
    ca: cluster.authority.ca,
    servername: 'localhost',
    cert,
    key,
  });
  let text = '';
  const closed = once(socket, 'close');
  socket.on('error', () => socket.destroy());
  for (const request of requests) {
    socket.write(`${request}\r\nhost: localhost\r\n\r\n`);
    await Promise.race([closed, once(socket, 'data').then(([data]) => (text += String(data)))]);
  }
  socket.end();
  await closed;
  return text;
}

async function letUserConnect(): Promise<void> {
  const apiGroup = 'rbac.authorization.k8s.io';
  const namespace = `/apis/${apiGroup}/v1/namespaces/default`;
  const rules = [{ apiGroups: [''], resources: ['pods/exec'], verbs: ['create', 'get'] }];
  await admin.create(`${namespace}/roles`, { metadata: { name: 'exec' }, rules });
  await admin.create(`${namespace}/rolebindings`, {
    metadata: { name: 'exec' },
    roleRef: { apiGroup, kind: 'Role', name: 'exec' },
    subjects: [{ apiGroup, kind: 'User', name: 'user' }],
  });
}
await letUserConnect();
const upgrade = 'connection: Upgrade\r\nupgrade: SPDY/3.1';

t.test(
  "CVE-2018-1002105: after the kubelet refuses an upgrade, the client cannot use the API server's connection to that kubelet",
  async (t) => {
    const kubelet = await captured({ code: 400 });
    await createNode('n1', kubelet);
    await admin.create(pods, pod('web', { nodeName: 'n1' }));
    const text = await onOneConnection([
      `POST ${pods}/web/exec?command=sh HTTP/1.1\r\n${upgrade}`,
      'GET /runningpods/ HTTP/1.1',
    ]);
    t.match(text, /^HTTP\/1.1 400/);
    t.equal(kubelet.asked.length, 1);
    t.match(kubelet.asked[0], /^\/exec\/default\/web\/main/);
  },
);

t.test(
  'a second exec uses a kubelet connection that the API server opened in advance and that no other client has used',
  async (t) => {
    const kubelet = await captured({ code: 101 });
    await createNode('willing', kubelet);
    await admin.create(pods, pod('twice', { nodeName: 'willing' }));
    const exec = (): Promise<string> => onOneConnection([`POST ${pods}/twice/exec?command=sh HTTP/1.1\r\n${upgrade}`]);
    await exec();
    await until('a connection is prepared', () => kubelet.asked, { includes: '/healthz' });
    t.match(await exec(), /^HTTP\/1.1 101/);
    const [first, prepared, second] = kubelet.from;
    t.not(prepared, first);
    t.equal(second, prepared);
  },
);

t.test(
  "CVE-2018-1002102, CVE-2020-8559: the API server neither follows nor forwards a kubelet's redirect to another host",
  async (t) => {
    const other = await captured({ code: 200 });
    const location = `https://127.0.0.1:${other.port}/exec/default/victim/main?command=sh`;
    const kubelet = await captured({ code: 302, location });
    await createNode('n2', kubelet);
    await admin.create(pods, pod('bait', { nodeName: 'n2' }));
    const text = await onOneConnection([`POST ${pods}/bait/exec?command=sh HTTP/1.1\r\n${upgrade}`]);
    t.match(text, /^HTTP\/1.1 503/);
    t.notMatch(text, /^location/im);
    await admin.get(`${pods}/bait/log`);
    t.equal(kubelet.asked.length, 2);
    t.same(other.asked, []);
  },
);

t.test('CVE-2020-8561: the API server does not follow a redirect from an admission webhook', async (t) => {
  const other = await captured({ code: 200 });
  const webhook = await captured({ code: 302, location: `https://127.0.0.1:${other.port}/secret` });
  const caBundle = Buffer.from(kubelets.ca).toString('base64');
  await admin.create('/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations', {
    metadata: { name: 'redirects' },
    webhooks: [
      {
        name: 'redirects.example.com',
        clientConfig: { url: `https://127.0.0.1:${webhook.port}/`, caBundle },
        rules: [{ operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['configmaps'] }],
        sideEffects: 'None',
        admissionReviewVersions: ['v1'],
      },
    ],
  });
  const { code, text } = await admin.create(configMaps, configMap('x'));
  t.equal(code, 500);
  t.notMatch(text, /captured/);
  t.equal(webhook.asked.length, 1);
  t.same(other.asked, []);
});

t.test(
  "CVE-2020-8562, CVE-2022-3294: the node and pod proxies cannot reach the API server's localhost or link-local addresses",
  async (t) => {
    const secret = await captured({ code: 200 });
    const elsewhere = await cluster.another({ serviceClusterIpRange: '10.96.0.0/16' });
    const client = cluster.client(cluster.admin, elsewhere);
    const hosts = { 'by-address': '127.0.0.1', 'by-name': 'localhost', metadata: '169.254.169.254', any: '0.0.0.0' };
    for (const [name, address] of Object.entries(hosts)) {
      await createNode(name, { address, port: secret.port });
      for (const node of [name, `${name}:${secret.port}`, `https:${name}:1`]) {
        const answer = await client.get(`/api/v1/nodes/${node}/proxy/`);
        t.match(
          { code: answer.code, message: answer.json.message },
          { code: 400, message: 'address not allowed' },
          node,
        );
      }
    }
    await admin.create(pods, pod('near'));
    t.equal((await admin.patch(`${pods}/near/status`, { status: { podIP: '127.0.0.1' } })).code, 200);
    t.equal((await client.get(`${pods}/near:${secret.port}/proxy/`)).code, 400);
    t.same(secret.asked, []);
  },
);
