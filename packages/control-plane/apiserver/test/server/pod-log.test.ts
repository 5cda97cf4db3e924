/** Tests the pod subresources that the API server forwards to a kubelet: log, exec and portforward. */
import { createServer } from 'node:https';
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { spdySession } from '@flotilla/wire/spdy';
import t from 'tap';
import { WebSocket, createWebSocketStream } from 'ws';
import { createAuthority } from '../support/certificates.ts';
import { startCluster } from '../support/cluster.ts';
import { createKubectl, hasKubectl } from '../support/kubectl.ts';
import { pod, pods } from '../support/objects.ts';
import { mebibyte, testBoundaries } from '@flotilla/base/test/support/boundaries';

const kubelets = await createAuthority();
const apiServerIdentity = await kubelets.client('kube-apiserver-kubelet-client');
const cluster = await startCluster({ kubeletTls: { ...apiServerIdentity, ca: kubelets.ca } });
t.teardown(() => cluster.stop());
const client = cluster.client();

/**
 * The requests that the fake kubelet below has received. That kubelet requires the API server's client certificate, and
 * lets the test write to clients that follow a log.
 */
const asked: string[] = [];
const following: ServerResponse[] = [];
const used = new WeakSet<Duplex>();
let hangsUpOn: 'none' | 'reused' | 'all' = 'none';
const identity = await kubelets.server([{ type: 'ip', value: '127.0.0.1' }]);
const kubelet = createServer(
  { ...identity, ca: kubelets.ca, requestCert: true, rejectUnauthorized: true },
  (request, response) => {
    asked.push(`${String((request.socket as TLSSocket).getPeerCertificate().subject.CN)} ${request.url}`);
    if (hangsUpOn === 'all' || (hangsUpOn === 'reused' && used.has(request.socket)))
      return void request.socket.destroy();
    used.add(request.socket);
    const url = new URL(request.url ?? '', 'https://kubelet');
    if (url.pathname.endsWith('/waiting'))
      response.writeHead(400).end('container "waiting" in pod "logged" is waiting to start: ContainerCreating');
    else if (url.searchParams.get('follow') === 'true') {
      response.write('first\n');
      following.push(response);
    } else response.end('one\ntwo\n');
  },
).listen(0, '127.0.0.1');
await once(kubelet, 'listening');
t.teardown(() => kubelet.close());
const { port } = kubelet.address() as AddressInfo;

await client.create('/api/v1/nodes', { metadata: { name: 'n1' } });
await client.patch('/api/v1/nodes/n1/status', {
  status: {
    addresses: [{ type: 'InternalIP', address: '127.0.0.1' }],
    daemonEndpoints: { kubeletEndpoint: { Port: port } },
  },
});
await client.create(pods, pod('logged', { nodeName: 'n1' }));
await client.create(
  pods,
  pod('two', {
    nodeName: 'n1',
    containers: [
      { name: 'a', image: 'x' },
      { name: 'waiting', image: 'x' },
    ],
  }),
);
await client.create(pods, pod('pending'));

t.test("the API server fetches a pod's log from the kubelet using its kubelet client certificate", async (t) => {
  const { code, text, headers } = await client.get(`${pods}/logged/log?tailLines=5&timestamps=true&unknown=1`);
  t.equal(code, 200);
  t.equal(text, 'one\ntwo\n');
  t.match(headers['content-type'], 'text/plain');
  t.equal(asked.at(-1), 'kube-apiserver-kubelet-client /containerLogs/default/logged/main?timestamps=true&tailLines=5');
});

t.test('a GET to a kubelet is retried if the kubelet closes an idle connection just as it is reused', async (t) => {
  t.teardown(() => (hangsUpOn = 'none'));
  const [log, proxied] = [`${pods}/logged/log`, '/api/v1/nodes/n1/proxy/pods'];
  hangsUpOn = 'reused';
  for (const path of [log, log, proxied, proxied]) t.equal((await client.get(path)).text, 'one\ntwo\n', path);
  t.equal((await client.create(proxied, {})).code, 503, 'a write is not');
  hangsUpOn = 'all';
  t.match((await client.get(log)).json.message, /is unreachable: socket hang up/u, 'nor a read on a new connection');
});

t.test("a pod's log can be read over a WebSocket, as raw bytes or as base64", async (t) => {
  const read = async (protocol: string): Promise<string> => {
    const tls = { ...cluster.admin, ca: cluster.authority.ca };
    const socket = new WebSocket(`wss://${cluster.server.address}${pods}/logged/log`, [protocol], tls);
    return textOf(createWebSocketStream(socket));
  };
  t.equal(await read('binary.k8s.io'), 'one\ntwo\n');
  t.equal(await read('base64.binary.k8s.io'), btoa('one\ntwo\n'));
});

t.test('a log request for a pod with several containers must name a valid container', async (t) => {
  const { code, json } = await client.get(`${pods}/two/log`);
  t.equal(code, 400);
  t.equal(json.message, 'a container name must be specified for pod two, choose one of: [a waiting]');
  t.equal((await client.get(`${pods}/two/log?container=none`)).json.message, 'container none is not valid for pod two');
  t.equal((await client.get(`${pods}/two/log?container=a`)).text, 'one\ntwo\n');
});

t.test("the API server passes a kubelet's error for a log request on to the client", async (t) => {
  const { code, json } = await client.get(`${pods}/two/log?container=waiting`);
  t.match(
    { code, json },
    { code: 400, json: { reason: 'BadRequest', message: /is waiting to start: ContainerCreating/ } },
  );
});

t.test('the log of an unscheduled pod is empty, and a log request for a missing pod gets 404', async (t) => {
  t.match(await client.get(`${pods}/pending/log`), { code: 200, text: /^$/ });
  t.equal((await client.get(`${pods}/absent/log`)).code, 404);
});

