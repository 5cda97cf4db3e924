/** REST handlers for resources: maps method, path, query and body to the registry's verbs, and renders the response. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Clock } from '@flotilla/base';
import {
  ApiError,
  type Codec,
  type KubeObject,
  type Status,
  type Target,
  badRequest,
  isReason,
  methodNotAllowed,
  groupResourceOf,
  servesVerb,
} from '@flotilla/api';
import type { RecentEncodings } from '../cache/recent-encodings.ts';
import type { WatchOutput } from '../cache/watcher.ts';
import { type RequestAttributes, type RequestVerb, requestAttributes } from '../request/attributes.ts';
import { type WriteContext, givenOptions, parseDeleteOptions } from '../registry/request.ts';
import { listObject } from '../registry/list.ts';
import type { Registry } from '../registry/registry.ts';
import type { Dispatch } from '../subresources/dispatch.ts';
import { readObject, readPatch } from '../http/body.ts';
import type { Answer, Body, Exchange, StreamAnswer } from '../http/exchange.ts';
import { gzipStream } from '../http/gzip-stream.ts';
import { negotiateResponseFormat } from '../http/negotiate.ts';
import {
  parseDeleteQuery,
  parseDryRun,
  parseFieldManagement,
  parseFieldValidation,
  parseIncludeObject,
  isWatch,
  parseListOptions,
  parseWatchOptions,
} from '../http/query.ts';
import { type Rendering, objectIn, renderObject, renderWatchBatch } from '../http/render.ts';
import { listMeta, renderList } from '../http/render-list.ts';
import type { ResourcePath } from '../http/resource-path.ts';
import { acceptsGzip } from '../http/send.ts';
import { isTakenOver } from '../http/upgrade.ts';
import { warningHeaders } from '../http/warnings.ts';
import type { Fence } from '../elections/fence.ts';
import { plainIp } from '../request/source.ts';

export interface ResourcesOptions {
  readonly registry: Registry;
  readonly dispatch: Dispatch;
  readonly clock: Clock;
  readonly encodings: RecentEncodings;
}

/**
 * Returns the attributes of a REST request from its method, path and query.
 * @throws ApiError MethodNotAllowed if the method has no matching verb.
 */
export function resourceAttributes(path: ResourcePath, method: string, query: URLSearchParams): RequestAttributes {
  return requestAttributes(verbOf(path, method, query), {
    target: path,
    subresource: path.subresource,
    fieldSelector: query.get('fieldSelector') ?? '',
    labelSelector: query.get('labelSelector') ?? '',
  });
}

/** These subresources are always authorized as `create`, although WebSocket clients must send GET. */
const connectSubresources: ReadonlySet<string> = new Set(['attach', 'exec', 'portforward']);

function verbOf(path: ResourcePath, method: string, query: URLSearchParams): RequestVerb {
  const { name, subresource, isOldWatch } = path;
  if (connectSubresources.has(subresource)) return 'create';
  if (isOldWatch && method !== 'GET') throw methodNotAllowed(groupResourceOf(path), method);
  if (subresource === 'proxy' && method === 'OPTIONS') return 'get';
  switch (method) {
    case 'GET':
    case 'HEAD':
      if (isOldWatch || isWatch(query)) return 'watch';
      return name === '' ? 'list' : 'get';
    case 'POST':
      return 'create';
    case 'PUT':
      return 'update';
    case 'PATCH':
      return 'patch';
    case 'DELETE':
      return name === '' ? 'deletecollection' : 'delete';
    default:
      throw methodNotAllowed(groupResourceOf(path), method);
  }
}

/** The subresources that open a long-running connection to a node, pod or Service. */
export const connections: ReadonlySet<string> = new Set(['attach', 'exec', 'log', 'portforward', 'proxy']);

/** Returns true for a request whose duration the client controls: a watch, or a connection such as exec or log. */
export function isLongRunning({ verb, subresource }: RequestAttributes): boolean {
  return verb === 'watch' || connections.has(subresource);
}

/**
 * Returns true if the resource supports the verb at this path. Across all namespaces, a namespaced resource supports
 * only list and watch.
 */
function isServed({ kind, namespace, subresource }: ResourcePath, verb: RequestVerb): boolean {
  if (kind.namespaced && namespace === '' && verb !== 'list' && verb !== 'watch') return false;
  return servesVerb(kind, subresource, verb);
}

