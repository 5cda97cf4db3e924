/**
 * Talks to registries by the OCI distribution API: manifests whole, layers as streams that can begin anywhere.
 * Reads go to the mirrors before the registry itself. The answers are not trusted: the caller compares digests.
 */
import type { Readable } from 'node:stream';
import { OperatingError, type TargetCheck, codeOf, messageOf, createBoundedMap, readBytes } from '@flotilla/base';
import type { AuthConfig } from '@flotilla/cri';
import type { ImageName } from '../format/image-name.ts';
import { type Descriptor, documentMaxBytes, indexTypes, manifestTypes } from '../format/manifest.ts';
import { basicAuthorization, parseChallenges, tokenOf, tokenRequest } from './access.ts';
import { type Endpoint, type RegistrySettings, allowRegistryRemedy, isLocalhost, loopbackRemedy } from './settings.ts';
import { type Request, type Response, type TransportOptions, createTransport } from './transport.ts';

export interface RegistryRequest {
  readonly name: ImageName;
  readonly auth: AuthConfig | undefined;
  /** Each address that is dialed must pass it, except those of allowed registries. */
  readonly check?: TargetCheck | undefined;
  readonly signal: AbortSignal;
}

export interface BlobBody {
  readonly stream: Readable;
  /** Offset of the stream's first byte in the blob; 0 if the registry ignored the Range header. */
  readonly offset: number;
}

/** Reads throw OperatingError `IMAGE_PULL_FAILED`, writes `IMAGE_PUSH_FAILED`, and both `REGISTRY_UNAVAILABLE`. */
export interface RegistryClient {
  manifest(request: RegistryRequest, reference: string): Promise<Uint8Array>;
  /** A foreign layer that the registry lacks is fetched from its `urls`. */
  blob(request: RegistryRequest, blob: Descriptor, offset: number): Promise<BlobBody>;
  /** Returns false if the registry has the blob already. */
  putBlob(request: RegistryRequest, blob: Pick<Descriptor, 'digest' | 'size'>, open: () => Readable): Promise<boolean>;
  putManifest(
    request: RegistryRequest,
    tag: string,
    manifest: { readonly mediaType: string; readonly bytes: Uint8Array },
  ): Promise<void>;
  /** Gets any URL, without a credential. @throws OperatingError `DOWNLOAD_FAILED` */
  download(url: URL, signal: AbortSignal): AsyncIterable<Buffer>;
  close(): Promise<void>;
}

/** Maximum number of redirects. Registries often serve layers from another server. */
const maxRedirects = 5;
const maxAuthorizations = 256;
/** A token goes into a header, and no server takes a larger one. */
const tokenResponseMaxBytes = 256 * 1024;

export interface RegistryClientOptions extends Omit<TransportOptions, 'tlsOf'> {
  readonly settings: RegistrySettings;
}

/** A request to one endpoint, which may lead to other hosts. */
interface Exchange extends RegistryRequest {
  readonly endpoint: Endpoint;
}

/** The part of an exchange that decides where its requests may go. */
type Route = Pick<Exchange, 'endpoint' | 'check' | 'signal'>;

/** The method is GET unless given. */
type Message = Pick<Request, 'headers' | 'body'> & { readonly method?: Request['method'] };

