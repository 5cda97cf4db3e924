/**
 * The gRPC service `flotilla.v1.Resources`, which offers the API verbs with the same objects, options and errors as the
 * REST API.
 */
import { randomUUID } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import {
  type GroupDiscovery,
  type Kind,
  type KubeObject,
  type Status,
  type Target,
  badRequest,
  groupDiscoveryList,
  methodNotAllowed,
  groupResourceOf,
  timeout,
} from '@flotilla/api';
import { decodeUtf8, sleep, startTimer, systemClock, stringifyExactJson } from '@flotilla/base';
import {
  type CallContext,
  Encoded,
  type Handlers,
  flotilla,
  largestMessageBytes,
  type resourcesService,
  clampInteger,
} from '@flotilla/wire';
import { sizeOfVersion } from '../cache/packed-version.ts';
import { sharedFrame } from '../cache/shared-frames.ts';
import type { Version } from '../cache/version.ts';
import { type WatchOutput, isFullBatch } from '../cache/watcher.ts';
import { withoutManagedFields } from '../cache/without-managed-fields.ts';
import type { Fence } from '../elections/fence.ts';
import { type Authorized, type FilteredCall, FilteredRequest } from '../filters/chain.ts';
import { type Seat, creationsWidth } from '../flow-control/seat.ts';
import { parseFieldValidation } from '../http/query.ts';
import { bookmarkObject, bytesIn } from '../http/render.ts';
import { totalSize } from '../http/render-list.ts';
import { listObject } from '../registry/list.ts';
import { type Write, type WriteContext, givenOptions, parseDeleteOptions } from '../registry/request.ts';
import type { RequestVerb } from '../request/attributes.ts';
import { groupsOf, runInSteps } from '../request/scheduler.ts';
import { electionIdentity } from '../request/user.ts';
import type { Dispatch } from '../subresources/dispatch.ts';
import { errorToStatus } from './errors.ts';
import type { FilteredCalls } from './filtered-calls.ts';
import { type ResourceInfo, type ResourceMessage, type ServedResources, resourceResolver } from './resource-info.ts';
import type { CallHead } from '../filters/chain.ts';

export interface ResourcesService extends ServedResources {
  readonly calls: FilteredCalls;
  readonly dispatch: Dispatch;
  /** The API groups other than core, including aggregated ones, which clients reach over REST. */
  namedGroups(): readonly GroupDiscovery[];
  /** Sends a bookmark at this revision or later to each gRPC watch of a user. */
  bookmarkWatches(user: string, revision: number, signal: AbortSignal): Promise<void>;
  /** The timeout of every call except watches. */
  readonly requestTimeoutMs: number;
}

export function resourcesHandlers(service: ResourcesService): Handlers<typeof resourcesService> {
  const [listOnly, listAndBookmark] = [unary(service, 'list', list), unary(service, 'list', listWithBookmarks)];
  const identity = { process: randomUUID() };
  const discovery = { verb: 'get', path: '/apis' };
  return {
    Get: unary(service, 'get', get),
    List: (message, context) =>
      (context.metadata('flotilla-bookmarks') === 'true' ? listAndBookmark : listOnly)(message, context),
    Watch: (message, context) => watch(service, message, context),
    Create: unary(service, 'create', create),
    CreateMany: many(service, 'create', create),
    Update: unary(service, 'update', update),
    UpdateMany: many(service, 'update', update),
    Patch: unary(service, 'patch', patch),
    PatchMany: many(service, 'patch', patch),
    Delete: unary(service, 'delete', remove),
    DeleteMany: many(service, 'delete', remove),
    Discover: (_, context) => service.calls.unary(context, discovery, () => discover(service)),
    Identify: (_, context) => service.calls.unary(context, discovery, () => identity),
  };
}

/** An authenticated call with a deadline. */
interface TimedCall {
  readonly call: FilteredCall;
  /** Aborted when the client disconnects, or with the reason `timedOut`. */
  readonly signal: AbortSignal;
}

