/** Tests who may call the kubelet's server, and what it answers to each kind of request. */
import { EventEmitter, once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { Duplex, PassThrough, Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { dockerAnnotation, replicaLogParameter } from '@flotilla/api';
import { encodeVolumeFrame } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { ConnectedProgram } from '@flotilla/cri';
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import t from 'tap';
import type { WebSocket } from 'ws';
import { beginExec } from '../../dist/docker/commands.js';
import { containerNameLabel } from '../../dist/pod/pod-identity.js';
import { createAccess, type AccessOptions } from '../../dist/server/access.js';
import { startKubeletServer, type KubeletServerOptions } from '../../dist/server/kubelet-server.js';
import { rightsFor } from '../../dist/server/request-rights.js';
import { joinProgram, wantedStreams } from '../../dist/server/streaming/command-channels.js';
import { forwardOverChannels, isPort } from '../../dist/server/streaming/port-forward.js';
import { spdyChannels } from '../../dist/server/streaming/spdy-channels.js';
import { parseSize, websocketChannels } from '../../dist/server/streaming/websocket-channels.js';
import { answerUpgrade } from '../../dist/server/upgrades.js';
import { call, checkCases, checkFields, fails } from '../support/expectations.ts';
import { fake, fakeClient, podWith, type Sketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

t.test('each request needs a verb on a subresource of the node', (t) => {
  const rightsOf = (line: string) => {
    const [method = '', path = ''] = line.split(' ');
    const { verb, subresources } = rightsFor({ method, path });
    return [verb, ...subresources];
  };
  return checkCases(t, rightsOf, [
    ['POST /stats/x', ['create', 'stats']],
    ['HEAD /metrics', ['get', 'metrics']],
    ['PUT /logs', ['update', 'log']],
    ['PATCH /healthz', ['patch', 'healthz', 'proxy']],
    ['DELETE /configz', ['delete', 'configz', 'proxy']],
    ['GET /flagz', ['get', 'configz']],
    ['GET /statusz', ['get', 'statusz']],
    ['TRACE /pods', ['', 'pods', 'proxy']],
    ['GET /runningpods', ['get', 'pods', 'proxy']],
    ['GET /constructor', ['get', 'proxy']],
    ...['exec', 'attach', 'portForward', 'run'].map((name) => [`GET /${name}`, ['create', 'proxy']] as const),
  ]);
});

t.test('the API server decides who may call the kubelet', async (t) => {
  const f = new Fixture(t);
  type Case = Partial<AccessOptions> & { allowed?: boolean; authorization?: string; failing?: string };
  const check = ({ allowed, authorization, failing, ...options }: Case) => {
    if (failing) f.failNext(`create ${failing}`);
    const client = fakeClient(f, { SubjectAccessReview: { status: { allowed } } });
    const access = createAccess({
      ...f.context,
      client,
      authorizationMode: 'Webhook',
      anonymousAuth: true,
      ...options,
    });
    const socket: object = { getPeerCertificate: () => ({}) };
    return access.check(fake({ method: 'GET', url: '/pods?x', headers: { authorization }, socket }));
  };
  const refused = (status: number, message: RegExp) => ({ thrown: { status, message } });
  await checkCases(t, check, [
    [{ anonymousAuth: false }, refused(401, /Unauthorized/)],
    [{ authorization: 'Basic x' }, refused(401, /Unauthorized/)],
    [{ authorizationMode: 'AlwaysAllow' }, undefined],
    [{ allowed: false }, refused(403, /user=system:anonymous, verb=get, resource=nodes/)],
  ]);
  const review = (subresource: string) => {
    const resourceAttributes = { verb: 'get', resource: 'nodes', subresource, name: 'node-1' };
    return call('create SubjectAccessReview', {
      spec: { user: 'system:anonymous', groups: ['system:unauthenticated'], resourceAttributes },
    });
  };
  checkFields(t, f.takeCalls(), [review('pods'), review('proxy')]);
  await checkCases(t, check, [
    [{ allowed: true }, undefined],
    [{ failing: 'SubjectAccessReview' }, refused(500, /^Authorization error/)],
    [{ authorization: 'Bearer x', failing: 'TokenReview' }, refused(500, /^Authentication error/)],
  ]);
});

/** Returns a function that sends a request such as `GET /pods`. */
async function serve(f: Fixture, options: Sketch<KubeletServerOptions>) {
  const { server: pair, ca } = await testCertificates();
  const server = await startKubeletServer(
    fake({
      ...f.context,
      host: '127.0.0.1',
      port: 0,
      tls: { clientCa: ca },
      access: { check: () => undefined },
      ...options,
    }),
  );
  server.useCertificate({ certificate: pair.cert, key: pair.key });
  const agent = new Agent({ ca, keepAlive: true });
  f.group.run('server', (signal) =>
    once(signal, 'abort')
      .then(() => agent.destroy())
      .then(server.close),
  );
  return async (line: string, headers = {}) => {
    const [method, path, body] = line.split(' ');
    const [response] = (await once(
      request({ host: '127.0.0.1', port: server.port, agent, method, path, headers }).end(body),
      'response',
    )) as [IncomingMessage];
    return { status: response.statusCode, type: response.headers['content-type'], body: await text(response) };
  };
}

const answer = (status: number, body: string | RegExp) => ({ status, body });
const noPage = answer(404, '404 page not found');

t.test('each document has its path, method and type', async (t) => {
  const f = new Fixture(t);
  const usage = { read: f.stub('read', () => ({ machine: { memory: {} }, containers: [] })) };
  const send = await serve(f, {
    usage,
    pods: () => [],
    probeCounts: () => [],
    configuration: { a: 1 },
    metrics: { text: () => 'own' },
    slis: { ...f.spies('record'), text: () => 'slis' },
    report: (query) => [...query],
    volumes: {},
  });
  f.failNext('read');
  const json = (value: object) => ({ ...answer(200, JSON.stringify(value)), type: 'application/json' });
  const metrics = (body: string | RegExp) => ({ ...answer(200, body), type: /^text\/plain; version=0\.0\.4/ });
  await checkCases(t, send, [
    ['GET /stats/summary', answer(500, 'it broke')],
    ['GET /healthz', answer(200, 'ok')],
    ['GET /pods', json({ kind: 'PodList', apiVersion: 'v1', metadata: {}, items: [] })],
    ['GET /configz', json({ kubeletconfig: { a: 1 } })],
    ['GET /flotilla/report?a=b', json([['a', 'b']])],
    ['GET /metrics', metrics('own')],
    ['GET /metrics/slis', metrics('slis')],
    ['GET /metrics/probes', metrics(/prober_probe_total/)],
    ['GET /metrics/resource', metrics(/resource_scrape_error/)],
    ['GET /metrics/cadvisor', metrics(/machine_cpu_cores/)],
    ['GET /other/a/b/c', noPage],
    [`GET /other?command=${'a'.repeat(60_000)}`, noPage, 'a long URL is read'],
    ['GET /containerLogs/a/b', noPage],
    ['GET /containerLogs//b/c', noPage],
    ['GET /containerLogs/a/b/c/d', noPage],
    ['GET /%zz', answer(400, /not a valid URL path/)],
    ['POST /pods', answer(405, /GET/)],
    ['GET /volumes/list', answer(405, /POST/)],
    ['POST /volumes/other', noPage],
    ['POST /volumes/list', answer(404, /keeps no volumes/)],
  ]);
  checkFields(t, f.takeCalls(), [call('record', 'healthz')], 'a health check counts in /metrics/slis');
});

t.test("the files of the node's /var/log are served, and nothing outside it", async (t) => {
  const directory = t.testdir({
    secret: 'secret',
    log: { pods: { '<a>.log': 'text' }, outside: t.fixture('symlink', '../secret') },
  });
  const send = await serve(new Fixture(t), { logDirectory: `${directory}/log` });
  await checkCases(t, send, [
    ['GET /logs/', answer(200, /<a href="pods\/">pods\/<\/a>/)],
    ['GET /logs/pods/', answer(200, /<a href="%3Ca%3E.log">&#60;a&#62;.log</)],
    ['GET /logs/pods/%3Ca%3E.log', answer(200, 'text')],
    ['GET /logs/missing', noPage],
    ['GET /logs/outside', noPage],
    ['GET /logs/..%2Fsecret', noPage],
    ['GET /logs/?query=kubelet', answer(400, /can't query/)],
  ]);
  t.match(await (await serve(new Fixture(t), {}))('GET /logs/'), noPage, 'unless that is turned off');
});

const containers = ['EXITED', 'RUNNING', 'CREATED'].map((state, index) => ({
  id: state,
  state: `CONTAINER_${state}`,
  created_at: BigInt(index),
  labels: { [containerNameLabel]: 'main' },
}));

t.test('a log request selects its lines, or says why there are none', async (t) => {
  const f = new Fixture(t);
  for (const name of ['EXITED', 'RUNNING', 'replica'])
    f.write(name, `2025-12-31T23:59:50.000000000Z stdout P ${name}\n2025-12-31T23:59:59.000000000Z stderr F !\n`);
  const pod = podWith({
    initContainers: [{ name: 'init' }, { name: 'new' }],
    status: { initContainerStatuses: [{ name: 'init', state: { waiting: { reason: 'ErrImagePull' } } }] },
  });
  const send = await serve(f, {
    pods: () => [podWith({ name: 'db', metadata: { namespace: 'other' } }), pod],
    replicas: { findLog: (_, id) => (id === 'none' ? undefined : { path: f.path('replica') }) },
    runtime: {
      listContainers: () => ({ containers }),
      containerStatus: ({ container_id: id }) => ({ status: { log_path: f.path(id) } }),
    },
  });
  await checkCases(t, (path: string) => send(`GET /containerLogs/shop/${path}`), [
    ['db/x', answer(404, 'pod "db" not found')],
    ['web/x', answer(404, /container x is not valid for pod web/)],
    ['web/init', answer(400, 'container "init" in pod "web" is waiting to start: ErrImagePull')],
    ['web/new', answer(400, /is waiting to start/)],
    ['web/init?previous=true', answer(400, 'previous terminated container "init" in pod "web" not found')],
    [`web/init?${replicaLogParameter}=r&follow=true`, answer(200, 'replica!\n')],
    [`web/init?${replicaLogParameter}=none`, answer(404, 'replica "none" not found')],
    ['web/main', answer(200, 'RUNNING!\n')],
    ['web/main?previous=true', answer(200, 'EXITED!\n')],
    ['web/main?stream=Stdout', answer(200, 'RUNNING')],
    ['web/main?stream=Stderr', answer(200, '!\n')],
    ['web/main?stream=x', answer(400, /must be All, Stdout or Stderr/)],
    ['web/main?stream=Stdout&tailLines=1', answer(400, /mutually exclusive/)],
    ['web/main?sinceSeconds=5', answer(200, '!\n')],
    ['web/main?sinceSeconds=5&sinceTime=x', answer(400, /at most one of/)],
    ['web/main?sinceTime=x', answer(400, /not an RFC 3339 time/)],
    ['web/main?tailLines=-1', answer(400, /tailLines must be a non-negative integer/)],
    ['web/main?limitBytes=1x', answer(400, /limitBytes must be a non-negative integer/)],
  ]);
});

t.test('a volume operation gets its arguments from the query, and answers with a frame', async (t) => {
  const f = new Fixture(t);
  const names = [
    'list',
    'measure',
    'checksum',
    'read',
    'write',
    'finish',
    'usage',
    'trash',
    'discard',
    'recover',
    'remove',
  ];
  const files = Object.fromEntries(names.map((name) => [name, f.spy(name, () => name)]));
  const send = await serve(f, { volumes: { files, usersOf: f.spy('usersOf', () => ['uid']) } });
  const run = async (path: string) => ({ ...(await send(`POST /volumes/${path} body`)), calls: f.takeCalls() });
  const frame = (type: 'result' | 'error', content: string) =>
    answer(200, encodeVolumeFrame({ type, content: Buffer.from(content) }).toString());
  const does = (expected: object, result: unknown = {}) => ({
    ...frame('result', JSON.stringify(result)),
    calls: [expected],
  });
  f.failNext('remove');
  await checkCases(t, run, [
    ['remove?directory=d', frame('error', 'it broke')],
    ['remove?directory=d', does(call('remove', 'd'))],
    [
      'users?namespace=shop&claim=data',
      does(call('usersOf', { namespace: 'shop', name: 'data' }), { podUids: ['uid'] }),
    ],
    ...['list', 'usage', 'trash'].map((name) => [name, does(call(name), name)] as const),
    ...['measure', 'checksum'].map((name) => [`${name}?directory=d`, does(call(name, 'd'), name)] as const),
    ['read?directory=d&subdirectory=s', does({ name: 'read', args: { 0: 'd', 3: 's' } }, 'read')],
    ['write?directory=d&offset=5', does(call('write', 'd', { offset: 5, bytes: Buffer.from('body') }))],
    [
      'finish?directory=d&sha256=a&verify=b',
      does(call('finish', 'd', { sha256: 'a', originalChecksum: 'b' }), 'finish'),
    ],
    ['discard?directory=d', does(call('discard', 'd', 'body'))],
    ['recover?directory=d&source=s', does(call('recover', { source: 's', directory: 'd' }))],
  ]);
});

t.test('a streaming request is refused with the reason', async (t) => {
  const f = new Fixture(t);
  const runtime = { listContainers: f.stub('list', () => ({ containers })), listPodSandbox: () => ({ items: [] }) };
  const send = await serve(f, { runtime });
  const headers = { Connection: 'Upgrade', Upgrade: 'SPDY/3.1', 'X-Stream-Protocol-Version': 'v1 , v2' };
  f.failNext('list');
  await checkCases(t, (path: string) => send(`GET /${path}`, headers), [
    ['exec/shop/web/main', answer(500, 'it broke')],
    ['exec/shop/web/other', answer(404, 'container not found ("other")')],
    ['exec/shop/web/main/as/root', answer(403, /^unable to upgrade: none of the protocols v1, v2 is served/)],
    ['exec/shop/web/main/by/root', noPage],
    ['exec/shop/web/main/as/root/x', noPage],
    ['attach/shop/web/main/as/root', noPage],
    ['other/shop/web', noPage],
    ['portForward/shop/web/main', noPage],
    ['portForward/shop/web', answer(404, 'pod does not exist')],
  ]);
});

t.test('only an exec as a named user can ask for file rights', (t) => {
  const f = new Fixture(t);
  const requestOf = async (path: string) => {
    const headers = {
      upgrade: 'websocket',
      'sec-websocket-key': btoa('0123456789abcdef'),
      'sec-websocket-version': '13',
    };
    const socket = new Duplex({ read: () => undefined, write: (_, __, done) => done() });
    f.failNext('exec');
    await answerUpgrade(
      fake({ runtime: { listContainers: () => ({ containers }) }, streaming: f.spies('exec') }),
      fake({ request: { method: 'GET', url: `/exec/shop/web/${path}`, headers }, socket, head: Buffer.of() }),
    );
    socket.destroy();
    return f.takeCalls()[0]?.args[0];
  };
  return checkCases(t, requestOf, [
    ['main?command=a&command=b&input=1', { container_id: 'RUNNING', cmd: ['a', 'b'], stdin: true, tty: false }],
    ['main?fileRights=true', { user: undefined, has_file_rights: undefined }],
    ['main/as/root?fileRights=true&tty=true', { user: 'root', has_file_rights: true, stdin: false, tty: true }],
    ['main/as/root', { user: 'root', has_file_rights: undefined }],
  ]);
});

t.test('the kubelet itself carries out the Docker commands start and signal', (t) => {
  const f = new Fixture(t);
  const run = async ({ words, ...streams }: { words: string[]; tty?: boolean; stdin?: boolean }) => {
    const attached = { stdin: f.spies('write', 'end'), stdout: Readable.from(['out']), ended: 3 };
    const streaming = { ...f.spies('signal'), attach: f.spy('attach', () => attached) };
    const program = await beginExec(
      fake(streaming),
      fake({ container_id: 'c', cmd: [dockerAnnotation, ...words], ...streams }),
    );
    return { output: await text(program.stdout), exitCode: await program.ended, calls: f.takeCalls() };
  };
  const attach = call('attach', { container_id: 'c', stdin: true, lossless: true });
  return checkCases(t, run, [
    [{ words: ['start'] }, { output: 'out', exitCode: 3, calls: [attach, call('write', '\n'), call('end')] }],
    [{ words: ['start'], stdin: true }, { calls: [attach, call('write', '\n')] }],
    [{ words: ['start'], tty: true }, { calls: [attach, call('write', '\x04')] }],
    [{ words: ['signal', 'hup'] }, { exitCode: 0, calls: [call('signal', { container_id: 'c', signal: 'SIGHUP' })] }],
    [{ words: ['signal', 'x'] }, fails('EXEC_FAILED', '"x" is not a signal')],
  ]);
});

/** Returns a WebSocket that records each message as a call of `send`, with its channel and its text. */
function openSocket(f: Fixture, protocol = '') {
  const send = (bytes: Buffer, ...rest: unknown[]) => {
    f.spy('send')(bytes[0], bytes.subarray(1).toString());
    rest.find((one) => typeof one === 'function')?.();
  };
  const socket = Object.assign(
    new EventEmitter(),
    { protocol, send, readyState: 1, OPEN: 1 },
    f.spies('pause', 'resume', 'close'),
  );
  return {
    socket: socket as unknown as WebSocket,
    receive: (channel: number, data: string) =>
      socket.emit('message', Buffer.concat([Buffer.of(channel), Buffer.from(data)])),
  };
}

const sent = (channel: number, content: string | RegExp) => call('send', channel, content);

t.test("a WebSocket client gets the output that it asked for, and the exit status in its protocol's form", (t) => {
  const f = new Fixture(t);
  const run = async ([protocol, query, exitCode]: [string, string, number?]) => {
    const program = fake<ConnectedProgram>({
      stdout: Readable.from(['out']),
      stderr: Readable.from(['err']),
      ended: Promise.resolve(exitCode ?? 0),
    });
    await joinProgram(
      websocketChannels(openSocket(f, protocol).socket, wantedStreams(new URLSearchParams(query))),
      exitCode === undefined ? Promise.reject(new Error('no program')) : Promise.resolve(program),
      f.clock,
    );
    await f.clock.advance(0);
    return f.takeCalls();
  };
  const close = call('close', 1000);
  const exitStatus = /"status":"Failure".*"reason":"NonZeroExitCode".*"causes":\[\{"reason":"ExitCode","message":"2"\}/;
  // As in Kubernetes, an empty message on the first channel tells the client that the connection is ready.
  return checkCases(t, run, [
    [
      ['v5.channel.k8s.io', 'output=1&error=true', 0],
      [sent(1, ''), sent(1, 'out'), sent(2, 'err'), sent(3, /"status":"Success"/), close],
    ],
    [
      ['v4.channel.k8s.io', 'error=1', 2],
      [sent(2, ''), sent(2, 'err'), sent(3, exitStatus), close],
    ],
    [
      ['v4.channel.k8s.io', 'error=1&tty=1'],
      [sent(3, ''), sent(3, /no program","reason":"InternalError"/), close],
    ],
    [
      ['channel.k8s.io', '', 2],
      [sent(3, ''), sent(3, /^command terminated with non-zero exit code/), close],
    ],
    [
      ['', '', 0],
      [sent(3, ''), close],
    ],
  ]);
});

t.test('a WebSocket client can resize, is slowed down by a full stdin, and leaves its program', async (t) => {
  const f = new Fixture(t);
  const { socket, receive } = openSocket(f);
  const channels = websocketChannels(socket, fake({ stdin: true }));
  const stdin = new Writable({ write: (_, __, done) => done() }).on('finish', f.spy('end stdin'));
  const ended = new Promise<number>(() => undefined);
  const program = fake<ConnectedProgram>({ ...f.spies('resize', 'leave'), stdin, stdout: new PassThrough(), ended });
  const callsAfter = async (step: () => unknown) => {
    step();
    await f.clock.advance(100);
    return f.takeCalls('pause', 'resume', 'resize', 'end stdin', 'leave');
  };
  await checkCases(t, callsAfter, [
    [() => receive(4, '{"Width":80,"Height":24}'), [], 'an early size is kept'],
    [() => receive(0, 'x'), [], 'a little input is buffered'],
    [() => receive(0, 'x'.repeat(200_000)), [call('pause')], 'much input pauses the client'],
    [
      () => joinProgram(channels, Promise.resolve(program), f.clock),
      [call('resize', { width: 80, height: 24 }), call('resume')],
      'the program starts',
    ],
    [() => receive(4, '{"Width":1,"Height":2}'), [call('resize', { width: 1, height: 2 })], 'a new size'],
    [() => receive(255, '\x01'), [], 'a client cannot close stdout'],
    [() => receive(255, '\0'), [call('end stdin')], 'a client closes stdin'],
    [() => receive(0, 'x'), [], 'later input is dropped'],
    [() => socket.emit('close'), [call('leave')], 'the client disconnects'],
  ]);
  for (const size of ['null', '{', '{"Width":1}', '{"Height":1}']) t.equal(parseSize(size), undefined, size);
});

t.test('each forwarded port has a data channel and an error channel, which begin with its number', async (t) => {
  const f = new Fixture(t);
  const { socket, receive } = openSocket(f);
  const connections: Record<number, PassThrough> = { 66: new PassThrough(), 67: new PassThrough() };
  const dial = async (port: number) => connections[port] ?? Promise.reject(new Error('refused'));
  const callsAfter = async (step: () => unknown) => {
    step();
    await f.clock.advance(0);
    return f.takeCalls('send', 'close');
  };
  const numbers = [65, 65, 66, 66, 67, 67].map((port, channel) => sent(channel, String.fromCharCode(port, 0)));
  await checkCases(t, callsAfter, [
    [() => forwardOverChannels(socket, [65, 66, 67], dial), [...numbers, sent(1, /forwarding 65: refused/)], 'open'],
    [() => receive(0, 'hello'), [], 'data for the refused port is dropped'],
    [() => receive(2, 'hello'), [sent(2, 'hello')], 'another port echoes'],
    [
      () => connections[67]?.destroy(new OperatingError('DIAL_FAILED', 'refused')),
      [sent(5, /forwarding 67: refused/)],
      'a late refusal',
    ],
    [() => socket.emit('close'), [call('close')], 'the client disconnects'],
  ]);
  t.strictSame([0, 1, 1.5, 65_535, 65_536].filter(isPort), [1, 65_535]);
});

t.test('a SPDY client must open as many streams as it has asked for, and its surplus streams are closed', (t) => {
  const f = new Fixture(t);
  const run = async (names: string) => {
    const streams = names.split(' ').map((name) => {
      const stream = new Duplex({
        read: () => undefined,
        write(bytes, _, done) {
          f.spy(name)(String(bytes));
          done();
        },
      });
      for (const piece of ['{"Width":1,"Height":1}\n{}\n{"Width":2,"Height":2}\n{"Width":3,', '"Height":3}', '\n'])
        setImmediate(() => stream.push(piece));
      return Object.assign(stream, { headers: new Map([['streamtype', name]]) });
    });
    const channels = await spdyChannels(
      fake({ streams: streams as never, ...f.spies('close') }),
      fake({ stdout: true, tty: true }),
      f.clock,
    );
    channels?.onResize(f.spy('resize'));
    await f.clock.advance(0);
    channels?.finish(fake({ status: 'Success' }));
    await f.clock.advance(0);
    const states = streams.map((one) => (one.destroyed ? 'destroyed' : one.writableEnded ? 'ended' : 'open'));
    streams[0]?.emit('close');
    return {
      states,
      calls: f.takeCalls(),
      hasStderr: channels?.stderr !== undefined,
      noticesDisconnect: channels?.signal.aborted,
    };
  };
  const end = [call('error', '{"status":"Success"}'), call('close')];
  return checkCases(t, run, [
    [
      'error other stdout stdout resize stdin',
      {
        states: ['ended', 'destroyed', 'ended', 'destroyed', 'ended', 'destroyed'],
        calls: [call('resize', { width: 2, height: 2 }), call('resize', { width: 3, height: 3 }), ...end],
        noticesDisconnect: true,
      },
    ],
    ['error stdout stderr', { states: ['ended', 'ended', 'ended'], calls: end, hasStderr: false }],
    ['error stdout', { calls: [call('close')] }],
    ['stdin stdout resize', { calls: [call('close')] }],
  ]);
});
