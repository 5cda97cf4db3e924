/**
 * A client for the OCI distribution API. It fetches manifests whole, and layers as streams that can start at any
 * offset. Reads try the mirrors before the registry itself. Responses are not trusted: the caller must verify their
 * digests.
 */
import type { Readable } from 'node:stream';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { ImageName } from '../format/image-name.ts';
import { type Descriptor, indexTypes, manifestTypes } from '../format/manifest.ts';
import {
  type Ask,
  type Exchange,
  type Exchanger,
  type RegistryRequest,
  createExchanger,
  firstHeader,
  readAll,
} from './exchange.ts';
import { type Endpoint, type RegistrySettings, allowRegistryRemedy, loopbackRemedy } from './settings.ts';
import { type Response, type TransportOptions, createTransport } from './transport.ts';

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
  manifest(request: RegistryRequest, reference: string): Promise<Uint8Array>;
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

export function createRegistryClient({ settings, ...options }: RegistryClientOptions): RegistryClient {
  const transport = createTransport({ ...options, tlsOf: settings.tlsOf });
  const exchanger = createExchanger(transport, settings);
  return {
    async manifest(request, reference) {
      const headers = { accept: [...indexTypes, ...manifestTypes].join(', ') };
      return readAll((await ask(exchanger, { path: `manifests/${reference}`, headers }, request)).body);
    },
    async blob(request, { digest, urls = [] }, offset) {
      const headers = offset === 0 ? {} : { range: `bytes=${offset}-` };
      const what = { path: `blobs/${digest}`, headers };
      const { statusCode, body } = await ask(exchanger, what, request).catch((error: unknown) => {
        if (urls.length === 0 || request.signal.aborted) throw error;
        return askForeign(exchanger, urls, what, request);
      });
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
      await write(exchanger, { method: 'PUT', path, location, headers, body: open }, exchange, [201]);
      return true;
    },
    async putManifest(request, tag, { mediaType, bytes }) {
      const headers = { 'content-type': mediaType };
      await write(exchanger, { method: 'PUT', path: `manifests/${tag}`, headers, body: bytes }, request, [201]);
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
 * Requests a manifest or blob from each mirror and then from the registry itself, and returns the first response that
 * has the content.
 */
async function ask({ settings, askOne }: Exchanger, what: Ask, request: RegistryRequest): Promise<Response> {
  const { host, repository } = request.name;
  const failures: OperatingError[] = [];
  for (const endpoint of settings.endpointsOf(host)) {
    if (endpoint.isPlain && !speaksNoTls(failures.at(-1)?.cause)) continue;
    try {
      const response = await askOne(what, { ...request, endpoint });
      if (hasContent(response)) return response;
      failures.push(await rejectionOf(response, `${host}/${repository}`));
    } catch (error) {
      if (request.signal.aborted || errorCodeOf(error) === 'IMAGE_PULL_FAILED') throw error;
      failures.push(unreachable(endpoint, error));
    }
  }
  // Prefer an endpoint's rejection as the error, because it is more informative than the failure to reach another
  // endpoint.
  throw failures.findLast(({ code }) => code !== 'REGISTRY_UNAVAILABLE') ?? failures.at(-1) ?? noEndpoint(host);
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
      const exchange = { ...request, endpoint };
      const response = await askOne(what, exchange);
      if (!expected.includes(response.statusCode)) throw await refusalOf(response, request.name);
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
  const message = errorMessageOf(error) || (errorCodeOf(error) ?? 'no answer');
  // Match on the message instead of the error code. In a local cluster, pulls go through a CONNECT proxy, which passes
  // on only the error's text when it refuses a connection.
  if (message.includes(' is an address of ')) return `${message}; ${allowRegistryRemedy}`;
  return message.endsWith('link-local address') ? `${message}; ${loopbackRemedy}` : message;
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