/** The input of a handler, once its request has passed the filters. */
interface ResourceCall extends Authorized<ResourceInfo> {
  readonly signal: AbortSignal;
  readonly hold: Seat['hold'] | undefined;
  readonly head?: CallHead;
}

interface Result<Response> {
  /** The HTTP status that the equivalent REST request would return, for the audit log and the metrics. Default: 200. */
  readonly code?: number;
  readonly response: Response;
  /** The size of the objects that a read returns. */
  readonly bytes?: number | undefined;
}

type Handler<Message, Response> = (
  service: ResourcesService,
  message: Message,
  call: ResourceCall,
) => Promise<Result<Response>>;
type ObjectResult = Promise<Result<flotilla.v1.IObjectResponse>>;

const timedOut = new DOMException('The call timed out', 'TimeoutError');

function unary<Message extends ResourceMessage, Response>(
  service: ResourcesService,
  verb: RequestVerb,
  handle: Handler<Message, Response>,
): (message: Message, context: CallContext) => Promise<Response> {
  return (message, context) =>
    withTimeout(service, context, (timed) => {
      const request = new FilteredRequest(timed.call, resourceResolver(service, verb, message));
      return serve(service, request, timed, (call) => handle(service, message, call));
    });
}

function many<Message extends ResourceMessage>(
  service: ResourcesService,
  verb: RequestVerb,
  handle: Handler<Message, flotilla.v1.IObjectResponse>,
): (
  message: { readonly requests: readonly Message[] },
  context: CallContext,
) => Promise<flotilla.v1.IWriteManyResponse> {
  return ({ requests }, context) =>
    withTimeout(service, context, (timed) => writeMany(service, { verb, handle, messages: requests }, timed));
}

async function withTimeout<T>(
  { calls, requestTimeoutMs }: ResourcesService,
  context: CallContext,
  work: (timed: TimedCall) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const follow = (): void => controller.abort(context.signal.reason);
  if (context.signal.aborted) follow();
  context.signal.addEventListener('abort', follow);
  const timer = startTimer(requestTimeoutMs, () => controller.abort(timedOut), { unref: true });
  try {
    return await work({ call: await calls.authenticated(context), signal: controller.signal });
  } finally {
    timer.cancel();
    context.signal.removeEventListener('abort', follow);
  }
}

/**
 * Runs a request through the filters and its handler, and returns the response.
 * @throws RpcError if the request is rejected, fails or times out.
 */
async function serve<Response>(
  { calls }: ResourcesService,
  request: FilteredRequest<ResourceInfo>,
  { call, signal }: TimedCall,
  handle: (call: ResourceCall) => Promise<Result<Response>>,
): Promise<Response> {
  try {
    const { user, impersonator, info, audited } = await request.run();
    const {
      code = 200,
      response,
      bytes,
    } = await handle({ user, impersonator, info, audited, signal, hold: call.seat?.hold, head: call.head });
    request.responseBytes = bytes;
    if (audited) await audited.complete(code);
    request.complete(code);
    return response;
  } catch (error) {
    const isLate = signal.reason === timedOut;
    throw calls.fail(request, isLate ? timeout('request did not complete within the allotted timeout', 1) : error);
  }
}

async function get({ dispatch }: ResourcesService, message: flotilla.v1.GetRequest, call: ResourceCall): ObjectResult {
  const { target, subresource } = call.info;
  const found = await dispatch.get(target, subresource, message.resource_version, call);
  call.audited?.answered(found.object);
  const object = found.json ?? Buffer.from(stringifyExactJson(found.object()));
  return { response: { object }, bytes: object.length };
}