export function createResources(options: ResourcesOptions): {
  answer(path: ResourcePath, attributes: RequestAttributes, exchange: Exchange): Promise<Answer | StreamAnswer>;
} {
  return {
    answer(path, { verb }, exchange) {
      const { kind, subresource } = path;
      if (!isServed(path, verb)) throw methodNotAllowed(groupResourceOf(path), verb);
      const connection = options.dispatch.connection(path, subresource);
      if (connection) return connection({ kind, namespace: path.namespace, name: path.name }, exchange);
      const request = new ResourceRequest(options, path, exchange);
      switch (verb) {
        case 'get':
          return request.get();
        case 'list':
          return request.list();
        case 'watch':
          return request.watch();
        case 'create':
        case 'update':
        case 'patch':
          return request.write(verb);
        case 'delete':
          return request.delete();
        case 'deletecollection':
          return request.deleteCollection();
      }
    },
  };
}

/** Handles one REST request for a resource, by calling the registry and rendering the response. */
class ResourceRequest {
  readonly target: Target;
  readonly #options: ResourcesOptions;
  readonly #subresource: string;
  readonly #exchange: Exchange;
  readonly #rendering: Rendering;
  readonly #warnings: string[] = [];

  /**
   * Negotiates the response format first, so that an unsupported format fails the request before anything is written.
   * @throws ApiError NotAcceptable if no accepted format is supported.
   */
  constructor(options: ResourcesOptions, { kind, namespace, name, subresource }: ResourcePath, exchange: Exchange) {
    this.#options = options;
    this.#exchange = exchange;
    this.#subresource = subresource;
    this.target = { kind, namespace, name };
    const { format, shape } = negotiateResponseFormat(exchange.request.headers.accept, kind);
    this.#rendering = {
      kind,
      subresource,
      format,
      shape,
      includeObject: parseIncludeObject(this.#query),
      nowMs: () => options.clock.wallMs(),
      encodings: options.encodings,
    };
    if (kind.deprecation !== undefined) this.#warnings.push(kind.deprecation);
  }