t.test(
  'kubectl logs -f prints log lines as the kubelet sends them',
  { skip: !hasKubectl && 'no kubectl on this machine' },
  async (t) => {
    const kubectl = await createKubectl(cluster.server.address, cluster.authority.ca, cluster.admin);
    t.equal((await kubectl.run(['logs', 'logged'])).stdout, 'one\ntwo\n');
    const running = kubectl.start(['logs', '-f', 'logged']);
    let output = '';
    for await (const chunk of running.stdout ?? []) {
      output += String(chunk);
      if (output === 'first\n') following.at(-1)?.write('second\n');
      if (output === 'first\nsecond\n') following.at(-1)?.end('last\n');
    }
    t.equal(output, 'first\nsecond\nlast\n');
    await kubectl.remove();
  },
);

t.test("a log request fails with 503 if the kubelet's certificate is from an untrusted CA", async (t) => {
  const { ca } = await createAuthority();
  const strict = await cluster.another({ kubeletTls: { ...apiServerIdentity, ca } });
  const { code, json } = await cluster.client(cluster.admin, strict).get(`${pods}/logged/log`);
  t.match({ code, json }, { code: 503, json: { reason: 'ServiceUnavailable' } });
});

t.test(
  "the API server does not verify a kubelet's certificate if no kubelet CA is set, and dials only the configured types of node address",
  async (t) => {
    const kubeletTls = { ...apiServerIdentity, ca: undefined };
    const trusting = cluster.client(cluster.admin, await cluster.another({ kubeletTls }));
    t.equal((await trusting.get(`${pods}/logged/log`)).text, 'one\ntwo\n');
    const choosy = cluster.client(cluster.admin, await cluster.another({ kubeletAddressTypes: ['ExternalIP'] }));
    t.match((await choosy.get(`${pods}/logged/log`)).json.message, /no preferred addresses found/u);
  },
);

/**
 * Serves exec and port forwarding for the fake kubelet. Like Kubernetes' kubelet, it supports the newer stream
 * protocols only over SPDY. Commands and forwarded ports echo their input.
 */
async function serveStreams(request: IncomingMessage, socket: Duplex): Promise<void> {
  asked.push(request.url ?? '');
  if (request.headers.upgrade !== 'SPDY/3.1')
    return void socket.end('HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n');
  socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n');
  const streams = new Map<string | undefined, Duplex>();
  for await (const stream of spdySession(socket).streams) {
    const type = stream.headers.get('streamtype');
    streams.set(type, stream);
    if (type === 'data') stream.pipe(stream);
    if (type === 'stdout')
      streams
        .get('stdin')
        ?.pipe(stream)
        .on('finish', () => streams.get('error')?.end('{"status":"Success"}'));
  }
}
kubelet.on('upgrade', (request, socket) => void serveStreams(request, socket));

function connect(path: string, protocols: string | string[], headers = {}): WebSocket {
  const tls = { ca: cluster.authority.ca, ...cluster.admin, headers };
  return new WebSocket(`wss://${cluster.server.address}${pods}/logged/${path}`, protocols, tls);
}

t.test('exec over v5.channel.k8s.io is translated to SPDY', async (t) => {
  const socket = connect('exec?command=cat&stdin=true&stdout=true', 'v5.channel.k8s.io');
  const received = new Map<number | undefined, string>();
  socket.on('message', (data: Buffer) =>
    received.set(data[0], (received.get(data[0]) ?? '') + data.toString('utf8', 1)),
  );
  await once(socket, 'open');
  const input = 'x'.repeat(300_000);
  socket.send(Buffer.from(`\0${input}`));
  socket.send(Buffer.of(255, 0));
  await once(socket, 'close');
  t.same([received.get(1)?.length, received.get(3)], [input.length, '{"status":"Success"}']);
});

t.test('port forwarding with SPDY inside a WebSocket is tunneled to the kubelet', async (t) => {
  const protocol = 'SPDY/3.1+portforward.k8s.io';
  // The `ws` library rejects the slash in this protocol name, so the test sets the header by hand and removes it from
  // the response.
  const socket = connect('portforward', [], { 'sec-websocket-protocol': protocol });
  socket.on('upgrade', ({ headers }) => {
    t.equal(headers['sec-websocket-protocol'], protocol);
    delete headers['sec-websocket-protocol'];
  });
  await once(socket, 'open');
  const session = spdySession(createWebSocketStream(socket));
  const data = await session.open(new Map([['streamtype', 'data']]));
  t.equal(await textOf(data.end('ping')), 'ping');
  socket.terminate();
});

t.test(
  'the API server proxies a v4.channel.k8s.io port-forward to the kubelet, renaming the query parameter "ports" to "port"',
  async (t) => {
    await t.rejects(once(connect('portforward?ports=80,81', 'v4.channel.k8s.io'), 'open'), { message: /403/u });
    t.equal(asked.at(-1), '/portForward/default/logged?port=80,81');
  },
);

testBoundaries(t, {
  'the bytes of a WebSocket message of an exec session': {
    limit: 16 * mebibyte,
    async attempt(bytes) {
      const socket = connect('exec?command=cat&stdin=true&stdout=true', 'v5.channel.k8s.io');
      let echoed = 0;
      socket.on('message', (data: Buffer) => (echoed += data[0] === 1 ? data.length - 1 : 0));
      await once(socket, 'open');
      const closed = new Promise((resolve) => socket.on('error', () => undefined).once('close', resolve));
      socket.send(Buffer.alloc(bytes));
      socket.send(Buffer.of(255, 0));
      await closed;
      if (echoed !== bytes - 1) throw new Error(`${echoed} bytes arrived`);
    },
    refusal: /^0 bytes arrived/u,
  },
});