async function list(
  { dispatch }: ResourcesService,
  message: flotilla.v1.ListRequest,
  call: ResourceCall,
): Promise<Result<Encoded> & { readonly revision: number }> {
  const { target } = call.info;
  const options = {
    resourceVersion: message.resource_version,
    resourceVersionMatch: message.resource_version_match,
    labelSelector: message.label_selector,
    fieldSelector: message.field_selector,
    limit: Math.max(0, clampInteger(message.limit)),
    continue: message.continue,
    sendInitialEvents: undefined,
  };
  const page = await dispatch.list(target, options, call);
  call.audited?.answered(() => listObject(target.kind, page));
  const bytes = totalSize(page.versions);
  if (bytes > largestMessageBytes)
    throw badRequest('the list exceeds the limit of 2 GiB for a gRPC response: set a limit, and read it in pages');
  call.hold?.(bytes);
  const { revision, remainingItemCount = 0 } = page;
  // Protobuf decodes concatenated messages as one that has the items of all of them.
  const encode = (response: flotilla.v1.IListResponse): Uint8Array =>
    flotilla.v1.ListResponse.encode(response).finish();
  const parts = [
    encode({ resource_version: String(revision), continue: page.continue, remaining_item_count: remainingItemCount }),
  ];
  function* encodeItems(): Generator<void, void> {
    for (const group of groupsOf(page.versions, sizeOfVersion)) {
      if (parts.length > 1) yield;
      parts.push(encode({ items: group.map((version) => bytesFor(message, target.kind, version)) }));
    }
  }
  await runInSteps(encodeItems(), call.signal);
  return { bytes, revision, response: new Encoded(...parts) };
}

/**
 * Serves a list and then sends a bookmark to each of the caller's gRPC watches. The bookmarks tell the caller that even
 * the caches whose watches had no events are as fresh as the list, so it need not restart those watches.
 */
const listWithBookmarks: typeof list = async (service, message, call) => {
  const result = await list(service, message, call);
  await service.bookmarkWatches(electionIdentity(call), result.revision, call.signal);
  return result;
};

/**
 * Serves a Watch call. It does not use `calls.stream`, because a second generator would allocate more promises for each
 * event of each watcher.
 */
async function* watch(
  service: ResourcesService,
  message: flotilla.v1.WatchRequest,
  context: CallContext,
): AsyncGenerator<flotilla.v1.IWatchResponse | Encoded, void> {
  const { calls, registry } = service;
  const request = new FilteredRequest(await calls.authenticated(context), resourceResolver(service, 'watch', message));
  try {
    const { user, impersonator, info, audited } = await request.run();
    const options = {
      resourceVersion: message.resource_version,
      resourceVersionMatch: message.resource_version_match,
      labelSelector: message.label_selector,
      fieldSelector: message.field_selector,
      allowWatchBookmarks: message.allow_watch_bookmarks,
      bookmarksAtOnce: true,
      sendInitialEvents: message.send_initial_events ? true : undefined,
      timeoutSeconds: Math.max(0, clampInteger(message.timeout_seconds)),
    };
    const disconnect = (): void => context.disconnect?.();
    const batches = await registry.watch(info.target, options, {
      user,
      impersonator,
      signal: context.signal,
      disconnect,
    });
    audited?.started(200);
    // Send the response headers now, so that the client knows that its watch is established.
    yield { events: [] };
    const nextPauseMs = pacer(message.coalesce_ms);
    for await (const outputs of batches) {
      yield watchResponse(message, info.target, outputs);
      // Do not pause after a full batch, because more events are probably queued.
      const pauseMs = isFullBatch(outputs) ? 0 : nextPauseMs();
      // oxlint-disable-next-line mechanisms/no-sleep-loop -- a rate limiter
      if (pauseMs > 0) await sleep(systemClock, pauseMs, context.signal);
    }
  } catch (error) {
    throw calls.failStream(request, error, context);
  } finally {
    request.complete(200);
  }
}

/** The number of responses that a watch may send without pausing after it has been idle. */
const responsesBurst = 20;
const coalesceMaxMs = 1000;

/**
 * Creates a token bucket that limits the response rate of a watch. Each call of the returned function takes a token,
 * and returns the milliseconds until the next token is available.
 */
function pacer(coalesceMs: number): () => number {
  const intervalMs = Math.min(coalesceMs, coalesceMaxMs);
  let dueMs = -Infinity;
  return () => {
    const nowMs = systemClock.monotonicMs();
    dueMs = Math.max(dueMs, nowMs - responsesBurst * intervalMs) + intervalMs;
    return dueMs - nowMs;
  };
}

