/**
 * Implements the kubelet's HTTPS server. It serves logs, health, resource usage, the list of pods, the files of
 * volumes, exec, attach and port forwarding. Clients of this server can run programs, so `access` authenticates and
 * authorizes every request.
 */
import { createServer, type Server } from 'node:https';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { type Pod, gitVersion } from '@flotilla/api';
import {
  type Clock,
  type Logger,
  errorCodeOf,
  limitConnections,
  errorMessageOf,
  tlsHandshakeTimeoutMs,
  stringifyExactJson,
} from '@flotilla/base';
import {
  type FlagValues,
  type HealthMetrics,
  type Metrics,
  createDebugPages,
  expositionType,
} from '@flotilla/base/metrics';
import type { RuntimeService, StatsService, StreamingService } from '@flotilla/cri';
import { oneHandshake } from '@flotilla/wire';
import { cadvisorMetrics, resourceMetrics } from '../stats/exposition.ts';
import { probeMetrics, type PodProbeCount } from '../stats/own-metrics.ts';
import { buildStatsSummary } from '../stats/summary.ts';
import type { Usage } from '../stats/usage.ts';
import type { Access } from './access.ts';
import { HttpProblem } from './http-problem.ts';
import { type LogRoute, serveLog } from './log-route.ts';
import { serveNodeLog } from './node-log-route.ts';
import { answerUpgrade, refuseUpgrade, type Upgrade } from './upgrades.ts';
import { type VolumeService, serveVolumes } from './volume-routes.ts';

export interface KubeletServerOptions {
  readonly host: string;
  /** The port to listen on. 0 picks a free port. */
  readonly port: number;
  readonly tls: KubeletTls;
  readonly access: Access;
  readonly runtime: RuntimeService;
  readonly streaming: StreamingService;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the pods of the node, which are served at `/pods`. */
  pods(): readonly Pod[];
  readonly replicas?: LogRoute['replicas'];
  readonly nodeName: string;
  /** The directory that acts as the node's /var/log. Default: `/logs/` is not served. */
  readonly logDirectory?: string | undefined;
  readonly usage: Usage;
  readonly volumes: VolumeService;
  readonly stats: StatsService;
  readonly metrics: Metrics;
  readonly slis: HealthMetrics;
  probeCounts(): readonly PodProbeCount[];
  /** The kubelet's configuration, which is served at `/configz`. */
  readonly configuration: object;
  /** The flags that `/flagz` lists. Default: none. */
  readonly flags?: FlagValues | undefined;
  /** Measures the node and returns the response body for `/flotilla/report`. Default: that path is not served. */
  readonly report?: (query: URLSearchParams) => Promise<object>;
}

/** The TLS certificate, key and client CA of the kubelet's server, in PEM format. */
export interface KubeletTls {
  /**
   * The serving certificate. Undefined while the kubelet waits for its first certificate, and every connection fails
   * until then.
   */
  readonly cert: string | Buffer | undefined;
  readonly key: string | Buffer | undefined;
  /** The CA bundle that verifies client certificates. */
  readonly clientCa: string | Buffer;
}

export interface KubeletServer {
  readonly port: number;
  /** Replaces the serving certificate and key, given in PEM format. Only new connections are affected. */
  useCertificate(pair: { readonly certificate: string; readonly key: string }): void;
  close(): Promise<void>;
}

/**
 * The keep-alive timeout of the server. It is the same as in Kubernetes, and far longer than the API server keeps an
 * idle connection. With Node's default, the server closes an idle connection only one second after the client would
 * have. A kubelet that stalled for longer than that could close a connection on which a new request is waiting.
 */
const idleTimeoutMs = 90_000;
/** Leaves room for the longest request that the API server accepts. The command of an exec is part of its URL. */
const maxHeaderSize = 80 * 1024;

/**
 * Starts the kubelet's HTTPS server. If it cannot listen, it rejects with a Node.js system error, e.g. `EADDRINUSE`.
 */
export async function startKubeletServer(options: KubeletServerOptions): Promise<KubeletServer> {
  const { cert, key, clientCa } = options.tls;
  // Request a client certificate but do not require one, because a client may authenticate with a token instead.
  const common = {
    ca: clientCa,
    requestCert: true,
    rejectUnauthorized: false,
    minVersion: 'TLSv1.2',
    secureOptions: oneHandshake,
    handshakeTimeout: tlsHandshakeTimeoutMs,
  } as const;
  const server = createServer(
    { ...common, cert, key, maxHeaderSize },
    (request, response) => void answer(options, request, response),
  );
  server.keepAliveTimeout = idleTimeoutMs;
  server.on('upgrade', (request, socket: Duplex, head) => void upgrade(options, { request, socket, head }));
  const connections = limitConnections(server, { name: 'kubelet', logger: options.logger });
  server.on('secureConnection', (socket) => socket.authorized && connections.trust(socket));
  await listen(server, options);
  const { port } = server.address() as AddressInfo;
  let closing: Promise<void> | undefined;
  return {
    port,
    useCertificate: (pair) => server.setSecureContext({ ...common, cert: pair.certificate, key: pair.key }),
    close() {
      closing ??= new Promise((resolve) => {
        server.close(() => resolve());
        connections.destroyAll();
      });
      return closing;
    },
  };
}

function listen(server: Server, { host, port }: KubeletServerOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, host, () => {
      server.removeListener('error', reject);
      resolve();
    });
  });
}

