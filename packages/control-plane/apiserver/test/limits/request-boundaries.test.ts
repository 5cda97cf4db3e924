/** Tests the documented limits on a request to the API server, just below and just above each. */
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { badRequest, configMaps as kind, decodeProtobuf, invalidObject, requiredField } from '@flotilla/api';
import { exceeded, kibibyte, mebibyte, refuseIf, testBoundaries } from '@flotilla/base/test/support/boundaries';
import {
  Flag,
  type Frame,
  FrameType,
  framesToAnswer,
  headers,
  preface,
  readFrames,
  settings,
} from '@flotilla/wire/test/support/raw-client';
import t from 'tap';
import { SharedMarks } from '../../dist/processes/shared-marks.js';
import { type RequestOptions, startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { configMap, configMaps, pod, pods } from '../support/objects.ts';

const cluster = await startCluster();
const oneOfFour = await cluster.another({
  processes: { size: () => 4, metrics: async () => [], marks: new SharedMarks() },
});
const [client, grpc] = [cluster.client(), grpcClient(cluster, cluster.admin)];
t.teardown(() => {
  grpc.close();
  return cluster.stop();
});
await client.create(configMaps, configMap('patched'));
await client.create(pods, pod('patched'));
const tls = { ca: cluster.authority.ca, servername: 'localhost' };

const many = <T>(length: number, make: (index: number) => T): T[] => Array.from({ length }, (_, index) => make(index));

/** Sends a dry run, and throws the server's message if it is refused. */
async function send(path: string, options: RequestOptions): Promise<void> {
  const { code, json } = await client.send(`${path}?dryRun=All&fieldValidation=Ignore`, { method: 'POST', ...options });
  if (code >= 300) throw new Error(`${code} ${json.message}`);
}

const sendYaml = (rest: string) => send(configMaps, { type: 'application/yaml', body: `metadata: {name: a}\n${rest}` });
const patch = (path: string, type: string, body: unknown) =>
  send(`${path}/patched`, { method: 'PATCH', type: `application/${type}-patch+json`, body });

/** The server may close the connection before the client has sent all of a body that is too large. */
async function sendRaw(request: string): Promise<void> {
  const socket = connectTls({
    ...tls,
    ...cluster.admin,
    host: '127.0.0.1',
    port: Number(cluster.server.address.split(':')[1]),
  });
  socket.on('error', () => undefined).write(request);
  const answer = await new Promise<Buffer | string>((resolve) =>
    socket.once('data', resolve).once('close', () => resolve('closed')),
  );
  socket.destroy();
  if (!answer.toString().startsWith('HTTP/1.1 20')) throw new Error(answer.toString());
}

const postHead = `POST ${configMaps}?dryRun=All HTTP/1.1\r\nhost: localhost\r\n`;
const paddedBody = (bytes: number): string => JSON.stringify(configMap('a')).padEnd(bytes);

function protobufWithFields(count: number): Buffer {
  // The envelope's field 2 has the object, whose unknown field 15 is repeated.
  const object = Buffer.concat([Buffer.of(0x0a, 3, 0x0a, 1, 0x61), Buffer.alloc(2 * count, Buffer.of(0x78, 0))]);
  const length = Buffer.of((object.length & 127) | 128, ((object.length >> 7) & 127) | 128, object.length >> 14);
  const type = Buffer.from('k8s\0\n\x0f\n\x02v1\x12\tConfigMap\x12', 'latin1');
  return Buffer.concat([type, length, object]);
}

const reportOf = (messages: readonly string[]) =>
  invalidObject(
    kind,
    'a',
    messages.map((message, index) => ({ ...requiredField(`f${index}`), message })),
  ).status;

testBoundaries(t, {
  'the characters of a quantity': {
    limit: 200,
    attempt: (length) =>
      send('/api/v1/namespaces/default/resourcequotas', {
        body: { metadata: { name: 'a' }, spec: { hard: { cpu: '1'.padStart(length, '0') } } },
      }),
    refusal: /no more than 200 characters/u,
  },
  'the bytes of a selector': {
    limit: 16 * kibibyte,
    attempt: (bytes) =>
      sendRaw(
        `GET ${configMaps}?fieldSelector=${'metadata.name='.padEnd(bytes, 'a')} HTTP/1.1\r\nhost: localhost\r\n\r\n`,
      ),
    refusal: /^HTTP\/1.1 400/u,
  },
  'the fields of a protobuf body': {
    limit: 250_000,
    margin: 10,
    attempt: (count) => decodeProtobuf(protobufWithFields(count)),
    refusal: /more than 250000 fields/u,
  },
  'the references to a list item in a strategic merge patch': {
    limit: 100,
    attempt: (count) => patch(pods, 'strategic-merge', { spec: { containers: many(count, () => ({ name: 'main' })) } }),
    refusal: /^400 .*more than 100 times/u,
  },
  'the list items that a JSON patch moves': {
    limit: 50_000_000,
    margin: 50_000,
    attempt(count) {
      const pair = [
        { op: 'add', path: '/list/0', value: 0 },
        { op: 'remove', path: '/list/0' },
      ];
      const moves = many(Math.round(count / 50_001), () => pair).flat();
      return patch(configMaps, 'json', [
        { op: 'add', path: '/list', value: many(25_000, () => 0) },
        ...moves,
        { op: 'remove', path: '/list' },
      ]);
    },
    refusal: /^422 /u,
  },
  'the levels of a YAML body': {
    limit: 100,
    attempt: (levels) => sendYaml(`a: ${'['.repeat(levels - 1)}${']'.repeat(levels - 1)}`),
    refusal: /^400 .*nesting/u,
  },
  'the keys that a YAML body merges': {
    limit: 1_000_000,
    margin: 2_000,
    attempt: (count) =>
      sendYaml(
        `a: &a {${many(1_000, (index) => `k${index}: 0`).join()}}\nb:\n${many(count / 50_000, () => `- <<: [${many(50, () => '*a').join()}]\n`).join('')}- <<: [${many((count % 50_000) / 1_000, () => '*a').join()}]`,
      ),
    refusal: /^400 .*merge keys/u,
  },
  'the bytes of a YAML body with its aliases expanded': {
    limit: 3 * mebibyte,
    margin: 4 * kibibyte,
    attempt: (bytes) => sendYaml(`a: [&a ${'x'.repeat(bytes / 128)}${', *a'.repeat(127)}]`),
    refusal: /^400 .*too large after its aliases are expanded/u,
  },
  'the errors that are reported': {
    limit: 100,
    attempt: (count) => refuseIf(reportOf(many(count, () => 'bad')).details?.causes?.length !== count),
    refusal: exceeded,
  },
  "the bytes of an error's message": {
    limit: 256 * kibibyte,
    attempt: (bytes) => refuseIf(badRequest('x'.repeat(bytes)).status.message !== 'x'.repeat(bytes)),
    refusal: exceeded,
  },
  "the bytes of an error's causes": {
    limit: 256 * kibibyte,
    margin: 8 * kibibyte,
    attempt: (bytes) =>
      refuseIf(reportOf(many(bytes / 4_096, () => 'x'.repeat(4_040))).details?.causes?.length !== bytes / 4_096),
    refusal: exceeded,
  },
  'the bytes of one cause': {
    limit: 4 * kibibyte,
    attempt: (bytes) => refuseIf(reportOf(['x'.repeat(bytes)]).details?.causes?.[0]?.message !== 'x'.repeat(bytes)),
    refusal: exceeded,
  },
  // Admission refuses a pod with this priority class, so its message shows that validation has not come first.
  'the labels that are validated after admission': {
    limit: 1_000,
    attempt: (count) =>
      reachAdmission({ labels: Object.fromEntries(many(count, (index) => [`k${index}`, index === 0 ? '!' : ''])) }, {}),
    refusal: /^422 .*metadata.labels/u,
  },
  'the empty list items that are validated after admission': {
    limit: 50_000,
    attempt: (count) => reachAdmission({}, { hostAliases: many(count, () => ({})) }),
    refusal: /^422 .*hostAliases/u,
  },
  'the bytes of a REST body': {
    limit: 3 * mebibyte,
    attempt: (bytes) =>
      sendRaw(
        `${postHead}content-length: ${bytes}\r\n\r\n${paddedBody(bytes).slice(0, bytes > 3 * mebibyte ? 1 : bytes)}`,
      ),
    refusal: /^HTTP\/1.1 413/u,
  },
  'the bytes of a REST body without a declared length': {
    limit: 3 * mebibyte,
    async attempt(bytes, t) {
      const session = connectHttp2(`https://${cluster.server.address}`, { ...tls, ...cluster.admin });
      t.teardown(() => session.destroy());
      const stream = session.request({ ':method': 'POST', ':path': `${configMaps}?dryRun=All` }).end(paddedBody(bytes));
      const [head] = (await once(stream, 'response')) as [Record<string, unknown>];
      if (head[':status'] !== 201) throw new Error(String(head[':status']));
    },
    refusal: /^413$/u,
  },
  'the bytes of an HTTP/1.1 URL and headers': {
    limit: 64 * kibibyte,
    margin: 64,
    attempt: (bytes) =>
      sendRaw(`${`GET /api?a=${'a'.repeat(bytes / 2)} HTTP/1.1\r\nhost: localhost\r\nx: `.padEnd(bytes, 'x')}\r\n\r\n`),
    refusal: /^HTTP\/1.1 431/u,
  },
  'the bytes of a gRPC request': {
    limit: 4 * mebibyte,
    margin: 8,
    attempt: (bytes) =>
      grpc.elections.Leader({ name: Buffer.alloc(bytes, 'a') }).catch((error: unknown) => {
        if (String(error).includes('larger than max (')) throw error;
      }),
    refusal: /vs\. 4194304/u,
  },
});

async function reachAdmission(metadata: object, spec: object): Promise<void> {
  const body = {
    metadata: { name: 'a', ...metadata },
    spec: { containers: [{ name: 'a', image: 'a' }], priorityClassName: 'missing', ...spec },
  };
  await send(pods, { body }).catch((error: unknown) => {
    if (!String(error).includes('no PriorityClass')) throw error;
  });
}

t.test('an HTTP/2 connection may have 100,000 streams, or 1,000 without a client certificate', async (t) => {
  for (const [identity, streams] of [
    [cluster.admin, 100_000],
    [{}, 1_000],
  ] as const) {
    const session = connectHttp2(`https://${cluster.server.address}`, { ...tls, ...identity });
    t.match(await once(session, 'remoteSettings'), [{ maxConcurrentStreams: streams, maxHeaderListSize: 65_536 }]);
    session.destroy();
  }
});

/** Opens streams whatever the server has advertised, and throws if the last one is reset. A closed window keeps them open. */
async function openStreams(count: number): Promise<void> {
  const port = Number(cluster.server.address.split(':')[1]);
  const socket = connectTls({ ...tls, host: '127.0.0.1', port, ALPNProtocols: ['h2'] });
  const get = { ':method': 'GET', ':scheme': 'https', ':path': '/livez/ping', ':authority': 'localhost' };
  const requests = many(count, (index) => headers(2 * index + 1, get, Flag.END_HEADERS | Flag.END_STREAM));
  socket.write(Buffer.concat([preface, settings({ 4: 0 }), ...requests]));
  const frames: Frame[] = [];
  let unread: Buffer = Buffer.alloc(0);
  for await (const chunk of socket as AsyncIterable<Buffer>) {
    unread = readFrames(Buffer.concat([unread, chunk]), frames);
    const answer = frames.find(({ streamId }) => streamId === 2 * count - 1);
    if (answer?.type === FrameType.HEADERS) return;
    if (answer) throw new Error(`reset ${framesToAnswer([answer]).reset}`);
  }
  throw new Error('closed');
}

/** Hands a pod's connections to one process, as the API load balancer does, and refuses if the last one is closed. */
async function connectAsPod(count: number): Promise<void> {
  const balancer = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(balancer, 'listening');
  const accepted: Socket[] = [];
  for (let index = 0; index < count; index++) {
    connect((balancer.address() as AddressInfo).port, '127.0.0.1')
      .on('error', () => undefined)
      .resume();
    const [socket] = (await once(balancer, 'connection')) as [Socket];
    oneOfFour.accept(socket, { maxPerClient: 40 });
    accepted.push(socket);
  }
  const open = accepted.filter((socket) => !socket.destroyed);
  await Promise.all(open.map((socket) => once(socket.destroy(), 'close')));
  balancer.close();
  refuseIf(open.length < count);
}

testBoundaries(t, {
  'the streams of a connection without a client certificate': {
    limit: 1_000,
    attempt: openStreams,
    // Clients retry a refused stream.
    refusal: /^reset 7$/u,
  },
  "the connections that one of four processes takes of a pod's 40": {
    limit: 10,
    attempt: connectAsPod,
    refusal: exceeded,
  },
});
