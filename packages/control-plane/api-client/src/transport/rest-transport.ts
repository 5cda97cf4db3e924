/**
 * The transport that uses the Kubernetes REST API. It works with both Flotilla's API server and kube-apiserver. The
 * REST API has no election service, so a leader holds a plain Lease object (see plain-election.ts). A fencing token
 * that was acquired over gRPC is sent in custom headers.
 */
import { type DeleteOptions, type KubeObject, badRequest, notFound, objectJson } from '@flotilla/api';
import { isRecord, stringOrEmpty } from '@flotilla/base';
import { createCallScope } from './call-scope.ts';
import { responseToApiError, asItIs, asObject, badResponse, parseJson } from './json.ts';
import { checkedJson } from './large-integers.ts';
import {
  type RestConnectionOptions,
  type RestRequest,
  openRestConnection,
  readLines,
  readText,
} from './rest-connection.ts';
import { discoverOverRest } from './rest-discovery.ts';
import { restPath, restQuery } from './rest-path.ts';
import type {
  GetOptions,
  ObjectList,
  ResourceRef,
  Transport,
  WatchEvent,
  WatchOptions,
  WriteOptions,
} from './transport.ts';

export interface RestTransportOptions extends RestConnectionOptions {
  /** Timeout of calls other than watches, in milliseconds. */
  readonly timeoutMs: number;
}

/**
 * Returns the path of a call. A server decodes `%2F` before it routes a request, so a name such as `web/proxy` would
 * reach a subresource with the caller's rights.
 * @throws ApiError if the name or the namespace is not one segment of a path. No such object can exist, so the error is
 *   NotFound when one is read or deleted, and BadRequest otherwise.
 */
function checkedPath(method: RestRequest['method'], ref: ResourceRef): string {
  const wrong = [ref.namespace, ref.name].find((text) => /\/|^\.\.?$/u.test(text ?? ''));
  if (wrong === undefined) return restPath(ref);
  if (ref.name && (method === 'GET' || method === 'DELETE')) throw notFound(ref, ref.name);
  throw badRequest(`${JSON.stringify(wrong)} is not a valid name: it may not contain "/", or be "." or ".."`);
}

export function restTransport(options: RestTransportOptions): Transport {
  const connection = openRestConnection(options);
  const { server } = connection;
  const scope = createCallScope();

  /** Sends one request and returns its JSON response. */
  const call = async (request: RestRequest): Promise<unknown> => {
    const open = scope.enter({ signal: request.signal, timeoutMs: options.timeoutMs });
    try {
      const response = await connection.send({ ...request, signal: open.signal });
      const text = await readText(server, response);
      const code = response.statusCode ?? 500;
      if (code >= 400) throw responseToApiError(code, jsonOrText(text));
      return parseJson(text);
    } finally {
      open.leave();
    }
  };
  const get = (path: string, { accept, signal }: Pick<GetOptions, 'accept' | 'signal'>): Promise<unknown> =>
    call({ method: 'GET', path, headers: accept === undefined ? {} : { accept }, signal });
  /** Sends one request without a timeout, and yields its response as it arrives. */
  async function* stream(request: RestRequest): AsyncIterable<Buffer> {
    const open = scope.enter({ signal: request.signal });
    try {
      const response = await connection.send({ ...request, signal: open.signal });
      const code = response.statusCode ?? 500;
      if (code >= 400) throw responseToApiError(code, jsonOrText(await readText(server, response)));
      yield* response as AsyncIterable<Buffer>;
    } finally {
      open.leave();
    }
  }
  const write = async (
    method: 'POST' | 'PUT' | 'PATCH' | 'DELETE',
    ref: ResourceRef,
    { body, type = 'application/json', query, options: writeOptions }: Write,
  ): Promise<unknown> => {
    const path = checkedPath(method, ref) + restQuery({ ...writeQuery(writeOptions), ...query });
    return await call({
      method,
      path,
      body: { type, text: checkedJson(body, isRecord(body) ? objectJson(body) : undefined) },
      signal: writeOptions.signal,
      headers: fenceHeaders(writeOptions),
    });
  };

  return {
    protocol: () => 'rest',
    discover: ({ signal }) => discoverOverRest((path, accept) => get(path, { accept, signal })),
    get: async (ref, { resourceVersion, query, ...how }) =>
      await get(checkedPath('GET', ref) + restQuery({ ...query, resourceVersion }), how),
    async list(ref, { signal, keep = asItIs, ...query }) {
      const list = listOf(
        await call({
          method: 'GET',
          path: checkedPath('GET', ref) + restQuery({ ...query, hints: undefined }),
          signal,
        }),
      );
      return { ...list, items: list.items.map(keep) };
    },
    async *watch(ref, { signal, ...query }) {
      const { timeoutSeconds, silenceMaxMs } = chooseWatchLimits(query, Math.random());
      const path = checkedPath('GET', ref) + restQuery({ ...query, timeoutSeconds, hints: undefined, watch: true });
      const open = scope.enter({ signal });
      try {
        const response = await connection.send({ method: 'GET', path, silenceMaxMs, signal: open.signal });
        const code = response.statusCode ?? 500;
        if (code >= 400) throw responseToApiError(code, jsonOrText(await readText(server, response)));
        for await (const line of readLines(server, response)) yield eventOf(parseJson(line));
      } finally {
        open.leave();
      }
    },
    post: (path, bytes, { signal }) =>
      stream({ method: 'POST', path, body: { type: 'application/octet-stream', text: bytes }, signal }),
    stream: (ref, { query = {}, signal }) =>
      stream({ method: 'GET', path: checkedPath('GET', ref) + restQuery(query), headers: { accept: '*/*' }, signal }),
    create: (ref, body, writeOptions) => write('POST', ref, { body, options: writeOptions }),
    update: (ref, body, writeOptions) => write('PUT', ref, { body, options: writeOptions }),
    patch: (ref, { type, body, force }, writeOptions) =>
      write('PATCH', ref, { body, type, query: { force }, options: writeOptions }),
    delete: (ref, body: DeleteOptions, writeOptions) =>
      write('DELETE', ref, {
        body: { ...body, kind: 'DeleteOptions', apiVersion: 'v1' },
        options: { ...writeOptions, fieldManager: undefined, fieldValidation: undefined },
      }),
    close() {
      scope.close();
      connection.close();
    },
  };
}

