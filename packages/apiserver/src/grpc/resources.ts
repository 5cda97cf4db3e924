/**
 * `flotilla.v1.Resources`: the registry's verbs over gRPC. The same objects, options and failures as over REST; only what
 * carries them differs.
 */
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
  resourceOf,
  servesVerb,
  timeout,
  unknownResource,
} from '@flotilla/api';
import { startTimer } from '@flotilla/base';
import {
  type CallContext,
  Encoded,
  type Handlers,
  flotilla,
  type resourcesService,
  clampInteger,
} from '@flotilla/wire';
import { type RequestAttributes, type RequestVerb, requestAttributes } from '../request/attributes.ts';
import type { User } from '../request/user.ts';
import { sharedFrame } from '../cache/shared-frames.ts';
import type { WatchOutput } from '../cache/watcher.ts';
import type { Fence } from '../elections/fence.ts';
import type { AuditedRequest, Auditor } from '../audit/auditor.ts';
import type { FlowControl, FlowRequest } from '../flow-control/flow-control.ts';
import { type Seat, creationsWidth, listWidth } from '../flow-control/seat.ts';
import { failureOf } from '../request/failure.ts';
import { fieldValidationOf } from '../http/query.ts';
import { bookmarkObject, bytesIn } from '../http/render.ts';
import { type WriteContext, givenOptions, parseDeleteOptions } from '../registry/request.ts';
import { listObject } from '../registry/list.ts';
import type { Registry } from '../registry/registry.ts';
import type { Dispatch } from '../subresources/dispatch.ts';
import { rpcErrorOf } from './api-call.ts';
import type { Admission } from './calls.ts';
import { type Ref, auditedCall, misdirectedCall } from './audited-call.ts';
import type { Callers } from './callers.ts';

export interface ResourcesServiceOptions {
  readonly registry: Registry;
  /** The failure of a call for a resource that is not served. */
  missing(): Error;
  readonly dispatch: Dispatch;
  readonly callers: Callers;
  readonly flow: FlowControl;
  /** The groups that are served besides the core group, by whatever server. Clients reach those of aggregated servers over REST. */
  named(): readonly GroupDiscovery[];
  /** Undefined: there is no audit log. */
  readonly auditor: Auditor | undefined;
  readonly seat: Admission['seat'];
  /** Time that a call other than a watch may take, milliseconds. */
  readonly requestTimeoutMs: number;
  readonly onBug: (error: unknown) => void;
}

interface Located {
  readonly target: Target;
  readonly subresource: string;
}

interface Caller {
  readonly user: User;
  readonly signal: AbortSignal;
  readonly seat: Seat;
  readonly audited: AuditedRequest | undefined;
}

/** The call in which a request runs: its own, or one that it shares with others. */
interface Frame {
  readonly context: CallContext;
  /** Aborted when the client goes away, and with the reason `timeIsOver` when the call has taken too long. */
  readonly signal: AbortSignal;
  /** The seat of a request. @throws ApiError TooManyRequests. */
  enter(request: FlowRequest): Seat | Promise<Seat>;
}

const timeIsOver = new DOMException('The time of the call is over', 'TimeoutError');

type Work<T> = (located: Located, caller: Caller) => Promise<T>;

/** The fields by which the messages name their objects. */
interface Asked {
  readonly ref?: Ref;
  readonly field_selector?: string;
  readonly label_selector?: string;
}

/** The fields that all write messages have. */
interface WriteRequest {
  readonly ref?: Ref;
  readonly fence?: flotilla.v1.IFence | null;
  readonly field_validation?: string | null;
  readonly dry_run?: boolean | null;
  readonly field_manager?: string | null;
  readonly force?: boolean | null;
}

