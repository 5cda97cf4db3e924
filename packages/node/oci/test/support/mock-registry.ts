/**
 * A registry with switchable habits, which imitate public registries. It listens on four ports: for the registry, for a
 * name that redirects to it, for its blob storage, and for a second token server.
 */
import { once } from 'node:events';
import { type IncomingMessage, type ServerResponse, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { Test } from 'tap';
import { type Clock, systemClock } from '@flotilla/base';
import { mediaTypes, sha256 } from './library.ts';

export const habitChoices = {
  auth: [
    'none',
    'basic', // private ECR
    'bearer', // anonymous tokens, as at Docker Hub, GHCR and Quay
    'private bearer', // Harbor; its token server refuses OAuth's POST
    'access_token', // OAuth's name for the token, and a challenge without a scope, as at GAR
    'one scope', // ECR Public, which answers a stale token with 400
    'moved token server',
  ],
  head: ['digest', 'no digest', 'not allowed'],
  blobs: ['inline', 'presigned', 'relative redirect'],
  front: ['none', 'redirect'], // registry.k8s.io
  outage: ['none', 'one 503', 'one 429', 'broken layer', 'rate limit', 'down', 'token server down', 'policy'],
} as const;

export type Habits = {
  -readonly [Name in keyof typeof habitChoices]?: (typeof habitChoices)[Name][number] | undefined;
};

export const credential = { username: 'alice', password: 'made-up' };
const basic = `Basic ${btoa(`${credential.username}:${credential.password}`)}`;
const tokenSeconds = 60;

export const isPrivate = ({ auth }: Habits): boolean => auth === 'basic' || auth === 'private bearer';

interface Call {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly url: URL;
  readonly body: Buffer;
}

const refuse = ({ response }: Call, status: number, message: string, headers = {}) =>
  response
    .writeHead(status, { 'content-type': 'application/json', ...headers })
    .end(JSON.stringify({ errors: [{ code: 'DENIED', message }] }));
const redirect = ({ response }: Call, location: string, status = 307) => response.writeHead(status, { location }).end();

export type MockRegistry = Awaited<ReturnType<typeof startMockRegistry>>;

export async function startMockRegistry(t: Test, habits: Habits, clock: Clock = systemClock) {
  const content = new Map<string, Buffer>();
  const tokens = new Map<string, { readonly scopes: string; readonly untilMs: number }>();
  const log: { method: string; kind: string; status: number; headers: IncomingMessage['headers'] }[] = [];
  /** The requests that brought the credential to a host that it does not belong to. */
  const leaks: string[] = [];
  const suffered = new Set<string>();
  const isFirst = (what: string): boolean => !suffered.has(what) && Boolean(suffered.add(what));

  const listen = async (serve: (call: Call) => unknown, isForeign: () => boolean): Promise<string> => {
    const server = createServer((request, response) => {
      const { method = '', headers, url = '' } = request;
      const kind = /manifests|uploads|blobs|token/.exec(url)?.[0] ?? 'other';
      void buffer(request).then(
        (body) => {
          if (isForeign() && (headers.authorization === basic || body.includes(credential.password))) leaks.push(url);
          serve({ request, response, url: new URL(url, 'http://mock'), body });
          log.push({ method, kind, status: response.statusCode, headers });
        },
        () => response.destroy(),
      );
    });
    server.on('clientError', (_, socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'));
    t.teardown(() => server.close().closeAllConnections());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  };

  const issueToken = (call: Call) => {
    const { request, response, url, body } = call;
    if (habits.outage === 'token server down') return refuse(call, 503, 'maintenance');
    if (habits.auth === 'private bearer' && request.method === 'POST') return refuse(call, 405, 'use GET');
    if (habits.auth === 'private bearer' && request.headers.authorization !== basic) return refuse(call, 401, 'log in');
    const token = `token-${Math.random()}`;
    const scopes = [...url.searchParams.getAll('scope'), new URLSearchParams(body.toString()).get('scope')].join(' ');
    tokens.set(token, { scopes, untilMs: clock.monotonicMs() + tokenSeconds * 1000 });
    const names = habits.auth === 'access_token' ? { access_token: token } : { token, access_token: token };
    return response.end(JSON.stringify({ ...names, expires_in: tokenSeconds }));
  };

  /** Answers and returns a response if the request is not authorized. */
  const challenge = (call: Call, repository: string | undefined) => {
    const { method = '', headers } = call.request;
    const { auth = 'none' } = habits;
    if (auth === 'none' || (auth === 'basic' && headers.authorization === basic)) return undefined;
    if (auth === 'basic') return refuse(call, 401, 'log in', { 'www-authenticate': 'Basic realm="mock"' });
    const token = tokens.get(headers.authorization?.replace('Bearer ', '') ?? '');
    const isValid = token !== undefined && token.untilMs > clock.monotonicMs();
    if (auth === 'one scope' && headers.authorization && !isValid) return refuse(call, 400, 'the token is invalid');
    const isWrite = !['GET', 'HEAD'].includes(method);
    // Docker Hub and Quay hide a repository that does not exist yet from a token that can't create it.
    const needsPush = isWrite || !content.has(`repository ${repository}`);
    const grants = new RegExp(`repository:${repository}:${needsPush ? '(pull,)?push' : 'pull'}`);
    if (isValid && (auth === 'one scope' || repository === undefined || grants.test(token.scopes))) return undefined;
    const scope = auth === 'one scope' ? 'aws' : `repository:${repository}:${isWrite ? 'pull,push' : 'pull'}`;
    const asked = auth === 'access_token' || repository === undefined ? '' : `,scope="${scope}"`;
    const header = `Bearer realm="http://${own}/token",service="mock"${asked}${isValid ? ',error="insufficient_scope"' : ''}`;
    return refuse(call, 401, 'authentication required', { 'www-authenticate': header });
  };

  const serveManifest = (call: Call, bytes: Buffer) => {
    const { method, headers } = call.request;
    const type = bytes.includes('"manifests"') ? mediaTypes.index : mediaTypes.manifest;
    if (!headers.accept?.includes(type)) return refuse(call, 404, 'the Accept header does not list the type');
    if (habits.outage === 'policy') return refuse(call, 412, 'the image has critical vulnerabilities');
    if (method === 'HEAD' && habits.head === 'not allowed') return refuse(call, 405, 'use GET');
    if (method === 'GET' && habits.outage === 'rate limit')
      return refuse(call, 429, 'You have reached your pull rate limit', { 'retry-after': '3600' });
    const digest = habits.head !== 'no digest' && { 'docker-content-digest': sha256(bytes) };
    return call.response.writeHead(200, { 'content-type': type, 'content-length': bytes.length, ...digest }).end(bytes);
  };

  const serveBlob = ({ request, response }: Call, bytes: Buffer) => {
    const start = Number(/\d+/.exec(request.headers.range ?? '')?.[0] ?? 0);
    const range = start > 0 && { 'content-range': `bytes ${start}-${bytes.length - 1}/${bytes.length}` };
    response.writeHead(range ? 206 : 200, { 'content-length': bytes.length - start, ...range });
    const breaks =
      habits.outage === 'broken layer' && request.method === 'GET' && bytes.length > 1000 && isFirst('layer');
    return breaks
      ? response.write(bytes.subarray(0, 500), () => response.socket?.end())
      : response.end(bytes.subarray(start));
  };

  const upload = (call: Call, repository: string, id: string) => {
    const { request, response, url, body } = call;
    const bytes = Buffer.concat([content.get(`upload ${id}`) ?? Buffer.alloc(0), body]);
    const next = String(Math.random()).slice(2);
    const location = `/v2/${repository}/blobs/uploads/${next}?_state=a%3D`;
    if (request.method !== 'POST' && url.searchParams.get('_state') !== 'a=')
      return refuse(call, 400, 'the state is missing');
    content.set(request.method === 'PUT' ? sha256(bytes) : `upload ${next}`, bytes);
    if (request.method !== 'PUT')
      return response.writeHead(202, { location, range: `0-${Math.max(0, bytes.length - 1)}` }).end();
    return sha256(bytes) === url.searchParams.get('digest')
      ? response.writeHead(201).end()
      : refuse(call, 400, 'wrong digest');
  };

  const serveRegistry = (call: Call) => {
    const { request, url, body } = call;
    const { outage, blobs } = habits;
    if (!request.headers['user-agent']) return refuse(call, 403, 'the firewall wants a User-Agent');
    if (url.pathname === '/token')
      return habits.auth === 'moved token server'
        ? redirect(call, `http://${tokenServer}${request.url}`)
        : issueToken(call);
    if (url.pathname.startsWith('/downloads/')) return serveBlob(call, content.get(url.pathname.slice(11)) ?? body);
    const [, repository, kind, reference = ''] =
      /^\/v2\/(.+?)\/(manifests|blobs\/uploads|blobs)\/(.*)/.exec(url.pathname) ?? [];
    if (outage === 'down' || (outage === 'one 503' && kind && isFirst('503'))) return refuse(call, 503, 'maintenance');
    if (outage === 'one 429' && kind && isFirst('429')) return refuse(call, 429, 'slow down', { 'retry-after': '0' });
    if (challenge(call, repository)) return undefined;
    if (repository === undefined) return call.response.end('{}');
    if (kind === 'blobs/uploads') return upload(call, repository, reference);
    if (request.method === 'PUT') {
      publish(`${repository}:${reference}`, [body]);
      return call.response.writeHead(201, { 'docker-content-digest': sha256(body) }).end();
    }
    const bytes = content.get(reference) ?? content.get(`${repository}:${reference}`);
    if (!bytes) return refuse(call, 404, 'unknown');
    if (kind === 'manifests') return serveManifest(call, bytes);
    if (blobs === 'presigned') return redirect(call, `http://${storage}/${reference}?X-Signature=a%2Fb`);
    return blobs === 'relative redirect' ? redirect(call, `/downloads/${reference}`, 302) : serveBlob(call, bytes);
  };

  /** As S3 does, it refuses a request that has both a signature and another credential. */
  const serveStorage = (call: Call) =>
    call.request.headers.authorization === undefined && call.url.search === '?X-Signature=a%2Fb'
      ? serveBlob(call, content.get(call.url.pathname.slice(1)) ?? call.body)
      : refuse(call, 400, 'only one way to authenticate is allowed');

  /** Stores blobs, and tags the first. */
  const publish = (name: string, blobs: readonly Buffer[]): void => {
    for (const bytes of blobs) content.set(sha256(bytes), bytes);
    for (const key of [name, `repository ${name.split(':')[0]}`]) content.set(key, blobs[0] ?? Buffer.alloc(0));
  };

  const own: string = await listen(serveRegistry, () => habits.front === 'redirect');
  const front = await listen(
    (call) => redirect(call, `http://${own}${call.request.url}`),
    () => false,
  );
  // Go passes a credential on to another port of the same host, so these two get another name.
  const storage: string = (await listen(serveStorage, () => true)).replace('127.0.0.1', 'localhost');
  const tokenServer: string = (await listen(issueToken, () => true)).replace('127.0.0.1', 'localhost');
  return {
    host: habits.front === 'redirect' ? front : own,
    habits,
    content,
    tokens,
    log,
    leaks,
    publish,
    /** Returns the number of requests that Docker Hub would count: those that download a manifest. */
    counted: () =>
      log.filter(({ method, kind, status }) => method === 'GET' && kind === 'manifests' && [200, 429].includes(status))
        .length,
  };
}
