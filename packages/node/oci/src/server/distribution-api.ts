/**
 * Implements the pull, push and listing endpoints of the OCI distribution API. Deletion and referrers, which the
 * specification makes optional, are not implemented.
 */
import { createReadStream } from 'node:fs';
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { type ImageName, parseImageName } from '../format/image-name.ts';
import { documentMaxBytes } from '../format/manifest.ts';
import { type RegistryStorage, getManifest, putManifest } from './manifests.ts';
import { RegistryError } from './registry-error.ts';

export interface Answer {
  readonly status: number;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: Buffer | (() => Readable);
}

export interface Registry extends RegistryStorage {
  /**
   * The registry's address, `localhost:PORT`. The registry serves the images in the store whose names begin with this
   * address.
   */
  readonly host: string;
}

interface Call extends Registry {
  readonly request: IncomingMessage;
  readonly url: URL;
  readonly repository: string;
  /** The last segment of the path: a tag, a digest, or the id of an upload. */
  readonly reference: string;
}

const routes: Readonly<Record<string, (call: Call) => Answer | Promise<Answer>>> = {
  'GET tags'(call) {
    const images = imagesOf(call).filter(({ repository }) => repository === call.repository);
    if (images.length === 0) throw new RegistryError('NAME_UNKNOWN', `there is no repository ${call.repository}`);
    const all = images.flatMap(({ version }) => version.tag ?? []);
    return page(call.url, all, (tags) => ({ name: call.repository, tags }));
  },
  'GET manifests'(call) {
    const { bytes, digest, mediaType } = getManifest(call.store, nameOf(call));
    return { status: 200, headers: { 'content-type': mediaType, 'docker-content-digest': digest }, body: bytes };
  },
  async 'PUT manifests'(call) {
    return created(call, 'manifests', await putManifest(call, nameOf(call), await readManifest(call)));
  },
  async 'GET blobs'({ store, uploads, reference: digest }) {
    // Protect the blob from garbage collection, because a pushing client does not upload a blob that it has found here.
    const size = await uploads.holdIfPresent(digest);
    if (size === undefined) throw new RegistryError('BLOB_UNKNOWN', `there is no blob ${digest}`);
    return {
      status: 200,
      headers: { 'content-type': 'application/octet-stream', 'content-length': size, 'docker-content-digest': digest },
      body: () => createReadStream(store.blobPath(digest)),
    };
  },
  async 'POST blobs/uploads'(call) {
    const mount = call.url.searchParams.get('mount');
    if (mount !== null && (await call.uploads.holdIfPresent(mount)) !== undefined) return created(call, 'blobs', mount);
    const begun = { ...call, reference: call.uploads.begin() };
    return call.url.searchParams.has('digest') ? finishUpload(begun) : progress(begun);
  },
  'GET blobs/uploads': (call) => ({ ...progress(call), status: 204 }),
  async 'PATCH blobs/uploads'(call) {
    await appendChunk(call);
    return progress(call);
  },
  'PUT blobs/uploads': finishUpload,
  'DELETE blobs/uploads'({ uploads, reference }) {
    uploads.cancel(reference);
    return { status: 204 };
  },
};

/**
 * Routes a request to its handler, and returns the response.
 * @throws RegistryError, NoSpaceError, or OperatingError `IMAGE_NAME_INVALID` or `IMAGE_PULL_FAILED` if the request
 *   cannot be served
 */
export function answerRequest(registry: Registry, request: IncomingMessage): Answer | Promise<Answer> {
  const url = new URL(request.url ?? '/', `http://${registry.host}`);
  const path = url.pathname.replace(/%3A/i, ':');
  if (/^\/v2\/?$/.test(path)) return jsonAnswer(200, {});
  if (path === '/v2/_catalog') {
    const all = imagesOf(registry).map(({ repository }) => repository);
    return page(url, all, (repositories) => ({ repositories }));
  }
  const [, repository, kind, reference = ''] =
    /^\/v2\/([^:@]+)\/(tags|manifests|blobs|blobs\/uploads)\/([^/@]*)$/.exec(path) ?? [];
  if (repository === undefined) throw new RegistryError('NAME_UNKNOWN', `${path} is not served`);
  const route = routes[`${request.method === 'HEAD' ? 'GET' : request.method} ${kind}`];
  if (route) return route({ ...registry, request, url, repository, reference });
  const remedy = request.method === 'DELETE' ? ': `flotilla image rm` removes an image' : '';
  throw new RegistryError('UNSUPPORTED', `${request.method} is not supported${remedy}`);
}

export function jsonAnswer(status: number, value: object, headers: OutgoingHttpHeaders = {}): Answer {
  const body = Buffer.from(JSON.stringify(value));
  return { status, headers: { 'content-type': 'application/json', ...headers }, body };
}

function nameOf({ host, repository, reference }: Call): ImageName {
  return parseImageName(`${host}/${repository}${reference.includes(':') ? '@' : ':'}${reference}`);
}

function imagesOf({ store, host }: Registry): readonly ImageName[] {
  return store.list().flatMap(({ name }) => (name.startsWith(`${host}/`) ? parseImageName(name) : []));
}

function page(url: URL, all: readonly string[], document: (names: readonly string[]) => object): Answer {
  const rest = [...new Set(all)].filter((name) => name > (url.searchParams.get('last') ?? '')).sort();
  const names = rest.slice(0, Number(url.searchParams.get('n') ?? Infinity));
  const link = `<${url.pathname}?n=${names.length}&last=${names.at(-1)}>; rel="next"`;
  return jsonAnswer(200, document(names), names.length > 0 && names.length < rest.length ? { link } : {});
}

/**
 * Returns the request body. The connection is not destroyed if the reader stops early, so that the client still
 * receives the error response.
 */
function bodyOf({ request }: Call): AsyncIterable<Buffer> {
  return request.iterator({ destroyOnReturn: false });
}

async function readManifest(call: Call): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of bodyOf(call)) {
    size += chunk.length;
    if (size > documentMaxBytes) throw new RegistryError('SIZE_INVALID', 'the manifest is too large');
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

function appendChunk(call: Call, digest?: string): Promise<void> {
  const { uploads, request, reference } = call;
  const [range, size] = [request.headers['content-range'], uploads.sizeOf(reference)];
  if (range !== undefined && parseInt(range, 10) !== size)
    throw new RegistryError('BLOB_UPLOAD_INVALID', `the next chunk must begin at byte ${size}`);
  return uploads.append(reference, bodyOf(call), digest);
}

async function finishUpload(call: Call): Promise<Answer> {
  const digest = call.url.searchParams.get('digest') ?? '';
  await appendChunk(call, digest);
  return created(call, 'blobs', digest);
}

function progress({ uploads, repository, reference: id }: Call): Answer {
  const range = `0-${Math.max(0, uploads.sizeOf(id) - 1)}`;
  return {
    status: 202,
    headers: { location: `/v2/${repository}/blobs/uploads/${id}`, 'docker-upload-uuid': id, range },
  };
}

function created({ repository }: Call, kind: 'blobs' | 'manifests', digest: string): Answer {
  return { status: 201, headers: { location: `/v2/${repository}/${kind}/${digest}`, 'docker-content-digest': digest } };
}