export function resourcesHandlers(options: ResourcesServiceOptions): Handlers<typeof resourcesService> {
  const { registry, dispatch, callers, flow, auditor, seat, onBug } = options;

  /** @throws ApiError for a request that nothing serves, which the audit log is told of. */
  const served = (verb: RequestVerb, { ref }: Asked, user: User, context: CallContext): Located => {
    try {
      const located = locate(options, ref);
      const { target, subresource } = located;
      if (!servesVerb(target.kind, subresource, verb)) throw methodNotAllowed(resourceOf(target), verb);
      return located;
    } catch (error) {
      const { code, status } = failureOf(error).error;
      auditor?.begin(misdirectedCall(user, verb, ref, context))?.complete(code, status);
      throw error;
    }
  };

  /** Locates and authorises a request, and tells the audit log about it. @throws whatever refuses it. */
  const serve = async <T>(verb: RequestVerb, request: Asked, frame: Frame, work: Work<T>): Promise<T> => {
    const { context, signal } = frame;
    let audited: AuditedRequest | undefined;
    try {
      const user = await callers.known(context);
      const located = served(verb, request, user, context);
      const { target } = located;
      const attributes = attributesOf(verb, located, request);
      audited = auditor?.begin(auditedCall(user, attributes, target.kind, context));
      const isMutating = verb !== 'get' && verb !== 'list';
      const width = verb === 'list' ? listWidth(registry.count(target.kind), 0) : 1;
      const own = await frame.enter({ user, attributes, isMutating, width });
      const { reason } = await callers.allowed(context, attributes);
      audited?.allowed(reason);
      const answer = await work(located, { user, signal, seat: own, audited });
      audited?.complete(200);
      return answer;
    } catch (error) {
      const isLate = signal.reason === timeIsOver;
      const told = isLate ? timeout('request did not complete within the allotted timeout', 1) : error;
      const { error: refusal } = failureOf(told);
      audited?.complete(refusal.code, refusal.status);
      throw told;
    }
  };

  /** Runs `work` in the frame of a call: its time is bounded, and it takes one seat. @throws RpcError. */
  const inFrame = async <T>(context: CallContext, work: (frame: Frame) => Promise<T>): Promise<T> => {
    const end = new AbortController();
    const follow = (): void => end.abort(context.signal.reason);
    if (context.signal.aborted) follow();
    context.signal.addEventListener('abort', follow);
    const timer = startTimer(options.requestTimeoutMs, () => end.abort(timeIsOver), { unref: true });
    try {
      const enter: Frame['enter'] = (request) => seat(context, () => flow.enter(request, context.signal));
      return await work({ context, signal: end.signal, enter });
    } catch (error) {
      throw rpcErrorOf(error, onBug);
    } finally {
      timer.cancel();
      context.signal.removeEventListener('abort', follow);
    }
  };

  const call = <T>(verb: RequestVerb, request: Asked, context: CallContext, work: Work<T>): Promise<T> =>
    inFrame(context, (frame) => serve(verb, request, frame, work));

  const writing =
    (
      operation: 'create' | 'update' | 'patch',
      request: WriteRequest,
      bytes: Uint8Array | null | undefined,
      contentType = '',
    ): Work<flotilla.v1.IObjectResponse> =>
    async ({ target, subresource }, caller) => {
      const at = operation === 'create' && subresource === '' ? { ...target, name: '' } : target;
      const body = textOf(bytes);
      caller.audited?.sent(body);
      // Components name themselves; a caller that does not is recorded by its identity.
      const fieldManager = request.field_manager || caller.user.name;
      const force = request.force ?? false;
      const { answer, json } = await dispatch.write(
        { operation, target: at, subresource, body, contentType, fieldManager, force },
        writeContext(request, caller),
      );
      return objectResponse(answer, caller, json);
    };

  const outcomeOf = async (request: flotilla.v1.ICreateRequest, frame: Frame): Promise<flotilla.v1.ICreateOutcome> => {
    try {
      return await serve('create', request, frame, writing('create', request, request.object));
    } catch (thrown) {
      const { error, isBug } = failureOf(thrown);
      if (isBug) onBug(thrown);
      return { refusal: Buffer.from(JSON.stringify(error.status)) };
    }
  };

  return {
    Get: (request, context) =>
      call('get', request, context, async ({ target, subresource }, caller) =>
        objectResponse(await dispatch.get(target, subresource, request.resource_version, caller), caller),
      ),

    List: (request, context) =>
      call('list', request, context, async ({ target }, caller) => {
        const list = await dispatch.list(
          { ...target, name: '' },
          {
            resourceVersion: request.resource_version,
            resourceVersionMatch: request.resource_version_match,
            labelSelector: request.label_selector,
            fieldSelector: request.field_selector,
            limit: Math.max(0, clampInteger(request.limit)),
            continue: request.continue,
            sendInitialEvents: undefined,
          },
          caller,
        );
        caller.audited?.answered(() => listObject(target.kind, list));
        caller.seat.hold(list.versions.reduce((sum, { bytes }) => sum + bytes.length, 0));
        return {
          resource_version: String(list.revision),
          continue: list.continue,
          remaining_item_count: list.remainingItemCount ?? 0,
          items: list.versions.map((version) => bytesIn(target.kind, version)),
        };
      }),

    async *Watch(request, context) {
      let audited: AuditedRequest | undefined;
      let failure: Status | undefined;
      try {
        const user = await callers.known(context);
        const located = served('watch', request, user, context);
        const attributes = attributesOf('watch', located, request);
        audited = auditor?.begin(auditedCall(user, attributes, located.target.kind, context));
        const { reason } = await callers.allowed(context, attributes);
        audited?.allowed(reason);
        const batches = await registry.watch(
          { ...located.target, name: '' },
          {
            resourceVersion: request.resource_version,
            resourceVersionMatch: request.resource_version_match,
            labelSelector: request.label_selector,
            fieldSelector: request.field_selector,
            allowWatchBookmarks: request.allow_watch_bookmarks,
            bookmarksAtOnce: true,
            sendInitialEvents: request.send_initial_events ? true : undefined,
            timeoutSeconds: Math.max(0, clampInteger(request.timeout_seconds)),
          },
          { user, signal: context.signal },
        );
        audited?.started(200);
        // Send the response headers now, so that the client knows that its watch is established.
        yield { events: [] };
        for await (const outputs of batches) yield watchResponse(located.target, outputs);
      } catch (error) {
        if (!context.signal.aborted) failure = failureOf(error).error.status;
        throw rpcErrorOf(error, onBug);
      } finally {
        audited?.complete(failure?.code ?? 200, failure);
      }
    },

    Create: (request, context) => call('create', request, context, writing('create', request, request.object)),
    Update: (request, context) => call('update', request, context, writing('update', request, request.object)),
    Patch: (request, context) =>
      call('patch', request, context, writing('patch', request, request.patch, request.content_type)),

    CreateMany: ({ requests }, context) =>
      inFrame(context, async (frame) => {
        const [first] = requests;
        if (!first) return { outcomes: [] };
        checkCreations(requests);
        const user = await callers.known(context);
        // The transaction of each creation listens to the signal.
        setMaxListeners(0, frame.signal);
        // One seat serves all: they are at the same resource, so they have the same priority.
        const attributes = attributesOf('create', served('create', first, user, context), first);
        const shared = await frame.enter({
          user,
          attributes,
          isMutating: true,
          width: creationsWidth(requests.length),
        });
        // All begin in the same turn, so their transactions reach the store together and share a record of its log.
        const seated: Frame = { ...frame, enter: () => shared };
        const outcomes = requests.map((request) => outcomeOf(request, seated));
        return { outcomes: await Promise.all(outcomes) };
      }),

    Delete: (request, context) =>
      call('delete', request, context, async ({ target, subresource }, caller) => {
        if (subresource !== '' || target.name === '') throw methodNotAllowed(resourceOf(target), 'delete');
        const deleteOptions = parseDeleteOptions(textOf(request.options));
        return objectResponse(await registry.delete(target, deleteOptions, writeContext(request, caller)), caller);
      }),

    async Discover(_, context) {
      try {
        await callers.known(context);
        const core = groupDiscoveryList(registry.kinds.current.kinds, 'core');
        const lists = [core, { ...core, items: options.named() }];
        return { documents: lists.map((list) => Buffer.from(JSON.stringify(list))) };
      } catch (error) {
        throw rpcErrorOf(error, onBug);
      }
    },
  };
}