async function answer(
  options: KubeletServerOptions,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  try {
    await options.access.check(request);
    await route(options, request, response);
  } catch (error) {
    if (response.headersSent) {
      // The response has already started, so the only way to signal the error is to abort it. Either the client has
      // disconnected, or the rest of the log cannot be read.
      if (errorCodeOf(error) !== 'ABORT_ERR')
        options.logger.warn('log stream interrupted', { reason: errorMessageOf(error) });
      response.destroy();
      return;
    }
    const status = error instanceof HttpProblem ? error.status : 500;
    if (status === 500) options.logger.error('a request failed', { url: request.url, err: error });
    response.writeHead(status, { 'Content-Type': 'text/plain' }).end(errorMessageOf(error));
  }
}

async function upgrade(options: KubeletServerOptions, asked: Upgrade): Promise<void> {
  const { request, socket } = asked;
  socket.on('error', () => socket.destroy());
  const before = (socket as TLSSocket).bytesWritten;
  try {
    await options.access.check(request);
    await answerUpgrade(options, asked);
  } catch (error) {
    options.logger.debug('streaming connection closed', { url: request.url, reason: errorMessageOf(error) });
    if ((socket as TLSSocket).bytesWritten === before) refuseUpgrade(socket, error);
    else socket.destroy();
  }
}

interface ServedDocument {
  readonly type: string;
  readonly text: string;
}

/** The handlers of the endpoints that return one complete document instead of a stream, keyed by path. */
const documents: Readonly<Record<string, (options: KubeletServerOptions) => ServedDocument | Promise<ServedDocument>>> =
  {
    '/healthz': ({ slis }) => {
      slis.record('healthz', [{ name: 'ping', problem: undefined }]);
      return { type: 'text/plain', text: 'ok' };
    },
    '/pods': ({ pods }) => json({ kind: 'PodList', apiVersion: 'v1', metadata: {}, items: pods() }),
    '/runningpods': runningPods,
    '/runningpods/': runningPods,
    '/stats/summary': async ({ nodeName, usage }) => json(buildStatsSummary(nodeName, await usage.read())),
    '/configz': ({ configuration }) => json({ kubeletconfig: configuration }),
    '/metrics': async ({ metrics }) => ({ type: expositionType, text: await metrics.text() }),
    '/metrics/slis': async ({ slis }) => ({ type: expositionType, text: await slis.text() }),
    '/metrics/probes': ({ probeCounts }) => ({ type: expositionType, text: probeMetrics(probeCounts()) }),
    '/metrics/resource': async ({ usage }) => ({ type: expositionType, text: resourceMetrics(await usage.read()) }),
    '/metrics/cadvisor': async ({ usage, stats }) => ({
      type: expositionType,
      text: cadvisorMetrics(await usage.read(), stats),
    }),
  };

/** Lists the pods that have a ready sandbox in the runtime, whether or not the API server still knows them. */
async function runningPods({ runtime }: KubeletServerOptions): Promise<ServedDocument> {
  const { items: sandboxes } = await runtime.listPodSandbox({ filter: { state: 'SANDBOX_READY' } });
  const { containers: running } = await runtime.listContainers({ filter: { state: 'CONTAINER_RUNNING' } });
  const items = sandboxes.map(({ id, metadata: { name, namespace, uid } }) => {
    const own = running.filter(({ pod_sandbox_id }) => pod_sandbox_id === id);
    const containers = own.map(({ metadata, image }) => ({ name: metadata.name, image: image.image }));
    return { metadata: { name, namespace, uid }, spec: { containers } };
  });
  return json({ kind: 'PodList', apiVersion: 'v1', metadata: {}, items });
}

function json(value: unknown): ServedDocument {
  return { type: 'application/json', text: stringifyExactJson(value) };
}

function findDocument({ report }: KubeletServerOptions, url: URL): (typeof documents)[string] | undefined {
  if (report && url.pathname === '/flotilla/report') return async () => json(await report(url.searchParams));
  return Object.hasOwn(documents, url.pathname) ? documents[url.pathname] : undefined;
}

async function route(options: KubeletServerOptions, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const url = new URL(request.url ?? '/', 'https://kubelet');
  if (url.pathname.startsWith('/volumes/')) return serveVolumes(options, { url, request, response });
  if (request.method !== 'GET') throw new HttpProblem(405, 'only the GET method is supported');
  const document = findDocument(options, url);
  if (document) {
    const { type, text } = await document(options);
    response.writeHead(200, { 'Content-Type': type }).end(text);
    return;
  }
  const described = { name: 'kubelet', version: gitVersion, flags: options.flags ?? {}, paths: Object.keys(documents) };
  const page = createDebugPages(described).get(url.pathname)?.(request.headers.accept);
  if (page) return void response.writeHead(page.code, { 'Content-Type': page.type ?? 'text/plain' }).end(page.text);
  const [root, ...segments] = url.pathname.slice(1).split('/').map(decode);
  if (root === 'logs' && options.logDirectory !== undefined)
    return serveNodeLog(options.logDirectory, { segments, query: url.searchParams, response });
  const [namespace, pod, container, more] = segments;
  if (root !== 'containerLogs' || !namespace || !pod || !container || more !== undefined) {
    throw new HttpProblem(404, '404 page not found');
  }
  await serveLog(options, { target: { namespace, pod, container }, query: url.searchParams, response });
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    throw new HttpProblem(400, `"${part}" is not a valid URL path segment`);
  }
}