  async get(): Promise<Answer> {
    const { dispatch } = this.#options;
    const resourceVersion = this.#query.get('resourceVersion') ?? '';
    const { object, json } = await dispatch.get(this.target, this.#subresource, resourceVersion, this.#exchange);
    return this.#object(200, object, json);
  }

  async list(): Promise<Answer> {
    const list = await this.#options.dispatch.list(this.target, parseListOptions(this.#query), this.#exchange);
    this.#exchange.audited?.answered(() => listObject(this.target.kind, list));
    const listed = { versions: list.versions, metadata: listMeta(list) };
    return this.#answer(200, await renderList(this.#rendering, listed, this.#exchange));
  }

  async watch(): Promise<StreamAnswer> {
    const options = parseWatchOptions(this.#query, this.target.name);
    const outputs = await this.#options.registry
      .watch({ ...this.target, name: '' }, options, this.#exchange)
      .catch(expiryInStream);
    const headers = { 'content-type': this.#rendering.format.streamType, ...warningHeaders(this.#warnings) };
    const answer = { code: 200, headers, chunks: lines(outputs, this.#rendering) };
    const { request } = this.#exchange;
    const isWatchList = options.sendInitialEvents === true && options.allowWatchBookmarks;
    return isWatchList && acceptsGzip(request) && !isTakenOver(request) ? gzipStream(answer) : answer;
  }

  async write(operation: 'create' | 'update' | 'patch'): Promise<Answer> {
    const contentType = this.#exchange.request.headers['content-type'] ?? '';
    const body =
      operation === 'patch'
        ? await readPatch(contentType, this.#exchange)
        : await this.#objectBody(this.target.kind.codec);
    this.#exchange.audited?.sent(body);
    const { target } = this;
    const { fieldManager, force } = parseFieldManagement(this.#exchange);
    const write = { operation, target, subresource: this.#subresource, body, contentType, fieldManager, force };
    try {
      const { answer, json, isNew } = await this.#options.dispatch.write(write, this.#write());
      const code = isNew ? 201 : 200;
      return isStatus(answer) ? this.#status(code, answer) : this.#object(code, () => answer, json);
    } catch (error) {
      // Build the error response here, so that it includes the warnings that were collected before the rejection.
      if (error instanceof ApiError && this.#warnings.length > 0) return this.#status(error.code, error.status);
      throw error;
    }
  }

  async delete(): Promise<Answer> {
    const body = parseDeleteOptions(await this.#objectBody());
    const left = await this.#options.registry.delete(this.target, parseDeleteQuery(this.#query, body), this.#write());
    return isStatus(left) ? this.#status(200, left) : this.#object(200, () => left);
  }

  async deleteCollection(): Promise<Answer> {
    const body = parseDeleteOptions(await this.#objectBody());
    const versions = await this.#options.registry.deleteCollection(
      this.target,
      parseListOptions(this.#query),
      parseDeleteQuery(this.#query, body),
      this.#write(),
    );
    const { kind } = this.target;
    const items = () => versions.map((version) => objectIn(kind, version));
    this.#exchange.audited?.answered(() => ({
      kind: kind.listKind,
      apiVersion: kind.apiVersion,
      metadata: {},
      items: items(),
    }));
    // The objects are gone, so the response is not refused for lack of memory.
    const context = { ...this.#exchange, hold: undefined };
    return this.#answer(200, await renderList(this.#rendering, { versions, metadata: {} }, context));
  }

  get #query(): URLSearchParams {
    return this.#exchange.url.searchParams;
  }

  #write(): WriteContext {
    const { request, user, impersonator, signal, audited } = this.#exchange;
    return {
      user,
      impersonator,
      signal,
      sourceIp: () => plainIp(request.socket.remoteAddress),
      fence: fenceOf(request.headers),
      dryRun: parseDryRun(this.#query),
      fieldValidation: parseFieldValidation(this.#query.get('fieldValidation')),
      options: givenOptions({
        fieldManager: this.#query.get('fieldManager'),
        fieldValidation: this.#query.get('fieldValidation'),
      }),
      warn: (text) => this.#warnings.push(text),
      annotate: audited?.annotate,
    };
  }

  /**
   * Reads the request body as JSON text.
   * @param codec the codec of the body's type. Default: the body is treated as DeleteOptions.
   */
  #objectBody(codec?: Codec): Promise<string> {
    return readObject(this.#exchange.request.headers['content-type'], () => this.#exchange.readBody(), codec);
  }

  #object(code: number, object: () => KubeObject, json?: Buffer): Answer {
    this.#exchange.audited?.answered(object);
    return this.#answer(code, renderObject(this.#rendering, object, json));
  }

  /** Builds a response with a Status. A Status is never converted to a Table or to partial metadata. */
  #status(code: number, value: Status): Answer {
    this.#exchange.audited?.answered(() => value);
    return this.#answer(code, this.#rendering.format.encode(value));
  }

  #answer(code: number, body: Body): Answer {
    const { contentType } = this.#rendering.format;
    return { code, headers: { 'content-type': contentType, ...warningHeaders(this.#warnings) }, body };
  }
}

function isStatus(value: KubeObject | Status): value is Status {
  return value.kind === 'Status';
}

/**
 * Turns an Expired error into a watch stream that fails with that error. Kubernetes reports an expired resourceVersion
 * inside the stream, and some clients relist only if they receive it there.
 */
function expiryInStream(error: unknown): AsyncIterable<never> {
  if (!isReason(error, 'Expired')) throw error;
  return { [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(error) }) };
}

async function* lines(
  batches: AsyncIterable<readonly WatchOutput[]>,
  rendering: Rendering,
): AsyncGenerator<readonly Buffer[], void> {
  let isFirst = true;
  try {
    for await (const outputs of batches) {
      const pieces = renderWatchBatch(rendering, outputs, isFirst);
      isFirst = false;
      yield pieces;
    }
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    // The headers are already sent, so an error, such as a failed conversion webhook, becomes the watch's last event.
    yield [rendering.format.frame('ERROR', error.status)];
  }
}

/**
 * Parses the fence (a leader's proof that it still leads) in the headers `Flotilla-Fence-Key` (base64) and
 * `Flotilla-Fence-Revision`. Returns undefined if both are absent.
 * @throws ApiError BadRequest if the fence is incomplete or malformed.
 */
function fenceOf(headers: IncomingHttpHeaders): Fence | undefined {
  const key = headers['flotilla-fence-key'];
  const revision = headers['flotilla-fence-revision'];
  if (key === undefined && revision === undefined) return undefined;
  const createRevision = Number(revision);
  if (typeof key !== 'string' || !Number.isSafeInteger(createRevision) || createRevision <= 0) {
    throw badRequest(
      'a fence needs the headers Flotilla-Fence-Key (base64) and Flotilla-Fence-Revision (a positive number)',
    );
  }
  return { key: Buffer.from(key, 'base64').toString(), createRevision };
}