/** Creations that one call may hold. */
const creationsMax = 500;

/** @throws ApiError BadRequest for creations that can't share a call. */
function checkCreations(requests: readonly flotilla.v1.ICreateRequest[]): void {
  if (requests.length > creationsMax) throw badRequest(`one call creates at most ${creationsMax} objects`);
  const places = requests.map(({ ref }) => `${ref?.group ?? ''}/${ref?.resource ?? ''}/${ref?.subresource ?? ''}`);
  if (new Set(places).size > 1) throw badRequest('the creations of one call must be at the same resource');
}

function attributesOf(
  verb: RequestVerb,
  { target, subresource }: Located,
  { field_selector: fieldSelector = '', label_selector: labelSelector = '' }: Asked,
): RequestAttributes {
  // These calls ignore the name in their reference. A right to the object of that name must not open the whole collection.
  const isCollection = verb === 'list' || verb === 'watch' || (verb === 'create' && subresource === '');
  const asked = isCollection ? { ...target, name: '' } : target;
  return requestAttributes(verb, { target: asked, subresource, fieldSelector, labelSelector });
}

/** @throws ApiError NotFound for a kind or subresource that is not served, BadRequest for a path that can't be. */
function locate({ registry, missing }: ResourcesServiceOptions, ref: Ref): Located {
  const { group = '', version = '', resource = '', namespace = '', name = '', subresource = '' } = ref ?? {};
  const { current } = registry.kinds;
  const kind = current.byResource({ group: group ?? '', version: version ?? '', resource: resource ?? '' });
  if (!kind) throw missing();
  const sub = subresource ?? '';
  if (sub !== '' && !kind.resource.subresources.some((known) => known.name === sub)) throw unknownResource();
  const target: Target = { kind, namespace: namespace ?? '', name: name ?? '' };
  if (!kind.namespaced && target.namespace !== '') throw badRequest(`${kind.plural} have no namespace`);
  for (const part of [target.namespace, target.name]) {
    if (part.includes('/') || part === '.' || part === '..')
      throw badRequest(`invalid path segment ${JSON.stringify(part)}`);
  }
  if (kind.namespaced && target.name !== '' && target.namespace === '') {
    throw badRequest('an empty namespace may not be set when a resource name is provided');
  }
  return { target, subresource: sub };
}

