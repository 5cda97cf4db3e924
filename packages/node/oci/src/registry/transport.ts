/**
 * Sends HTTP requests to registries, through the machine's HTTP proxy, with the machine's CAs, and with a few retries.
 *
 * A pod's author chooses the registry, and the registry chooses its redirects and token servers. So a request may not
 * reach the machine's loopback unless that is explicitly allowed, and a tenant's pull has a stricter address check. The
 * check runs wherever the name is resolved and dialed: in this process, or in a local cluster's gateway. The gateway is
 * a CONNECT proxy that the nodes use because they have no route to registries.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { type Socket, connect } from 'node:net';
import type { Readable } from 'node:stream';
import {
  type Clock,
  type DialOptions,
  type DialTarget,
  type TargetCheck,
  OperatingError,
  allowedAddresses,
  checkName,
  countInterimResponses,
  dialRemote,
  dialResolved,
  dialTcp,
  errorCodeOf,
  isOwnAddress,
  retry,
  targetRefusal,
  timeoutSignal,
  unlessAborted,
} from '@flotilla/base';
import type { Dispatcher } from 'undici';
import {
  type Environment,
  bareHostname,
  openTunnel,
  effectivePort,
  proxyFor,
  proxyHeaders,
} from '@flotilla/base/http-proxy';
import { type OutsideTls, createOutsideHttps } from '@flotilla/base/outside-https';
import { type Response, retryAfterMs } from './responses.ts';
import type { RegistryTls } from './settings.ts';

export interface TransportOptions {
  /** Returns the TLS settings for a host. `host` may include a port. */
  tlsOf(host: string): RegistryTls;
  /**
   * The Unix socket of the CONNECT proxy through which the nodes of a local cluster reach registries. That proxy dials
   * with `dialForPull`. If undefined, this process dials directly.
   */
  readonly gatewaySocket: string | undefined;
  /** The environment variables that configure HTTP proxies and CA files. */
  readonly env: Environment;
  readonly clock: Clock;
  /**
   * How long a server may send nothing, before or during its response, until the request fails, in milliseconds.
   * Default: five minutes.
   */
  readonly idleTimeoutMs?: number;
}

export interface Request {
  readonly url: URL;
  readonly method: 'GET' | 'HEAD' | 'POST' | 'PUT';
  readonly headers: Readonly<Record<string, string>>;
  /** The request body. If it is a function, it is called to open a new stream for each attempt. */
  readonly body?: string | Uint8Array | (() => Readable);
  readonly allowsLoopback: boolean;
  /** A check for each dialed address. If set, it is used instead of `allowsLoopback`. */
  readonly check?: TargetCheck | undefined;
  readonly signal: AbortSignal;
}

export interface Transport {
  /** Sends a request, retrying transient failures. Rejects with the error of the last attempt. */
  send(request: Request): Promise<Response>;
  close(): Promise<void>;
}

const connectTimeoutMs = 15_000;
/** The delays between the attempts of a request that fails with a transient error. */
const retryDelaysMs = [250, 1000, 2000];
/** A server that asks for a longer wait than this gets no further attempt. */
const retryAfterMaxMs = 20_000;
const transientCodes = ['ECONNRESET', 'EPIPE', 'UND_ERR_SOCKET'];
const transientStatuses = [408, 429, 500, 502, 503, 504];
/**
 * After a connection timeout, requests to the same host fail immediately for this long, so that a hundred pods do not
 * each wait for the timeout.
 */
const silentMs = 30_000;

/**
 * The addresses that a connection may reach: `any` address, `remote` addresses (all except loopback and link-local), or
 * those that a check allows.
 */
type Reach = 'any' | 'remote' | TargetCheck;

const reachHeader = 'flotilla-reach';

/**
 * The address check that the gateway applies to a tenant's pull. (The gateway is the CONNECT proxy through which a
 * local cluster's nodes reach registries.) The gateway has no route into its cluster, so it only has to block the
 * addresses of its own machine.
 */
