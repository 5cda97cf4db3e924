/**
 * This file serves the Swarm part of the Docker Engine API. The server is stateless and has no permissions of its own:
 * it translates each request into a few Kubernetes API calls with the user's client.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { hostname } from 'node:os';
import { ApiError, type ApiClient } from '@flotilla/api-client';
import type { RestConnection } from '@flotilla/api-client/rest';
import { type Clock, errorMessageOf, systemClock } from '@flotilla/base';
import { type Call, type Collection, EngineError } from './engine-api.ts';
import { streamLogs } from './logs.ts';
import { listNodes, nodes } from './nodes.ts';
import { services } from './services.ts';
import { storedCollection } from './stored.ts';
import { tasks } from './tasks.ts';

interface EngineOptions {
  /**
   * Returns the user's client and connection. It is called for each request, so that changes to the kubeconfig take
   * effect.
   */
  readonly connect: () => Promise<{ readonly client: ApiClient; readonly connection: RestConnection }>;
  /** Flotilla's version. */
  readonly version: string;
  /** Default: the system's clock. */
  readonly clock?: Clock;
}

const apiVersions = { ApiVersion: '1.47', MinAPIVersion: '1.41' };
/**
 * The maximum size of a request body. It must fit the largest Swarm config, which is 1,000 KB before base64 encoding.
 */
const bodyMaxBytes = 2 ** 21;

const collections = new Map<string, Collection>([
  ['services', services],
  ['tasks', tasks],
  ['nodes', nodes],
  ['secrets', storedCollection('secret')],
  ['configs', storedCollection('config')],
  ['networks', storedCollection('network')],
]);

export function engineListener(options: EngineOptions): RequestListener {
  return (request, response) => {
    response.setHeaders(
      new Headers({ 'api-version': apiVersions.ApiVersion, ostype: 'linux', swarm: 'active/manager' }),
    );
    serve(request, response, options).catch((error: unknown) => {
      if (response.headersSent) response.destroy();
      else send(response, httpStatusOf(error), { message: errorMessageOf(error) });
    });
  };
}

function httpStatusOf(error: unknown): number {
  if (error instanceof EngineError) return error.httpStatus;
  if (error instanceof SyntaxError) return 400;
  return (error instanceof ApiError ? error.status.code : undefined) ?? 500;
}

function send(response: ServerResponse, status: number, body: unknown): void {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}

async function serve(
  request: IncomingMessage,
  response: ServerResponse,
  { connect, version, clock = systemClock }: EngineOptions,
): Promise<void> {
  const { pathname, searchParams: query } = new URL(request.url ?? '', 'http://engine');
  const [, first = '', ref, verb] = pathname
    .replace(/^\/v[\d.]+\//, '/')
    .split('/')
    .map(decodeURIComponent);
  if (first === '_ping') return void response.end('OK');
  if (first === 'version') return send(response, 200, versionOf(version));
  // The response contains no digest, so that `docker` leaves the image name unchanged. The nodes resolve the name
  // later.
  if (first === 'distribution') return send(response, 200, { Descriptor: {}, Platforms: [] });
  const collection = collections.get(first);
  if (!collection && first !== 'info') throw notServed(first);
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  const { client, connection } = await connect();
  const registryAuth = request.headersDistinct['x-registry-auth']?.[0];
  const call: Call = { client, query, body: await bodyOf(request), registryAuth, signal: closed.signal, clock };
  if (!collection) return send(response, 200, await infoOf(call, version));
  if (verb === 'logs' && ref && (first === 'services' || first === 'tasks'))
    return await streamLogs(call, { of: first, ref, connection, response });
  const [status, answer] = dispatch(call, collection, { method: request.method, ref, verb });
  if (!answer) throw new EngineError(501, `${request.method} ${pathname} is not served`);
  send(response, status, await answer);
}

interface Route {
  readonly method: string | undefined;
  readonly ref: string | undefined;
  readonly verb: string | undefined;
}

function dispatch(
  call: Call,
  collection: Collection,
  { method, ref, verb }: Route,
): readonly [number, Promise<unknown> | undefined] {
  if (method === 'GET' && !verb) return [200, ref ? collection.inspect(call, ref) : collection.list(call)];
  if (method === 'POST' && ref === 'create' && !verb) return [201, collection.create?.(call)];
  if (method === 'POST' && ref && verb === 'update') return [200, collection.update?.(call, ref)];
  return [204, method === 'DELETE' && ref && !verb ? collection.remove?.(call, ref) : undefined];
}

function notServed(first: string): EngineError {
  const advice: Readonly<Record<string, string>> = {
    swarm: 'add and remove machines with `flotilla init`, `flotilla join` and `flotilla leave`',
    images: 'use `flotilla image`',
    build: 'use `flotilla image build`',
  };
  const instead = Object.hasOwn(advice, first)
    ? advice[first]
    : 'use `docker service`, `flotilla compose` or `kubectl`';
  return new EngineError(
    501,
    `Flotilla serves only the Swarm part of Docker's API, and /${first} is not served: ${instead}`,
  );
}

async function bodyOf(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes <= bodyMaxBytes) chunks.push(chunk);
  }
  if (bytes > bodyMaxBytes) throw new EngineError(413, 'the request is larger than 2 MiB');
  return bytes === 0 ? undefined : JSON.parse(Buffer.concat(chunks).toString());
}

function versionOf(Version: string): object {
  const details = { ...apiVersions, Os: 'linux', Arch: process.arch === 'x64' ? 'amd64' : process.arch };
  return {
    ...details,
    Version,
    Platform: { Name: 'Flotilla' },
    Components: [{ Name: 'Flotilla', Version, Details: details }],
  };
}

async function infoOf(call: Call, version: string): Promise<object> {
  // Ignore a 403 from listing the Nodes. `docker stack deploy` always requests /info first, which must also work for a
  // user who has access only to the `swarm` namespace.
  const all = await listNodes(call).catch((error: unknown) => {
    if (httpStatusOf(error) === 403) return [];
    throw error;
  });
  const managers = all.filter(({ spec }) => spec.Role === 'manager');
  const self = (all.find(({ node }) => node.metadata.name === hostname().toLowerCase()) ?? managers[0])?.node.metadata
    .name;
  return {
    Name: self,
    OSType: 'linux',
    OperatingSystem: 'Flotilla',
    ServerVersion: version,
    Swarm: {
      NodeID: self,
      LocalNodeState: 'active',
      ControlAvailable: true,
      Nodes: all.length,
      Managers: managers.length,
    },
  };
}
