/**
 * A client for the OCI distribution API. It fetches manifests whole, and layers as streams that can start at any
 * offset. Reads try the mirrors before the registry itself. Responses are not trusted: the caller must verify their
 * digests.
 */
import type { Readable } from 'node:stream';
import {
  type Clock,
  OperatingError,
  createBoundedMap,
  errorCodeOf,
  errorMessageOf,
  findForbiddenAddress,
  isForbiddenTarget,
} from '@flotilla/base';
import { type Descriptor, indexTypes, manifestTypes, sha256Digest } from '../format/manifest.ts';
import { type Ask, type Exchange, type Exchanger, type RegistryRequest, createExchanger } from './exchange.ts';
import {
  type Response,
  describeStatus,
  firstHeader,
  readAll,
  readDetail,
  retryAfterMs,
  causeOfStatus,
} from './responses.ts';
import { type Endpoint, type RegistrySettings, allowRegistryRemedy, loopbackRemedy } from './settings.ts';
import { type TransportOptions, createTransport } from './transport.ts';

export interface BlobBody {
  readonly stream: Readable;
  /** Offset of the stream's first byte in the blob; 0 if the registry ignored the Range header. */
  readonly offset: number;
}

/**
 * A client for image registries. Reads throw OperatingError `IMAGE_PULL_FAILED`, writes throw `IMAGE_PUSH_FAILED`, and
 * both throw `REGISTRY_UNAVAILABLE` if the registry cannot be reached.
 */
export interface RegistryClient {
  /**
   * Returns the digest of a tag or digest that the credential may pull. It asks with HEAD, which registries do not count
   * against their rate limits.
   */
  resolve(request: RegistryRequest, reference: string): Promise<string>;
  /** Small manifests are cached by registry and digest, so only `resolve` shows that the caller may have them. */
  manifest(request: RegistryRequest, digest: string): Promise<Uint8Array>;
  /**
   * Opens a blob for reading, starting at `offset`. A foreign layer that the registry does not have is fetched from its
   * `urls`.
   */
  blob(request: RegistryRequest, blob: Descriptor, offset: number): Promise<BlobBody>;
  /** Uploads a blob. Returns false, without uploading, if the registry already has it. */
  putBlob(request: RegistryRequest, blob: Pick<Descriptor, 'digest' | 'size'>, open: () => Readable): Promise<boolean>;
  putManifest(
    request: RegistryRequest,
    tag: string,
    manifest: { readonly mediaType: string; readonly bytes: Uint8Array },
  ): Promise<void>;
  /**
   * Downloads any URL, without sending credentials.
   * @throws OperatingError `DOWNLOAD_FAILED` if the download fails
   */
  download(url: URL, signal: AbortSignal): AsyncIterable<Buffer>;
  close(): Promise<void>;
}

export interface RegistryClientOptions extends Omit<TransportOptions, 'tlsOf'> {
  readonly settings: RegistrySettings;
}

const accept = [...indexTypes, ...manifestTypes, '*/*'].join(', ');
const cachedManifests = { count: 256, maxBytes: 64 << 10 };
/** The longest `Retry-After` that is honored. Docker Hub counts pulls over six hours. */
const pauseMaxMs = 6 * 3_600_000;