const gatewayCheck: TargetCheck = async (address) =>
  targetRefusal(address, { holder: (await isOwnAddress(address)) ? 'machine' : 'outside', trust: 'tenant' });

/**
 * Dials a target on behalf of the CONNECT proxy through which a local cluster's nodes reach registries. The target is
 * restricted to the addresses that the request's `flotilla-reach` header allows.
 */
export function dialForPull(target: DialTarget, { [reachHeader]: reach }: IncomingHttpHeaders): Promise<Socket> {
  return dialWithin(reach === 'any' || reach === 'remote' ? reach : gatewayCheck, target);
}

async function dialWithin(reach: Reach, target: DialTarget, options?: DialOptions): Promise<Socket> {
  if (typeof reach === 'string') return (reach === 'any' ? dialTcp : dialRemote)(target, options);
  return dialResolved(target, await allowedAddresses(target.host, reach), options);
}

/**
 * If `reach` is a check function, applies it to the addresses of the URL's host before a request goes through an HTTP
 * proxy. The check is needed because the proxy resolves the name itself and may be able to connect to the cluster. The
 * check is skipped in a local cluster, where `gatewaySocket` is set, because its kubelets cannot resolve names.
 */
async function checkProxied(url: URL, reach: Reach, gatewaySocket: string | undefined): Promise<void> {
  if (typeof reach !== 'string' && gatewaySocket === undefined) await checkName(bareHostname(url), reach);
}

export function createTransport(options: TransportOptions): Transport {
  const { env, clock, idleTimeoutMs = 300_000 } = options;
  const open = createConnector(options);
  /** The connections that are still being opened, which their agent can't close yet. */
  const opening = new Set<AbortController>();
  const openUntilClosed = (url: URL, reach: Reach): Promise<Socket> => {
    const attempt = new AbortController();
    opening.add(attempt);
    return open(url, reach, attempt.signal).finally(() => opening.delete(attempt));
  };
  /**
   * One HTTP agent for each address restriction, so that a pooled connection is never reused under a different
   * restriction.
   */
  const agents = new Map<Reach, Dispatcher>();
  /**
   * The origins that recently timed out, each with its error and the time until which requests to it fail immediately.
   */
  const silent = new Map<string, { readonly untilMs: number; readonly error: unknown }>();

  const agentFor = async (reach: Reach): Promise<Dispatcher> => {
    const { Agent } = (await import('undici')).default;
    const agent =
      agents.get(reach) ??
      new Agent({
        headersTimeout: idleTimeoutMs,
        bodyTimeout: idleTimeoutMs,
        connect: ({ protocol, host }, done) =>
          void openUntilClosed(new URL(`${protocol}//${host}`), reach).then(
            (socket) => done(null, socket),
            (error: Error) => done(error, null),
          ),
      });
    agents.set(reach, agent);
    return agent;
  };

  const sendOnce = async ({ url, allowsLoopback, check, body = '', ...rest }: Request): Promise<Response> => {
    const reach = check ?? (allowsLoopback ? 'any' : 'remote');
    const request = {
      ...rest,
      ...withInterimLimit(rest.signal),
      headers: { 'user-agent': 'flotilla', ...rest.headers },
      body: typeof body === 'function' ? body() : body || null,
    };
    const proxy = url.protocol === 'http:' ? proxyFor(url, env) : undefined;
    const path = url.pathname + url.search;
    if (!proxy) return (await agentFor(reach)).request({ ...request, origin: url.origin, path });
    await checkProxied(url, reach, options.gatewaySocket);
    // Send plain HTTP to the proxy as an ordinary forwarded request, because proxies usually allow CONNECT only to port
    // 443.
    const headers = { ...request.headers, ...proxyHeaders(proxy), host: url.host };
    return (await agentFor('any')).request({ ...request, origin: proxy.origin, path: url.origin + path, headers });
  };

  const sendWithRetries = async (request: Request): Promise<Response> => {
    let delayMs: number | undefined;
    const attempt = async (number: number): Promise<Response> => {
      delayMs = retryDelaysMs[number - 1];
      const response = await sendOnce(request);
      const askedMs = retryAfterMs(response, clock.wallMs()) ?? 0;
      if (delayMs === undefined || !transientStatuses.includes(response.statusCode) || askedMs > retryAfterMaxMs)
        return response;
      delayMs = Math.max(delayMs, askedMs);
      await response.body.dump();
      throw new OperatingError('REGISTRY_BUSY', `the registry responded with status ${response.statusCode}`);
    };
    const retries = (error: unknown): boolean =>
      delayMs !== undefined && ['REGISTRY_BUSY', ...transientCodes].includes(errorCodeOf(error) ?? '');
    return await retry(attempt, { clock, signal: request.signal, retries, delayAfter: () => delayMs });
  };

  return {
    async send(request) {
      const { origin } = request.url;
      const known = silent.get(origin);
      if (known && known.untilMs > clock.monotonicMs()) throw known.error;
      silent.delete(origin);
      try {
        // undici notices an abort only once it has a connection.
        return await unlessAborted(sendWithRetries(request), request.signal);
      } catch (error) {
        request.signal.throwIfAborted();
        if (errorCodeOf(error) === 'ETIMEDOUT') silent.set(origin, { untilMs: clock.monotonicMs() + silentMs, error });
        throw error;
      }
    },
    async close() {
      for (const attempt of opening) attempt.abort();
      for (const agent of agents.values()) await agent.destroy();
      agents.clear();
    },
  };
}