/** The fields that all write messages have. */
interface WriteMessage {
  readonly fence?: flotilla.v1.IFence | null;
  readonly field_validation?: string | null;
  readonly dry_run?: boolean | null;
  readonly field_manager?: string | null;
  readonly force?: boolean | null;
  readonly metadata_only?: boolean | null;
}

function create(service: ResourcesService, message: flotilla.v1.ICreateRequest, call: ResourceCall): ObjectResult {
  return write(service, message, call, { operation: 'create', body: decodeUtf8(message.object), contentType: '' });
}

function update(service: ResourcesService, message: flotilla.v1.IUpdateRequest, call: ResourceCall): ObjectResult {
  return write(service, message, call, { operation: 'update', body: decodeUtf8(message.object), contentType: '' });
}

function patch(service: ResourcesService, message: flotilla.v1.IPatchRequest, call: ResourceCall): ObjectResult {
  return write(service, message, call, {
    operation: 'patch',
    body: decodeUtf8(message.patch),
    contentType: message.content_type ?? '',
  });
}

async function write(
  { dispatch }: ResourcesService,
  message: WriteMessage,
  call: ResourceCall,
  { operation, body, contentType }: Pick<Write, 'operation' | 'body'> & { readonly contentType: string },
): ObjectResult {
  const { target, subresource } = call.info;
  call.audited?.sent(body);
  // Flotilla's components always set a field manager. For other clients, it defaults to the user name.
  const fieldManager = message.field_manager || call.user.name;
  const force = message.force ?? false;
  const { answer, json, isNew } = await dispatch.write(
    { operation, target, subresource, body, contentType, fieldManager, force },
    writeContext(message, call),
  );
  const brief =
    message.metadata_only && stringifyExactJson({ metadata: { ...answer.metadata, managedFields: undefined } });
  return { code: isNew ? 201 : 200, response: objectResponse(answer, call, brief ? Buffer.from(brief) : json) };
}

async function remove(
  { registry }: ResourcesService,
  message: flotilla.v1.IDeleteRequest,
  call: ResourceCall,
): ObjectResult {
  const { target, subresource } = call.info;
  if (subresource !== '' || target.name === '') throw methodNotAllowed(groupResourceOf(target), 'delete');
  const options = parseDeleteOptions(decodeUtf8(message.options));
  return { response: objectResponse(await registry.delete(target, options, writeContext(message, call)), call) };
}

const batchMaxSize = 500;

interface Batch<Message> {
  readonly verb: RequestVerb;
  readonly handle: Handler<Message, flotilla.v1.IObjectResponse>;
  readonly messages: readonly Message[];
}

/**
 * Serves a batch of writes. Each write succeeds or fails independently.
 * @throws RpcError if the batch is invalid or is rejected before authorization, for example by flow control.
 */
async function writeMany<Message extends ResourceMessage>(
  service: ResourcesService,
  { verb, handle, messages }: Batch<Message>,
  timed: TimedCall,
): Promise<flotilla.v1.IWriteManyResponse> {
  const [head] = messages;
  if (!head) return { outcomes: [] };
  const requestOf = (message: Message): FilteredRequest<ResourceInfo> =>
    new FilteredRequest(timed.call, resourceResolver(service, verb, message, creationsWidth(messages.length)));
  const first = requestOf(head);
  try {
    checkBatch(messages);
    // One flow control seat covers the whole batch, because all writes address the same resource and so have the same
    // priority level.
    await first.queue();
  } catch (error) {
    throw service.calls.fail(first, error);
  }
  // Disable the listener limit warning, because each write's transaction adds a listener to this signal.
  setMaxListeners(0, timed.signal);
  // Start all writes at once, so that those of one event loop iteration reach the store together and share a log record.
  const outcomes = messages.map((message, index) =>
    serve(service, index === 0 ? first : requestOf(message), timed, (call) => handle(service, message, call)).catch(
      (error: unknown) => ({ rejection: Buffer.from(stringifyExactJson(errorToStatus(error))) }),
    ),
  );
  return { outcomes: await Promise.all(outcomes) };
}

