/**
 * Reads from registries by the OCI distribution API: manifests whole, layers as streams that can begin anywhere.
 * Mirrors are asked before the registry itself. The answers are not trusted: the caller compares digests.
 */
import type { Readable } from 'node:stream';
import { OperatingError, codeOf, messageOf, type Clock } from '@flotilla/base';
import type { AuthConfig } from '@flotilla/cri';
import type { Dispatcher } from 'undici';
import type { ImageName } from './image-name.ts';
import { documentMaxBytes, indexTypes, manifestTypes } from './manifest.ts';
import { basicAuthorization, parseChallenges, tokenOf, tokenRequest } from './registry-access.ts';
import type { Endpoint, RegistrySettings, RegistryTls } from './registry-settings.ts';

export interface RegistryRequest {
  readonly name: ImageName;
  readonly auth: AuthConfig | undefined;
  readonly signal: AbortSignal;
}

export interface BlobBody {
  readonly stream: Readable;
  /** Offset of the stream's first byte in the blob; 0 if the registry ignored the Range header. */
  readonly offset: number;
}

/** All methods throw OperatingError `IMAGE_PULL_FAILED`, `REGISTRY_UNAVAILABLE`. */
export interface RegistryClient {
  manifest(request: RegistryRequest, reference: string): Promise<Uint8Array>;
  blob(request: RegistryRequest, digest: string, offset: number): Promise<BlobBody>;
  close(): Promise<void>;
}

type Response = Dispatcher.ResponseData;

/** Maximum number of redirects. Registries often serve layers from another server. */
const maxRedirects = 5;
/** A registry that does not answer is not asked again for this long, so that a hundred pods do not each wait for it. */
const unreachableMs = 30_000;

export interface RegistryClientOptions {
  readonly settings: RegistrySettings;
  /** Unix socket of a CONNECT proxy, for a process whose own network cannot reach registries. */
  readonly proxySocket: string | undefined;
  readonly clock: Clock;
}