/** Returns a function that connects to the origin of a URL. */
function createConnector({ tlsOf, gatewaySocket, env }: TransportOptions) {
  const outside = createOutsideHttps(env);

  const dial = (url: URL, reach: Reach, signal: AbortSignal): Promise<Socket> => {
    if (gatewaySocket === undefined)
      return dialWithin(reach, { host: bareHostname(url), port: effectivePort(url) }, { signal });
    const headers = { [reachHeader]: typeof reach === 'string' ? reach : 'outside' };
    return openTunnel(connect(gatewaySocket), { to: url, headers, signal });
  };

  const tlsFor = ({ host }: URL): OutsideTls => {
    const { isOnlyCa = false, ...tls } = tlsOf(host);
    return { ...tls, extendsMachineCas: !isOnlyCa };
  };

  return async (url: URL, reach: Reach, closed: AbortSignal): Promise<Socket> => {
    const timeout = timeoutSignal(connectTimeoutMs);
    const signal = AbortSignal.any([timeout, closed]);
    const proxy = outside.proxyFor(url);
    try {
      if (proxy) await checkProxied(url, reach, gatewaySocket);
      const dialFirst = (first: URL): Promise<Socket> => dial(first, proxy ? 'any' : reach, signal);
      const socket = await outside.connect(url, { proxy, proxyTls: proxy && tlsFor(proxy), dial: dialFirst, signal });
      return await outside.secure(socket, url, { tls: tlsFor(url), signal });
    } catch (error) {
      if (!timeout.aborted) throw error;
      throw Object.assign(new Error('the connection timed out', { cause: error }), { code: 'ETIMEDOUT' });
    }
  };
}

/**
 * Returns request options that abort the request after too many 1xx responses. Each such response restarts the timeout,
 * so a server could otherwise stall the request forever.
 */
function withInterimLimit(signal: AbortSignal): { readonly signal: AbortSignal; readonly onInfo: () => void } {
  const flooded = new AbortController();
  const count = countInterimResponses();
  const onInfo = (): void => {
    const error = count();
    // Defer the abort, because undici must not be aborted from within its parser's callback.
    if (error) queueMicrotask(() => flooded.abort(error));
  };
  return { signal: AbortSignal.any([signal, flooded.signal]), onInfo };
}