/**
 * Checks that the writes can be sent in one call.
 * @throws ApiError BadRequest if there are too many writes, or if they address different resources.
 */
function checkBatch(messages: readonly ResourceMessage[]): void {
  if (messages.length > batchMaxSize) throw badRequest(`one call writes at most ${batchMaxSize} objects`);
  const resources = messages.map(({ ref }) => `${ref?.group ?? ''}/${ref?.resource ?? ''}/${ref?.subresource ?? ''}`);
  if (new Set(resources).size > 1) throw badRequest('the writes of one call must be at the same resource');
}

function discover({ registry, namedGroups }: ResourcesService): flotilla.v1.IDiscoverResponse {
  const core = groupDiscoveryList(registry.kinds.current.kinds, 'core');
  const lists = [core, { ...core, items: namedGroups() }];
  return { documents: lists.map((document) => Buffer.from(stringifyExactJson(document))) };
}

function writeContext(
  message: WriteMessage,
  { user, impersonator, signal, audited, head }: ResourceCall,
): WriteContext {
  const fieldValidation = parseFieldValidation(message.field_validation ?? '');
  return {
    user,
    impersonator,
    signal,
    sourceIp: head && (() => head.source().sourceIp),
    fence: fenceOf(message.fence),
    dryRun: message.dry_run ?? false,
    options: givenOptions({ fieldManager: message.field_manager, fieldValidation: message.field_validation }),
    // `Warn` is treated as `Ignore`, because warnings are meant for people and the gRPC API is used by components.
    fieldValidation: fieldValidation === 'Warn' ? 'Ignore' : fieldValidation,
    warn: () => undefined,
    isQuiet: true,
    annotate: audited?.annotate,
  };
}

function fenceOf(fence: flotilla.v1.IFence | null | undefined): Fence | undefined {
  if (!fence) return undefined;
  return { key: decodeUtf8(fence.key), createRevision: clampInteger(fence.create_revision) };
}

function objectResponse(
  object: KubeObject | Status,
  { audited }: ResourceCall,
  json?: Buffer,
): flotilla.v1.IObjectResponse {
  audited?.answered(() => object);
  return { object: json ?? Buffer.from(stringifyExactJson(object)) };
}

/** The option that lists and watches share. */
type ReadMessage = Pick<flotilla.v1.ListRequest, 'omit_managed_fields'>;

function bytesFor(message: ReadMessage, kind: Kind, version: Version): Buffer {
  const bytes = bytesIn(kind, version);
  return message.omit_managed_fields ? withoutManagedFields(bytes) : bytes;
}

/**
 * Encodes a batch of watch events. Each event is encoded as a separate response and the bytes are concatenated, which
 * protobuf decodes as one response with all events.
 */
function watchResponse(message: ReadMessage, { kind }: Target, outputs: readonly WatchOutput[]): Encoded {
  return new Encoded(Buffer.concat(outputs.map((output) => encodedOutput(message, kind, output))));
}

function encodedOutput(message: ReadMessage, kind: Kind, output: WatchOutput): Buffer {
  if (output.type === 'BOOKMARK') {
    const object = bookmarkObject(
      { kind, shape: 'object', subresource: '', includeObject: 'None', nowMs: () => 0 },
      output,
      false,
    );
    return encodedEvent('BOOKMARK', Buffer.from(stringifyExactJson(object)));
  }
  const { type, version } = output;
  const form = `${type} ${kind.apiVersion} gRPC ${message.omit_managed_fields}`;
  return sharedFrame(version, form, () => encodedEvent(type, bytesFor(message, kind, version)));
}

function encodedEvent(type: string, object: Uint8Array): Buffer {
  const bytes = flotilla.v1.WatchResponse.encode({ events: [{ type, object }] }).finish();
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