export function createRegistryClient({ settings, proxySocket, clock }: RegistryClientOptions): RegistryClient {
  const dispatchers = new Map<string, Promise<Dispatcher>>();
  /** Endpoint, repository and credential → the `Authorization` header that worked. */
  const authorizations = new Map<string, string>();
  /** Origin → the time until which it is not asked, and the error. */
  const unreachable = new Map<string, { readonly untilMs: number; readonly error: unknown }>();

  const send = async (url: string, options: Omit<Dispatcher.RequestOptions, 'origin' | 'path'>): Promise<Response> => {
    const { origin, host } = new URL(url);
    const known = unreachable.get(origin);
    if (known && known.untilMs > clock.monotonicMs()) throw known.error;
    const { request } = (await import('undici')).default;
    let dispatcher = dispatchers.get(host);
    if (!dispatcher) dispatchers.set(host, (dispatcher = openDispatcher(settings.tlsOf(host), proxySocket)));
    try {
      return await request(url, { ...options, dispatcher: await dispatcher });
    } catch (error) {
      const { signal } = options;
      const isGivenUp = signal instanceof AbortSignal && signal.aborted;
      if (!isGivenUp) unreachable.set(origin, { untilMs: clock.monotonicMs() + unreachableMs, error });
      throw error;
    }
  };

  /** A credential is sent only to the registry, not to the target of a redirect. */
  const follow = async (
    url: string,
    headers: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<Response> => {
    let [at, sent] = [url, headers];
    for (let step = 0; step <= maxRedirects; step += 1) {
      const response = await send(at, { method: 'GET', headers: sent, signal });
      const location = textOf(response.headers['location']);
      if (![301, 302, 303, 307, 308].includes(response.statusCode) || location === undefined) return response;
      await response.body.dump();
      const next = new URL(location, at);
      if (next.origin !== new URL(at).origin) {
        const { authorization: _, ...others } = sent;
        sent = others;
      }
      at = next.href;
    }
    throw new OperatingError('IMAGE_PULL_FAILED', `too many redirects from ${url}`);
  };

  /** The `Authorization` header that answers a challenge, if there is one. */
  const authorizationFor = async (
    response: Response,
    { name, auth, signal }: RegistryRequest,
  ): Promise<string | undefined> => {
    const challenges = parseChallenges(textOf(response.headers['www-authenticate']) ?? '');
    if (auth?.registry_token !== undefined) return `Bearer ${auth.registry_token}`;
    const bearer = challenges.find(({ scheme }) => scheme === 'bearer');
    const wanted = bearer && tokenRequest(bearer, { repository: name.repository, auth });
    if (!wanted)
      return auth && challenges.some(({ scheme }) => scheme === 'basic') ? basicAuthorization(auth) : undefined;
    const { url, ...options } = wanted;
    const answer = await send(url, { ...options, signal });
    if (answer.statusCode === 200) return `Bearer ${tokenOf(JSON.parse((await readAll(answer.body)).toString()))}`;
    await answer.body.dump();
    return undefined;
  };

  interface Ask {
    readonly path: string;
    readonly headers: Readonly<Record<string, string>>;
  }

  const askOne = async (
    { base, mirrorOf }: Endpoint,
    { path, headers }: Ask,
    request: RegistryRequest,
  ): Promise<Response> => {
    const { name, auth, signal } = request;
    const stands = mirrorOf === undefined ? '' : `?ns=${encodeURIComponent(mirrorOf)}`;
    const url = `${base}/${name.repository}/${path}${stands}`;
    // The registry's credential is never sent to its mirrors.
    const own =
      mirrorOf === undefined ? (auth ?? settings.credentialsOf(name.host)) : settings.credentialsOf(new URL(base).host);
    const key = JSON.stringify([base, name.repository, own]);
    const known = authorizations.get(key);
    const first = await follow(url, { ...headers, ...(known !== undefined && { authorization: known }) }, signal);
    if (first.statusCode !== 401) return first;
    authorizations.delete(key);
    const authorization = await authorizationFor(first, { ...request, auth: own });
    if (authorization === undefined) return first;
    await first.body.dump();
    authorizations.set(key, authorization);
    return follow(url, { ...headers, authorization }, signal);
  };

  const ask = async (what: Ask, request: RegistryRequest): Promise<Response> => {
    const { host, repository } = request.name;
    const failures: OperatingError[] = [];
    for (const endpoint of settings.endpointsOf(host)) {
      if (endpoint.isPlain && !speaksNoTls(failures.at(-1)?.cause)) continue;
      try {
        const response = await askOne(endpoint, what, request);
        if (response.statusCode === 200 || response.statusCode === 206) return response;
        failures.push(await rejectionOf(response, `${host}/${repository}`));
      } catch (error) {
        if (request.signal.aborted || error instanceof OperatingError) throw error;
        const { origin } = new URL(endpoint.base);
        const message = `the registry ${origin} can't be reached: ${reasonOf(error)}`;
        failures.push(new OperatingError('REGISTRY_UNAVAILABLE', message, { cause: error }));
      }
    }
    // A rejection by one endpoint is more informative than the failure to reach another.
    throw failures.findLast(({ code }) => code !== 'REGISTRY_UNAVAILABLE') ?? failures[0] ?? noEndpoint(host);
  };

  return {
    async manifest(request, reference) {
      const headers = { accept: [...indexTypes, ...manifestTypes].join(', ') };
      return readAll((await ask({ path: `manifests/${reference}`, headers }, request)).body);
    },
    async blob(request, digest, offset) {
      const headers = offset === 0 ? {} : { range: `bytes=${offset}-` };
      const { statusCode, body } = await ask({ path: `blobs/${digest}`, headers }, request);
      return { stream: body, offset: statusCode === 206 ? offset : 0 };
    },
    async close() {
      for (const dispatcher of dispatchers.values()) await (await dispatcher).destroy();
      dispatchers.clear();
    },
  };
}

async function openDispatcher(connect: RegistryTls, proxySocket: string | undefined): Promise<Dispatcher> {
  const { Agent, EnvHttpProxyAgent, ProxyAgent } = (await import('undici')).default;
  if (proxySocket !== undefined) {
    // The address is not used: the connection goes to the socket.
    return new ProxyAgent({
      uri: 'http://registries.invalid',
      proxyTls: { socketPath: proxySocket },
      requestTls: connect,
    });
  }
  const hasProxy = ['http_proxy', 'https_proxy'].some((name) => process.env[name] ?? process.env[name.toUpperCase()]);
  // Behind a proxy, `requestTls` is what `connect` is without one.
  const tls = { connect, requestTls: connect };
  return hasProxy ? new EnvHttpProxyAgent(tls) : new Agent(tls);
}

/** @throws OperatingError `IMAGE_PULL_FAILED` if the document exceeds the size limit */
async function readAll(body: AsyncIterable<Buffer>): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of body) {
    size += chunk.length;
    if (size > documentMaxBytes)
      throw new OperatingError('IMAGE_PULL_FAILED', 'the response of the registry is too large');
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

async function rejectionOf({ statusCode, body }: Response, image: string): Promise<OperatingError> {
  await body.dump();
  const reasons: Readonly<Record<number, string>> = {
    401: 'pull access denied, repository does not exist or may require authorization: add an image pull secret for it',
    403: 'pull access denied: the credential lacks permission',
    404: 'not found',
    429: 'too many requests: the rate limit of the registry was reached; log in, or try again later',
  };
  const reason = reasons[statusCode] ?? `the registry responded with status ${statusCode}`;
  return new OperatingError('IMAGE_PULL_FAILED', `${image}: ${reason}`);
}

function reasonOf(error: unknown): string {
  const message = messageOf(error) || (codeOf(error) ?? 'no answer');
  // The cluster's own proxy gives no details with this status. Other proxies may.
  return message.startsWith('Proxy response (502)')
    ? 'the host is unreachable, or its name cannot be resolved'
    : message;
}

/** Whether the error shows that the server speaks no TLS. An untrusted certificate does not count. */
function speaksNoTls(error: unknown): boolean {
  return /^(?:ERR_SSL_|EPROTO)/.test(codeOf(error) ?? '');
}

function noEndpoint(host: string): OperatingError {
  return new OperatingError('REGISTRY_UNAVAILABLE', `the registry ${host} has no endpoint`);
}

function textOf(header: string | string[] | undefined): string | undefined {
  return Array.isArray(header) ? header[0] : header;
}