function writeContext(request: WriteRequest, { user, signal, audited }: Caller): WriteContext {
  const fieldValidation = fieldValidationOf(request.field_validation ?? '');
  return {
    user,
    signal,
    fence: fenceOf(request.fence),
    dryRun: request.dry_run ?? false,
    options: givenOptions({ fieldManager: request.field_manager, fieldValidation: request.field_validation }),
    // Warnings are for people, and gRPC is for components. So the body is not checked for warnings.
    fieldValidation: fieldValidation === 'Warn' ? 'Ignore' : fieldValidation,
    warn: () => undefined,
    annotate: audited?.annotate,
  };
}

function fenceOf(fence: flotilla.v1.IFence | null | undefined): Fence | undefined {
  if (!fence) return undefined;
  return { key: textOf(fence.key), createRevision: clampInteger(fence.create_revision) };
}

function textOf(bytes: Uint8Array | null | undefined): string {
  return bytes ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString() : '';
}

function objectResponse(object: KubeObject | Status, { audited }: Caller, json?: Buffer): flotilla.v1.IObjectResponse {
  audited?.answered(() => object);
  return { object: json ?? Buffer.from(JSON.stringify(object)) };
}

/** Each event is encoded as a response of its own: concatenated protobuf responses form one longer response. */
function watchResponse({ kind }: Target, outputs: readonly WatchOutput[]): Encoded {
  return new Encoded(Buffer.concat(outputs.map((output) => encodedOutput(kind, output))));
}

function encodedOutput(kind: Kind, output: WatchOutput): Buffer {
  if (output.type === 'BOOKMARK') {
    const object = bookmarkObject(
      { kind, shape: 'object', subresource: '', includeObject: 'None', nowMs: () => 0 },
      output,
      false,
    );
    return encodedEvent('BOOKMARK', Buffer.from(JSON.stringify(object)));
  }
  const { type, version } = output;
  return sharedFrame(version, `${type} ${kind.apiVersion} gRPC`, () => encodedEvent(type, bytesIn(kind, version)));
}

function encodedEvent(type: string, object: Uint8Array): Buffer {
  const bytes = flotilla.v1.WatchResponse.encode({ events: [{ type, object }] }).finish();
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
