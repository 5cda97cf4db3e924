/**
 * A registry on `localhost` that uses the image store as its storage.
 *
 * Anyone who can push to it controls the code that pods run. So it serves only this process's user, and root, because
 * Docker's daemon pushes as root. The kernel reports which user owns a connection, so clients need no login.
 */
import { once } from 'node:events';
import { type IncomingMessage, type ServerResponse, createServer } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { type Clock, errorCodeOf, limitConnections, errorMessageOf, tolerateAsync } from '@flotilla/base';
import { peerUid } from '@flotilla/linux';
import { isLocalhost } from '../registry/settings.ts';
import { NoSpaceError } from '../store/free-space.ts';
import { openImageStore } from '../store/image-store.ts';
import { type Answer, type Registry, answerRequest, jsonAnswer } from './distribution-api.ts';
import { RegistryError } from './registry-error.ts';
import { createUploads } from './uploads.ts';

export interface RegistryServerOptions {
  /** The image store's directory. */
  readonly directory: string;
  /** The port to listen on. 0 picks a free port. */
  readonly port: number;
  readonly clock: Clock;
}

export interface RegistryServer {
  readonly port: number;
  close(): Promise<void>;
}

/**
 * Starts the registry on `127.0.0.1` and `::1`.
 * @throws Error `EADDRINUSE` if the port is in use
 */
export async function startRegistryServer({ directory, port, clock }: RegistryServerOptions): Promise<RegistryServer> {
  const store = openImageStore(directory);
  const uploads = createUploads(store, clock);
  const serving = new Set<Promise<unknown>>();
  const onRequest = (request: IncomingMessage, response: ServerResponse): void => {
    const host = `localhost:${request.socket.localPort}`;
    const served = serve({ store, uploads, clock, host }, request, response)
      .catch(() => response.destroy())
      .finally(() => serving.delete(served));
    serving.add(served);
  };
  // The request timeout is disabled, because a layer upload may take arbitrarily long.
  const [ipv4, ipv6] = [createServer({ requestTimeout: 0 }, onRequest), createServer({ requestTimeout: 0 }, onRequest)];
  const connections = [ipv4, ipv6].map((server) => limitConnections(server, { name: 'registry' }));
  const close = async (): Promise<void> => {
    for (const server of [ipv4, ipv6]) server.close();
    for (const some of connections) some.destroyAll();
    await Promise.all(serving);
    uploads.close();
  };
  try {
    await once(ipv4.listen(port, '127.0.0.1'), 'listening');
    const bound = (ipv4.address() as AddressInfo).port;
    // Listen on `::1` too. Otherwise another user could listen there and impersonate `localhost` for clients that try
    // IPv6 first.
    await tolerateAsync(['EADDRNOTAVAIL', 'EAFNOSUPPORT'], () => once(ipv6.listen(bound, '::1'), 'listening'));
    return { port: bound, close };
  } catch (error) {
    await close();
    throw error;
  }
}

async function serve(registry: Registry, request: IncomingMessage, response: ServerResponse): Promise<void> {
  let answer: Answer;
  try {
    authorize(request);
    answer = await answerRequest(registry, request);
  } catch (error) {
    const { status, code, message } = registryErrorOf(error);
    answer = jsonAnswer(status, { errors: [{ code, message }] });
    request.resume();
  }
  const { status, headers, body } = answer;
  response.setHeader('docker-distribution-api-version', 'registry/2.0');
  if (typeof body !== 'function')
    response.writeHead(status, { ...headers, 'content-length': body?.length ?? 0 }).end(body);
  else await pipeline(request.method === 'HEAD' ? [] : body(), response.writeHead(status, headers));
}

const owners = new WeakMap<Socket, number | undefined>();

function authorize({ socket, headers }: IncomingMessage): void {
  // Reject requests from web pages, because the user's browser runs with the user's uid and would pass the uid check. A
  // page's writes carry an Origin header and its reads a Sec-Fetch-Site header. After DNS rebinding, its Host header is
  // not localhost.
  const isFromPage = headers.origin !== undefined || (headers['sec-fetch-site'] ?? 'none') !== 'none';
  if (isFromPage || !isLocalhost(headers.host ?? ''))
    throw new RegistryError('DENIED', 'this registry is served only as localhost, and not to web pages');
  // Reject proxied requests. A proxy that runs as the user or as root, such as the cluster's ingress, would let all its
  // clients pass the uid check.
  if (headers['x-forwarded-for'] !== undefined || headers.forwarded !== undefined)
    throw new RegistryError('DENIED', 'this registry is not served through a proxy: connect to it directly');
  if (!owners.has(socket)) owners.set(socket, peerUid(socket));
  const uid = owners.get(socket);
  if (uid === undefined || (uid !== 0 && uid !== process.getuid?.()))
    throw new RegistryError('DENIED', 'only the user who runs the cluster may use its registry');
}

function registryErrorOf(error: unknown): RegistryError {
  if (error instanceof RegistryError) return error;
  if (error instanceof NoSpaceError) return new RegistryError('SIZE_INVALID', error.message);
  if (errorCodeOf(error) === 'IMAGE_NAME_INVALID') return new RegistryError('NAME_INVALID', errorMessageOf(error));
  return new RegistryError(
    errorCodeOf(error) === 'IMAGE_PULL_FAILED' ? 'MANIFEST_INVALID' : 'UNKNOWN',
    errorMessageOf(error),
  );
}