export function createRegistryClient({ settings, ...options }: RegistryClientOptions): RegistryClient {
  const transport = createTransport({ ...options, tlsOf: settings.tlsOf });
  /** Endpoint, repository and credential → the `Authorization` header that worked. */
  const authorizations = createBoundedMap<string, string>(maxAuthorizations);

  /** A registry on localhost may send its clients to other local servers. Any other registry may not. */
  const send = (request: Omit<Request, 'allowsLoopback' | 'signal'>, { endpoint, check, signal }: Route) => {
    const { host } = new URL(endpoint.base);
    const isLocal = isLocalhost(host) && settings.allowsLoopback(host);
    const allowsLoopback = isLocal || (request.url.host === host && settings.allowsLoopback(host));
    // An allowed registry may keep its layers on another allowed host of the cluster.
    const isAllowed = allowsLoopback || (settings.allowsLoopback(host) && settings.allowsLoopback(request.url.host));
    return transport.send({ ...request, allowsLoopback, check: isAllowed ? undefined : check, signal });
  };

  /**
   * A credential is sent only to the registry, not to the target of a redirect. That target's challenge is dropped too,
   * because it could name its own token server and so get the credential (CVE-2020-15157).
   */
  const follow = async (url: string, message: Message, exchange: Route): Promise<Response> => {
    let [at, sent] = [new URL(url), message.headers];
    for (let step = 0; step <= maxRedirects; step += 1) {
      const response = await send({ method: 'GET', ...message, url: at, headers: sent }, exchange);
      const location = textOf(response.headers['location']);
      if (at.origin !== new URL(url).origin) delete response.headers['www-authenticate'];
      if (![301, 302, 303, 307, 308].includes(response.statusCode) || location === undefined) return response;
      await response.body.dump();
      const next = new URL(location, at);
      if (next.origin !== at.origin) {
        const { authorization: _, ...others } = sent;
        sent = others;
      }
      at = next;
    }
    throw new OperatingError('IMAGE_PULL_FAILED', `too many redirects from ${url}`);
  };

  /** The `Authorization` header that answers a challenge, if there is one. */
  const authorizationFor = async (response: Response, exchange: Exchange): Promise<string | undefined> => {
    const { name, auth } = exchange;
    const challenges = parseChallenges(textOf(response.headers['www-authenticate']) ?? '');
    if (auth?.registry_token !== undefined) return `Bearer ${auth.registry_token}`;
    const bearer = challenges.find(({ scheme }) => scheme === 'bearer');
    const wanted = bearer && tokenRequest(bearer, { repository: name.repository, auth });
    if (!wanted)
      return auth && challenges.some(({ scheme }) => scheme === 'basic') ? basicAuthorization(auth) : undefined;
    const answer = await send({ ...wanted, url: new URL(wanted.url) }, exchange);
    if (answer.statusCode === 200)
      return `Bearer ${tokenOf(JSON.parse((await readAll(answer.body, tokenResponseMaxBytes)).toString()))}`;
    await answer.body.dump();
    return undefined;
  };

  interface Ask extends Message {
    /** Below the repository. */
    readonly path: string;
    /** The URL that the registry has named for an upload, in place of `path`. */
    readonly location?: URL;
  }

  const askOne = async ({ path, location, ...message }: Ask, exchange: Exchange): Promise<Response> => {
    const { name, auth, endpoint } = exchange;
    const { base, mirrorOf } = endpoint;
    const stands = mirrorOf === undefined ? '' : `?ns=${encodeURIComponent(mirrorOf)}`;
    const url = location?.href ?? `${base}/${name.repository}/${path}${stands}`;
    if (new URL(url).origin !== new URL(base).origin) return follow(url, message, exchange);
    const sendWith = (authorization: string | undefined): Promise<Response> =>
      follow(url, { ...message, headers: { ...message.headers, ...(authorization && { authorization }) } }, exchange);
    // The registry's credential is never sent to its mirrors.
    const own =
      mirrorOf === undefined ? (auth ?? settings.credentialsOf(name.host)) : settings.credentialsOf(new URL(base).host);
    const key = JSON.stringify([base, name.repository, own]);
    const first = await sendWith(authorizations.get(key));
    if (first.statusCode !== 401) return first;
    authorizations.delete(key);
    const authorization = await authorizationFor(first, { ...exchange, auth: own });
    if (authorization === undefined) return first;
    await first.body.dump();
    authorizations.set(key, authorization);
    return sendWith(authorization);
  };

  const ask = async (what: Ask, request: RegistryRequest): Promise<Response> => {
    const { host, repository } = request.name;
    const failures: OperatingError[] = [];
    for (const endpoint of settings.endpointsOf(host)) {
      if (endpoint.isPlain && !speaksNoTls(failures.at(-1)?.cause)) continue;
      try {
        const response = await askOne(what, { ...request, endpoint });
        if (hasContent(response)) return response;
        failures.push(await rejectionOf(response, `${host}/${repository}`));
      } catch (error) {
        if (request.signal.aborted || codeOf(error) === 'IMAGE_PULL_FAILED') throw error;
        failures.push(unreachable(endpoint, error));
      }
    }
    // A rejection by one endpoint is more informative than the failure to reach another.
    throw failures.findLast(({ code }) => code !== 'REGISTRY_UNAVAILABLE') ?? failures.at(-1) ?? noEndpoint(host);
  };

  /** Sends a request of a push, which no mirror gets: to the given endpoint, or to the first one that answers. */
  const write = async (what: Ask, request: RegistryRequest | Exchange, expected: readonly number[]) => {
    const { host } = request.name;
    const endpoints = 'endpoint' in request ? [request.endpoint] : settings.endpointsOf(host);
    let failure: OperatingError | undefined;
    for (const endpoint of endpoints.filter(({ mirrorOf }) => mirrorOf === undefined)) {
      if (endpoint.isPlain && failure && !speaksNoTls(failure.cause)) continue;
      try {
        const exchange = { ...request, endpoint };
        const response = await askOne(what, exchange);
        if (!expected.includes(response.statusCode)) throw await refusalOf(response, request.name);
        await response.body.dump();
        return { statusCode: response.statusCode, location: textOf(response.headers['location']) ?? '', exchange };
      } catch (error) {
        if (request.signal.aborted || error instanceof OperatingError) throw error;
        failure = unreachable(endpoint, error);
      }
    }
    throw failure ?? noEndpoint(host);
  };

  /** The URLs get no credential, and the loopback rule holds for them as for a redirect of the registry. */
  const askForeign = async (urls: readonly string[], { headers }: Ask, request: RegistryRequest): Promise<Response> => {
    const endpoint = { base: `https://${request.name.host}/v2`, mirrorOf: undefined };
    let failure = '';
    for (const url of urls) {
      try {
        const response = await follow(url, { headers }, { ...request, endpoint });
        if (hasContent(response)) return response;
        await response.body.dump();
        failure = `${url} responded with status ${response.statusCode}`;
      } catch (error) {
        if (request.signal.aborted) throw error;
        failure = `${url} can't be reached: ${reasonOf(error)}`;
      }
    }
    throw new OperatingError('IMAGE_PULL_FAILED', `failed to fetch a foreign layer: ${failure}`);
  };

  return {
    async manifest(request, reference) {
      const headers = { accept: [...indexTypes, ...manifestTypes].join(', ') };
      return readAll((await ask({ path: `manifests/${reference}`, headers }, request)).body);
    },
    async blob(request, { digest, urls = [] }, offset) {
      const headers = offset === 0 ? {} : { range: `bytes=${offset}-` };
      const what = { path: `blobs/${digest}`, headers };
      const { statusCode, body } = await ask(what, request).catch((error: unknown) => {
        if (urls.length === 0 || request.signal.aborted) throw error;
        return askForeign(urls, what, request);
      });
      return { stream: body, offset: statusCode === 206 ? offset : 0 };
    },
    async putBlob(request, { digest, size }, open) {
      const head = await write({ method: 'HEAD', path: `blobs/${digest}`, headers: {} }, request, [200, 404]);
      if (head.statusCode === 200) return false;
      const { exchange } = head;
      const path = 'blobs/uploads/';
      const started = await write({ method: 'POST', path, headers: {} }, exchange, [202]);
      const location = new URL(started.location, `${exchange.endpoint.base}/${request.name.repository}/${path}`);
      location.searchParams.set('digest', digest);
      const headers = { 'content-type': 'application/octet-stream', 'content-length': String(size) };
      await write({ method: 'PUT', path, location, headers, body: open }, exchange, [201]);
      return true;
    },
    async putManifest(request, tag, { mediaType, bytes }) {
      const headers = { 'content-type': mediaType };
      await write({ method: 'PUT', path: `manifests/${tag}`, headers, body: bytes }, request, [201]);
    },
    async *download(url, signal) {
      try {
        const endpoint = { base: url.origin, mirrorOf: undefined };
        const { statusCode, body } = await follow(url.href, { headers: {} }, { endpoint, signal });
        if (statusCode !== 200) {
          await body.dump();
          throw new Error(`the server responded with status ${statusCode}`);
        }
        yield* body as AsyncIterable<Buffer>;
      } catch (error) {
        throw new OperatingError('DOWNLOAD_FAILED', `failed to download: ${reasonOf(error)}`, { cause: error });
      }
    },
    close: () => transport.close(),
  };
}