/**
 * HTTP/1.1 has no pings, and a proxy answers TCP keepalives itself. The only sign of life that a client can request on an
 * idle watch is therefore its end. A short watch is cheap: it ends with a bookmark, and the next one reuses its socket.
 * @param random a number in [0, 1), which spreads the watches of many clients
 */
export function chooseWatchLimits(
  { timeoutSeconds: asked, hints }: WatchOptions,
  random: number,
): { readonly timeoutSeconds?: number; readonly silenceMaxMs?: number } {
  const timeoutSeconds = Math.min(asked || Infinity, hints?.resumesWatch ? 30 + Math.floor(6 * random) : Infinity);
  if (timeoutSeconds === Infinity || timeoutSeconds < 0) return {};
  return { timeoutSeconds, silenceMaxMs: Math.min((timeoutSeconds + 5) * 1000, 2 ** 31 - 1) };
}

interface Write {
  readonly body: unknown;
  readonly type?: string;
  readonly query?: Readonly<Record<string, boolean | undefined>>;
  readonly options: WriteOptions;
}

function writeQuery({ fieldManager, fieldValidation, dryRun }: WriteOptions): Record<string, string | undefined> {
  return { fieldManager, fieldValidation, dryRun: dryRun === true ? 'All' : undefined };
}

/**
 * Returns the Flotilla-specific HTTP headers that carry a write's fencing token. Other API servers ignore these
 * headers, and a leader on such a server has no token anyway.
 */
function fenceHeaders({ fence }: WriteOptions): Record<string, string> {
  if (!fence) return {};
  const key = Buffer.from(fence.key).toString('base64');
  return { 'flotilla-fence-key': key, 'flotilla-fence-revision': String(fence.createRevision) };
}

function jsonOrText(text: string): unknown {
  return text.trimStart().startsWith('{') ? parseJson(text) : text.trim();
}

/**
 * Converts a REST list response to an `ObjectList`. Kubernetes omits `apiVersion` and `kind` from list items, so both
 * are derived from those of the list.
 */
function listOf(value: unknown): ObjectList {
  if (!isRecord(value)) throw badResponse('the list is not an object');
  const { apiVersion, kind, metadata, items } = value;
  const meta = isRecord(metadata) ? metadata : {};
  const type = { apiVersion, kind: typeof kind === 'string' ? kind.replace(/List$/, '') : kind };
  const typed = (item: unknown): KubeObject => asObject(isRecord(item) ? { ...type, ...item } : item);
  return {
    resourceVersion: stringOrEmpty(meta['resourceVersion']),
    continue: stringOrEmpty(meta['continue']),
    ...(typeof meta['remainingItemCount'] === 'number' && { remainingItemCount: meta['remainingItemCount'] }),
    items: Array.isArray(items) ? items.map(typed) : [],
  };
}

function eventOf(value: unknown): WatchEvent {
  if (!isRecord(value)) throw badResponse('the watch event is not an object');
  const { type, object } = value;
  switch (type) {
    case 'ADDED':
    case 'MODIFIED':
    case 'DELETED':
    case 'BOOKMARK':
      return { type, object: asObject(object) };
    case 'ERROR':
      throw responseToApiError(500, object);
    default:
      throw badResponse(`unknown watch event type ${JSON.stringify(type)}`);
  }
}