export function createRegistryClient({ settings, ...options }: RegistryClientOptions): RegistryClient {
  const transport = createTransport({ ...options, tlsOf: settings.tlsOf });
  const exchanger = createExchanger(transport, settings, options.clock);
  const ask = createReader(exchanger, options.clock);
  const manifests = createBoundedMap<string, Uint8Array>(cachedManifests.count);
  const keepManifest = async ({ name }: RegistryRequest, { body }: Response) => {
    const bytes = await readAll(body);
    const digest = sha256Digest(bytes);
    if (bytes.length <= cachedManifests.maxBytes) manifests.set(`${name.host} ${digest}`, bytes);
    return { bytes, digest };
  };
  return {
    async resolve(request, reference) {
      const what = { method: 'HEAD', path: `manifests/${reference}`, headers: { accept } } as const;
      const given = reference.startsWith('sha256:') ? reference : undefined;
      const digestIn = ({ headers }: Response): string | undefined =>
        given ?? /^sha256:[\da-f]{64}$/.exec(firstHeader(headers['docker-content-digest']) ?? '')?.[0];
      const { response, method } = await ask(what, request, (head) => digestIn(head) !== undefined);
      const { digest } = await keepManifest(request, response);
      return (method === 'HEAD' ? digestIn(response) : given) ?? digest;
    },
    async manifest(request, digest) {
      const what = { path: `manifests/${digest}`, headers: { accept } };
      const cached = manifests.get(`${request.name.host} ${digest}`);
      return cached ?? (await keepManifest(request, (await ask(what, request)).response)).bytes;
    },
    async blob(request, { digest, urls = [] }, offset) {
      const headers = offset === 0 ? {} : { range: `bytes=${offset}-` };
      const what = { path: `blobs/${digest}`, headers };
      const { statusCode, body } = await ask(what, request).then(
        ({ response }) => response,
        (error: unknown) => {
          if (urls.length === 0 || request.signal.aborted) throw error;
          return askForeign(exchanger, urls, what, request);
        },
      );
      return { stream: body, offset: statusCode === 206 ? offset : 0 };
    },
    async putBlob(request, { digest, size }, open) {
      const head = await write(
        exchanger,
        { method: 'HEAD', path: `blobs/${digest}`, headers: {} },
        request,
        [200, 404],
      );
      if (head.statusCode === 200) return false;
      const { exchange } = head;
      const path = 'blobs/uploads/';
      const started = await write(exchanger, { method: 'POST', path, headers: {} }, exchange, [202]);
      const location = new URL(started.location, `${exchange.endpoint.base}/${request.name.repository}/${path}`);
      location.searchParams.set('digest', digest);
      const headers = { 'content-type': 'application/octet-stream', 'content-length': String(size) };
      await write(exchanger, { method: 'PUT', path, location, headers, body: open }, exchange, [201, 202, 204]);
      return true;
    },
    async putManifest(request, tag, { mediaType, bytes }) {
      const headers = { 'content-type': mediaType };
      await write(
        exchanger,
        { method: 'PUT', path: `manifests/${tag}`, headers, body: bytes },
        request,
        [200, 201, 202, 204],
      );
    },
    async *download(url, signal) {
      try {
        const endpoint = { base: url.origin, mirrorOf: undefined };
        const { statusCode, body } = await exchanger.follow(url.href, { headers: {} }, { endpoint, signal });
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

/**
 * Returns a function that requests a manifest or blob from each mirror and then from the registry itself, and returns the
 * first response that has the content. A HEAD is repeated as a GET if `suffices` rejects its response, or if only the body
 * of a refusal can tell the cause.
 */
function createReader({ settings, askOne, credentialOf }: Exchanger, clock: Clock) {
  /** The refusals that came with a `Retry-After`. Until it has passed, the same kind of request is not sent again. */
  const pauses = createBoundedMap<string, { readonly untilMs: number; readonly reason: string }>(256);

  const askEndpoint = async (what: Ask, exchange: Exchange, suffices?: (head: Response) => boolean) => {
    const { name, endpoint } = exchange;
    const [credential, { method = 'GET' }] = [credentialOf(exchange), what];
    const key = JSON.stringify([endpoint.base, name.repository, credential, method, what.path.split('/')[0]]);
    const refuse = (reason: string, waitMs: number, options = {}): OperatingError => {
      const wait = waitMs > 0 ? `; the registry asks to wait ${Math.ceil(waitMs / 1000)} s` : '';
      return new OperatingError('IMAGE_PULL_FAILED', `${name.host}/${name.repository}: ${reason}${wait}`, options);
    };
    const pause = pauses.get(key);
    if (pause && pause.untilMs > clock.monotonicMs()) throw refuse(pause.reason, pause.untilMs - clock.monotonicMs());
    const response = await askOne(what, exchange);
    const { statusCode } = response;
    const isServed = hasContent(response);
    if (isServed && (method === 'GET' || suffices?.(response))) return { response, method };
    const reason =
      describeStatus(statusCode, { hasCredential: credential !== undefined }) + (await readDetail(response));
    const isUnclear =
      statusCode === 501 || (statusCode >= 400 && statusCode < 500 && ![401, 404, 429].includes(statusCode));
    if (method === 'HEAD' && (isServed || isUnclear)) return undefined;
    const waitMs = Math.min(retryAfterMs(response, clock.wallMs()) ?? 0, pauseMaxMs);
    if (waitMs > 0) pauses.set(key, { untilMs: clock.monotonicMs() + waitMs, reason });
    throw refuse(reason, waitMs, causeOfStatus(statusCode));
  };

  return async (what: Ask, request: RegistryRequest, suffices?: (head: Response) => boolean) => {
    const failures: OperatingError[] = [];
    for (const endpoint of settings.endpointsOf(request.name.host)) {
      if (endpoint.isPlain && !speaksNoTls(failures.at(-1)?.cause)) continue;
      try {
        const exchange = { ...request, endpoint };
        const answer =
          (await askEndpoint(what, exchange, suffices)) ?? (await askEndpoint({ ...what, method: 'GET' }, exchange));
        if (answer) return answer;
      } catch (error) {
        if (request.signal.aborted) throw error;
        failures.push(
          errorCodeOf(error) === 'IMAGE_PULL_FAILED' ? (error as OperatingError) : unreachable(endpoint, error),
        );
      }
    }
    // Prefer an endpoint's rejection as the error, because it is more informative than the failure to reach another
    // endpoint.
    throw (
      failures.findLast(({ code }) => code !== 'REGISTRY_UNAVAILABLE') ??
      failures.at(-1) ??
      noEndpoint(request.name.host)
    );
  };
}

/**
 * Sends one request of a push to the given endpoint, or else to the first of the registry's endpoints that responds.
 * Mirrors are never used.
 */
async function write(
  { settings, askOne }: Exchanger,
  what: Ask,
  request: RegistryRequest | Exchange,
  expected: readonly number[],
) {
  const { host } = request.name;
  const endpoints = 'endpoint' in request ? [request.endpoint] : settings.endpointsOf(host);
  let failure: OperatingError | undefined;
  for (const endpoint of endpoints.filter(({ mirrorOf }) => mirrorOf === undefined)) {
    if (endpoint.isPlain && failure && !speaksNoTls(failure.cause)) continue;
    try {
      const exchange = { ...request, endpoint, isPush: true } as const;
      const response = await askOne(what, exchange);
      if (!expected.includes(response.statusCode)) throw await refusalOf(response, request);
      await response.body.dump();
      return { statusCode: response.statusCode, location: firstHeader(response.headers['location']) ?? '', exchange };
    } catch (error) {
      if (request.signal.aborted || error instanceof OperatingError) throw error;
      failure = unreachable(endpoint, error);
    }
  }
  throw failure ?? noEndpoint(host);
}

/**
 * Fetches a foreign layer from the first of its URLs that has it. No credentials are sent, and loopback addresses are
 * restricted in the same way as for a redirect from the registry.
 */
async function askForeign(
  { follow }: Exchanger,
  urls: readonly string[],
  { headers }: Ask,
  request: RegistryRequest,
): Promise<Response> {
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
}

function hasContent({ statusCode }: Response): boolean {
  return statusCode === 200 || statusCode === 206;
}

async function refusalOf(response: Response, { name }: RegistryRequest): Promise<OperatingError> {
  const reason = [401, 403].includes(response.statusCode)
    ? 'push access denied: the credential is missing or was rejected; run `docker login`, or give one with --registries'
    : `the registry responded with status ${response.statusCode}`;
  return new OperatingError(
    'IMAGE_PUSH_FAILED',
    `${name.host}/${name.repository}: ${reason}${await readDetail(response)}`,
    causeOfStatus(response.statusCode),
  );
}

function unreachable({ base }: Endpoint, cause: unknown): OperatingError {
  const message = `the registry ${base.replace(/\/v2$/, '')} can't be reached: ${reasonOf(cause)}`;
  return new OperatingError('REGISTRY_UNAVAILABLE', message, { cause });
}

function reasonOf(error: unknown): string {
  const message = errorMessageOf(error) || (errorCodeOf(error) ?? 'no answer');
  const address = findForbiddenAddress(error);
  if (!address) return message;
  return `${message}; ${isForbiddenTarget(address, { onLoopback: false }) ? loopbackRemedy : allowRegistryRemedy}`;
}

/**
 * Returns true if the error shows that the server does not support TLS. An untrusted certificate is not such an error.
 */
function speaksNoTls(error: unknown): boolean {
  return /^(?:ERR_SSL_|EPROTO)/.test(errorCodeOf(error) ?? '');
}

function noEndpoint(host: string): OperatingError {
  return new OperatingError('REGISTRY_UNAVAILABLE', `the registry ${host} has no endpoint`);
}
