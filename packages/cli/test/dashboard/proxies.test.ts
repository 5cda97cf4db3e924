/**
 * Tests the commands that let another program use a kubeconfig's permissions: `flotilla dashboard` for a browser, and
 * `flotilla docker-env` for the Docker CLI.
 */
import { failure, output, start } from '../support/flotilla.ts';
import { once } from 'node:events';
import { chmodSync, existsSync, readFileSync, statSync } from 'node:fs';
import { type IncomingMessage, type RequestOptions, request } from 'node:http';
import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { WebSocket, WebSocketServer } from 'ws';
import { buildListObject, refuse, serveApi } from '../support/api.ts';
import { home, write } from '../support/home.ts';

async function send(url: string, options: RequestOptions = {}, body?: string) {
  const [response] = (await once(request(url, { agent: false, ...options }).end(body), 'response')) as [
    IncomingMessage,
  ];
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

async function openDashboard(t: Test, flags = '') {
  const api = await serveApi(t, { hasTls: true });
  const page = (_: unknown, response: { setHeader(name: string, value: string): unknown }) => {
    for (const name of ['content-security-policy', 'etag', 'set-cookie', 'x-etag', 'etag-x'])
      response.setHeader(name, 'own');
    return 'page';
  };
  for (const path of ['/dashboard/', '/pod']) api.routes.set(path, page);
  const command = start(`dashboard${flags}`);
  t.teardown(command.pressCtrlC);
  const [, root = '', place] = await command.printed(
    /^(http:\/\/127\.0\.0\.1:\d+\/[\w-]{22})\/dashboard\/(.*)\n\nAnyone who has this link has your permissions/,
  );
  return { api, command, root, place };
}

void t.test(
  "the dashboard proxy forwards requests with the kubeconfig's credential, and passes on only an allowlist of headers",
  async (t) => {
    const { api, root, place, command } = await openDashboard(t, ' -n shop');
    t.equal(place, '#/?namespace=shop');
    const headers = {
      accept: 'a/b',
      authorization: 'Bearer mine',
      cookie: 'c',
      'impersonate-user': 'admin',
      'x-accept': 'x',
      'accept-x': 'x',
    };
    const pod = await send(`${root}/pod?a=b`, { method: 'POST', headers }, '{"sent":true}');
    const { headers: forwarded = {}, ...sent } = api.requests.at(-1) ?? {};
    t.strictSame(sent, { method: 'POST', path: '/pod', query: { a: 'b' }, body: { sent: true } });
    t.strictSame(
      Object.keys(headers).map((name) => forwarded[name]),
      ['a/b', 'Bearer secret-token', undefined, undefined, undefined, undefined],
    );
    t.hasStrict(pod, {
      status: 200,
      body: 'page',
      headers: {
        etag: 'own',
        'content-security-policy': "default-src 'none'; sandbox",
        'referrer-policy': 'no-referrer',
        'x-content-type-options': 'nosniff',
      },
    });
    t.notMatch(Object.keys(pod.headers).join(), /cookie|x-etag|etag-x/);
    t.equal(
      (await send(`${root}/dashboard/`)).headers['content-security-policy'],
      'own',
      'only the dashboard itself may run scripts',
    );
    t.equal((await send(`${root}/absent`)).status, 404);

    api.server.close().closeAllConnections();
    t.match(await send(`${root}/pod`), { status: 502, body: /^The API server does not answer: ./ });
    t.equal((await command.pressCtrlC()).code, 0);
    await t.rejects(send(`${root}/pod`), { code: 'ECONNREFUSED' });
  },
);

void t.test(
  "the dashboard proxy forwards neither requests nor WebSockets whose path lacks the link's secret",
  async (t) => {
    const { api, root, place } = await openDashboard(t);
    const { origin } = new URL(root);
    const seen: unknown[] = [];
    new WebSocketServer({ server: api.server, path: '/watch' }).on('connection', (socket, { headers }) => {
      seen.push(headers.authorization);
      socket
        .on('message', (message: Buffer) => socket.send(`echo ${message.toString()}`))
        .on('close', () => api.server.emit('ended'));
    });
    api.requests.length = 0;
    for (const path of ['/', '/dashboard/', `/${'a'.repeat(22)}/dashboard/`])
      t.match(await send(origin + path), {
        status: 403,
        headers: { 'content-type': 'text/plain' },
        body: /^This link is not valid.*`flotilla dashboard` prints a new one/,
      });
    for (const url of [`${origin}/watch`, `${root}/refused`])
      await t.rejects(once(new WebSocket(url), 'open'), { code: 'ECONNRESET' });
    t.strictSame([place, api.requests, seen], ['', [], []]);

    const socket = new WebSocket(`${root}/watch`, 'v5.channel.k8s.io');
    await once(socket, 'open');
    socket.send('hello');
    t.strictSame(
      [String(await once(socket, 'message').then(([message]: unknown[]) => message)), socket.protocol, seen],
      ['echo hello', 'v5.channel.k8s.io', ['Bearer secret-token']],
    );
    socket.terminate();
    await once(api.server, 'ended');
  },
);

void t.test(
  'flotilla dashboard explains its failure if the add-on is disabled, the port is taken or the server URL is unsupported',
  async (t) => {
    const { routes, port, kubeconfig, url } = await serveApi(t, { hasTls: true });
    routes.set('/dashboard/', (_, response) => void response.writeHead(503).end('the add-on is disabled'));
    t.equal(await failure('dashboard'), 'the add-on is disabled');
    t.match(
      await failure(`dashboard --port ${port}`),
      /^the dashboard can't listen \(.*EADDRINUSE.*\): choose another --port$/,
    );
    const withServer = (server: string) =>
      `dashboard --kubeconfig ${write('other', readFileSync(kubeconfig, 'utf8').replace(url, server))}`;
    t.match(await failure(withServer('http://127.0.0.1:1')), /must begin with https:\/\/$/);
    t.match(await failure(withServer(`${url}/prefix`)), /must have no path$/);
  },
);

async function serveSwarm(t: Test) {
  const api = await serveApi(t);
  for (const scope of ['', 'namespaces/default/'])
    api.routes.set(`/apis/compose.flotilla.dev/v1alpha1/${scope}stackservices`, buildListObject());
  return api;
}

const socketIn = (line: string): string => /^export DOCKER_HOST='unix:\/\/(.*\.sock)'\n$/.exec(line)?.[1] ?? '';

void t.test('docker-env serves the Swarm API on a private Unix socket until docker-env --stop is run', async (t) => {
  const { keys, routes } = await serveSwarm(t);
  routes.set('/version', {});
  const engine = start('docker-env --foreground');
  const [line] = await engine.printed(/.*\n/);
  const socketPath = socketIn(line);
  t.strictSame(
    [dirname(socketPath), statSync(dirname(socketPath)).mode & 0o777],
    [`${home}/run/flotilla-docker-${process.getuid?.()}`, 0o700],
  );
  t.equal((await keys('Namespace')).length, 1);
  t.match(await send('http://docker/_ping', { socketPath }), { status: 200, body: 'OK' });
  for (const [method, path] of [
    ['GET', '/flotilla/stop'],
    ['POST', '/other'],
  ])
    t.equal((await send(`http://docker${path}`, { socketPath, method })).status !== 200, true);
  t.equal(await output('docker-env'), line, 'a server that runs is used again');
  t.equal(
    await failure('docker-env --foreground'),
    `${socketPath} is served already: \`flotilla docker-env --stop\` ends that`,
  );
  t.equal(await output('docker-env --stop'), 'unset DOCKER_HOST\n');
  t.strictSame([(await engine.ended).code, existsSync(socketPath)], [0, false]);
});

void t.test(
  'docker-env starts its server in the background, and reports the reason if the server fails to start',
  async (t) => {
    const { kubeconfig, routes } = await serveSwarm(t);
    const command = process.argv[1] ?? '';
    routes.set('POST /api/v1/namespaces', refuse(403, 'Forbidden'));
    write(command, 'console.error(...process.argv.slice(2));');
    const [, socketPath = '', args] =
      /^the server of (\S+) did not start: (.*)$/.exec(await failure('docker-env')) ?? [];
    t.equal(args, `docker-env --foreground --kubeconfig ${kubeconfig}`);
    write(
      command,
      `require('http').createServer(({ method }, response) => method === 'POST' ? process.exit() : response.end()).listen('${socketPath}');`,
    );
    t.equal(socketIn(await output('docker-env')), socketPath);
    await output('docker-env --stop');
    t.strictSame([existsSync(socketPath), existsSync(`${socketPath}.log`)], [false, false]);

    routes.set('POST /api/v1/namespaces', refuse(400, 'BadRequest'));
    t.equal(await failure('docker-env'), 'BadRequest');
    chmodSync(dirname(socketPath), 0o750);
    t.match(await failure('docker-env'), /must be a directory that only you can enter/);
  },
);
