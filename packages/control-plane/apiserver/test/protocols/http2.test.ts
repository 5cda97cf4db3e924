/** Tests the REST API over HTTP/2: multiplexing, large bodies, watches and clients that disconnect. */
import { once } from 'node:events';
import { type ClientHttp2Session, type IncomingHttpHeaders, connect } from 'node:http2';
import { systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Identity, createAuthority } from '../support/certificates.ts';
import { type Json, parseJson, startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());

function session(identity: Identity | undefined = cluster.admin): ClientHttp2Session {
  const opened = connect(`https://${cluster.server.address}`, { ca: cluster.authority.ca, ...identity });
  t.teardown(() => opened.destroy());
  return opened;
}

interface Answered {
  readonly headers: IncomingHttpHeaders;
  readonly code: number;
  readonly text: string;
}

async function send(client: ClientHttp2Session, path: string, method = 'GET', body?: unknown): Promise<Answered> {
  const text = body === undefined ? undefined : JSON.stringify(body);
  const type = text === undefined ? {} : { 'content-type': 'application/json' };
  const call = client.request({ ':path': path, ':method': method, ...type }, { endStream: text === undefined });
  if (text !== undefined) call.end(text);
  const [headers] = (await once(call, 'response')) as [IncomingHttpHeaders & { ':status': number }];
  const chunks: Buffer[] = [];
  for await (const chunk of call as AsyncIterable<Buffer>) chunks.push(chunk);
  return { headers, code: headers[':status'], text: Buffer.concat(chunks).toString() };
}

t.test('over HTTP/2, a repeated Impersonate-Group header yields separate values', async (t) => {
  const call = session().request({
    ':path': '/apis/authentication.k8s.io/v1/selfsubjectreviews',
    ':method': 'POST',
    'content-type': 'application/json',
    'impersonate-user': 'jane',
    'impersonate-group': ['cn=dev,dc=example', 'ops'],
  });
  call.end('{}');
  const chunks: Buffer[] = [];
  for await (const chunk of call as AsyncIterable<Buffer>) chunks.push(chunk);
  const { status } = parseJson(Buffer.concat(chunks));
  t.match(status, { userInfo: { groups: ['cn=dev,dc=example', 'ops', 'system:authenticated'] } });
});

t.test('one HTTP/2 connection serves 50 concurrent requests', async (t) => {
  const client = session();
  const names = Array.from({ length: 50 }, (_, i) => `at-once-${i}`);
  const created = await Promise.all(names.map((name) => send(client, configMaps, 'POST', configMap(name))));
  t.strictSame([...new Set(created.map(({ code }) => code))], [201]);
  const read = await Promise.all(names.map((name) => send(client, `${configMaps}/${name}`)));
  t.strictSame(
    read.map(({ text }) => parseJson(text).metadata.name),
    names,
  );
});

t.test('request and response bodies larger than the HTTP/2 flow control window arrive intact', async (t) => {
  const client = session();
  const value = 'x'.repeat(900_000);
  const names = Array.from({ length: 12 }, (_, i) => `large-${i}`);
  for (const name of names) t.equal((await send(client, configMaps, 'POST', configMap(name, { value }))).code, 201);
  const { code, text } = await send(client, configMaps);
  t.equal(code, 200);
  const items = parseJson(text)['items'] as Json[];
  t.equal(items.filter(({ data }) => (data as Record<string, string> | undefined)?.['value'] === value).length, 12);
  const one = await send(client, `${configMaps}/large-0`);
  t.equal(one.headers['content-length'], String(Buffer.byteLength(one.text)));
  const head = await send(client, `${configMaps}/large-0`, 'HEAD');
  t.match(head, { code: 200, headers: { 'content-length': one.headers['content-length'] }, text: /^$/ });
});

t.test('a HEAD request for a watch over HTTP/2 ends cleanly without a body', async (t) => {
  const client = session();
  const call = client.request({ ':path': '/api/v1/namespaces?watch=1&timeoutSeconds=1', ':method': 'HEAD' });
  await t.resolves(once(call.resume(), 'close'));
  t.equal(call.rstCode, 0);
  t.equal((await send(client, '/version')).code, 200);
});

t.test(
  'an HTTP/2 watch delivers each event immediately, and closing the watch leaves the connection usable',
  async (t) => {
    const client = session();
    const call = client.request({ ':path': `${configMaps}?watch=1&fieldSelector=metadata.name%3Dwatched` });
    await once(call, 'response');
    t.equal((await send(client, configMaps, 'POST', configMap('watched'))).code, 201);
    const [line] = (await once(call, 'data')) as [Buffer];
    t.match(parseJson(line), { type: 'ADDED', object: { metadata: { name: 'watched' } } });
    call.close();
    await once(call, 'close');
    t.equal((await send(client, '/version')).code, 200, 'the connection goes on');
  },
);

t.test('a request body larger than 3 MiB gets 413 and leaves the HTTP/2 connection usable', async (t) => {
  const client = session();
  const { code, text } = await send(client, configMaps, 'POST', configMap('big', { a: 'x'.repeat(3 * 1024 * 1024) }));
  t.match({ code, text }, { code: 413, text: /"reason":"RequestEntityTooLarge"/ });
  t.equal((await send(client, '/version')).code, 200);
});

t.test('an HTTP/2 client that disconnects during a large response releases its flow control seat', async (t) => {
  const busy = async (): Promise<string> => {
    const { text } = await send(session(), '/metrics');
    return /^apiserver_current_inflight_requests\{request_kind="readOnly"\} (\d+)/m.exec(text)?.[1] ?? '';
  };
  const before = await busy();
  for (let round = 0; round < 10; round++) {
    const client = session();
    const call = client.request({ ':path': configMaps });
    await once(call, 'data');
    client.destroy();
  }
  await until(async () => (await busy()) === before);
  t.match(before, /^\d+$/);
});

t.test('an HTTP/2 client with a certificate from an untrusted CA gets 401', async (t) => {
  const stranger = await (await createAuthority()).client('admin', ['system:masters']);
  const { code, text } = await send(session(stranger), configMaps);
  t.match({ code, text }, { code: 401, text: /"reason":"Unauthorized"/ });
});

t.test(
  'the API server closes a connection that was opened with a not-yet-valid client certificate as soon as the certificate becomes valid',
  async (t) => {
    const validFromMs = Date.now() + 3_600_000;
    const early = session(await cluster.authority.client('early', ['system:masters'], new Date(validFromMs)));
    t.equal((await send(early, configMaps)).code, 401);
    const closed = new Promise((resolve) => early.on('error', resolve).on('close', resolve));
    t.intercept(systemClock, 'wallMs', { value: () => validFromMs });
    await t.resolves(closed);
  },
);