function hasContent({ statusCode }: Response): boolean {
  return statusCode === 200 || statusCode === 206;
}

/** @throws OperatingError `IMAGE_PULL_FAILED` if the document exceeds the size limit */
function readAll(body: AsyncIterable<Buffer>, maxBytes = documentMaxBytes): Promise<Buffer> {
  const tooLarge = (): Error => new OperatingError('IMAGE_PULL_FAILED', 'the response of the registry is too large');
  return readBytes(body, maxBytes, tooLarge);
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

async function refusalOf({ statusCode, body }: Response, { host, repository }: ImageName): Promise<OperatingError> {
  const detail = /"message"\s*:\s*"([^"]*)"/.exec((await readAll(body)).toString())?.[1];
  const reason = [401, 403].includes(statusCode)
    ? 'push access denied: log in with `docker login`, or give a credential with --registries'
    : `the registry responded with status ${statusCode}${detail === undefined ? '' : `: ${detail}`}`;
  return new OperatingError('IMAGE_PUSH_FAILED', `${host}/${repository}: ${reason}`);
}

function unreachable({ base }: Endpoint, cause: unknown): OperatingError {
  const message = `the registry ${base.replace(/\/v2$/, '')} can't be reached: ${reasonOf(cause)}`;
  return new OperatingError('REGISTRY_UNAVAILABLE', message, { cause });
}

function reasonOf(error: unknown): string {
  const message = messageOf(error) || (codeOf(error) ?? 'no answer');
  // The gateway of a local cluster passes on only the text of a refusal.
  if (message.includes(' is an address of ')) return `${message}; ${allowRegistryRemedy}`;
  return message.endsWith('link-local address') ? `${message}; ${loopbackRemedy}` : message;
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
