/**
 * The gRPC transport, which uses the `flotilla.v1.Resources` service. It exchanges the same JSON objects as the REST
 * API, and multiplexes many calls on one connection.
 */
import type { KubeObject } from '@flotilla/api';
import {
  type CallOptions as RpcOptions,
  type ChannelTls,
  type GrpcEngine,
  StatusCode,
  connectService,
  flotilla,
  isRpcError,
  openChannel,
  resourcesService,
  largestMessageBytes,
} from '@flotilla/wire';
import { OperatingError, unlessAborted } from '@flotilla/base';
import { createCallScope } from './call-scope.ts';
import { type GrpcCalls, grpcElections } from './election-service.ts';
import { apiUnimplemented, apiUnreachableError, isUnauthorized } from './errors.ts';
import { responseToApiError, asItIs, badResponse, parseJson, parseObject } from './json.ts';
import { checkedJson } from './large-integers.ts';
import {
  type BearerToken,
  type CredentialPlugin,
  type Fence,
  type ListOptions,
  type ObjectList,
  type ResourceRef,
  type Transport,
  type WatchEvent,
  type Write,
  authorizationHeader,
} from './transport.ts';

export interface GrpcTransportOptions {
  /** The address of the API server, as `host:port`. */
  readonly target: string;
  readonly engine: GrpcEngine;
  readonly tls?: ChannelTls | undefined;
  readonly token?: BearerToken | undefined;
  readonly credentialPlugin?: CredentialPlugin | undefined;
  /** Metadata for every call. */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /** Timeout of unary calls, in milliseconds. */
  readonly timeoutMs: number;
}

/** The trailer that carries the Status of a rejected call, as JSON. */
const statusTrailer = 'flotilla-status-bin';

const methods = { create: 'Create', update: 'Update', patch: 'Patch', delete: 'Delete' } as const;
const initialEvents = {
  send_initial_events: true,
  resource_version_match: 'NotOlderThan',
  allow_watch_bookmarks: true,
};

type WireEvent = flotilla.v1.IWatchEvent;
type WireWrite = flotilla.v1.ICreateRequest & flotilla.v1.IPatchRequest & flotilla.v1.IDeleteRequest;

function callCredentials(settings: GrpcTransportOptions): Pick<RpcOptions, 'metadata'> {
  const { credentialPlugin, metadata } = settings;
  const token = credentialPlugin ? (credentialPlugin.current().token ?? '') : settings.token;
  if (token === undefined) return metadata ? { metadata } : {};
  return { metadata: { ...metadata, ...authorizationHeader(token) } };
}

export function grpcTransport(settings: GrpcTransportOptions): Transport {
  const { target, engine, tls } = settings;
  const channel = openChannel({ target, engine, maxReceiveBytes: largestMessageBytes, ...(tls && { tls }) });
  const resources = connectService(channel, resourcesService);
  const scope = createCallScope();
  const credentials = () => callCredentials(settings);

  const calls = scopedCalls(settings, scope, credentials);
  const alone = async (write: Write): Promise<unknown> => {
    const send = resources[methods[write.verb]];
    const { object } = await calls.unary(write.options, true, (rpc) => send(requestOf(write), rpc));
    return resultOf(write, object);
  };

  /**
   * Lists a collection through a watch that sends the current state as initial events. That way neither the server nor
   * the client holds the JSON of the whole list in memory.
   */
  const streamedList = async (ref: ResourceRef, { keep = asItIs, ...options }: ListOptions): Promise<ObjectList> => {
    const request = { ...readFields(ref, options), ...initialEvents };
    const items: KubeObject[] = [];
    for await (const { events } of calls.stream(options, (rpc) => resources.Watch(request, rpc))) {
      for (const event of events) {
        const { type, object } = eventOf(event);
        // The first bookmark marks the end of the initial events.
        if (type === 'BOOKMARK') return { resourceVersion: object.metadata.resourceVersion ?? '', continue: '', items };
        items.push(keep(object));
      }
    }
    throw apiUnreachableError(target, new Error('the watch ended before its initial events did'));
  };

  return {
    protocol: () => 'grpc',
    elections: grpcElections(channel, calls, () => ({ target, tls, ...credentials() })),
    async discover(options) {
      const { documents } = await calls.unary(options, true, (rpc) => resources.Discover({}, rpc));
      return documents.map((document) => parseJson(document));
    },
    identify: async (options) => (await calls.unary(options, true, (rpc) => resources.Identify({}, rpc))).process,
    async get(ref, options) {
      const request = { ref: wireRef(ref), resource_version: options.resourceVersion ?? '' };
      const { object } = await calls.unary(options, true, (rpc) => resources.Get(request, rpc));
      return parseJson(object);
    },
    async list(ref, options) {
      const { keep = asItIs, hints } = options;
      const request = {
        ...readFields(ref, options),
        resource_version_match: options.resourceVersionMatch ?? '',
        limit: options.limit ?? 0,
        continue: options.continue ?? '',
      };
      const response = await calls.unary(options, true, (rpc) =>
        resources.List(
          request,
          hints?.wantsBookmarks ? { ...rpc, metadata: { ...rpc.metadata, 'flotilla-bookmarks': 'true' } } : rpc,
        ),
      );
      // If the list has more pages, fetch it as a stream instead. The server would read further pages from the store,
      // but it serves the stream from its watch cache.
      if (response.continue !== '' && hints?.wantsAllPages) return await streamedList(ref, options);
      const remainingItemCount = Number(response.remaining_item_count);
      return {
        resourceVersion: response.resource_version,
        continue: response.continue,
        ...(remainingItemCount > 0 && { remainingItemCount }),
        items: response.items.map((bytes) => keep(parseObject(bytes))),
      };
    },
    async *watch(ref, options) {
      const request = {
        ...readFields(ref, options),
        coalesce_ms: options.hints?.coalesceMs ?? 0,
        allow_watch_bookmarks: options.allowWatchBookmarks ?? false,
        timeout_seconds: options.timeoutSeconds ?? 0,
      };
      for await (const { events } of calls.stream(options, (rpc) => resources.Watch(request, rpc))) {
        for (const event of events) yield eventOf(event);
      }
    },
    create: (ref, body, options) => alone({ verb: 'create', ref, body, options }),
    update: (ref, body, options) => alone({ verb: 'update', ref, body, options }),
    patch: (ref, body, options) => alone({ verb: 'patch', ref, body, options }),
    delete: (ref, body, options) => alone({ verb: 'delete', ref, body, options }),
    async writeMany(writes, options) {
      const send = resources[`${methods[writes[0]?.verb ?? 'create']}Many`];
      const requests = writes.map(requestOf);
      const { outcomes } = await calls.unary(options, true, (rpc) => send({ requests }, rpc));
      if (outcomes.length !== writes.length)
        throw badResponse(`${outcomes.length} results for ${writes.length} writes`);
      return writes.map((one, i) => settledOf(one, outcomes[i] ?? {}));
    },
    close() {
      scope.close();
      channel.close();
    },
  };
}

function wireRef({ group, version, resource, namespace, name, subresource }: ResourceRef): flotilla.v1.IResourceRef {
  return {
    group,
    version,
    resource,
    namespace: namespace ?? '',
    name: name ?? '',
    subresource: subresource ?? '',
  };
}

function wireFence(fence: Fence | undefined): flotilla.v1.IFence | null {
  return fence ? { key: fence.key, create_revision: fence.createRevision } : null;
}

function readFields(ref: ResourceRef, { resourceVersion, labelSelector, fieldSelector, hints }: ListOptions) {
  return {
    ref: wireRef(ref),
    resource_version: resourceVersion ?? '',
    label_selector: labelSelector ?? '',
    field_selector: fieldSelector ?? '',
    omit_managed_fields: hints?.omitManagedFields ?? false,
  };
}

function requestOf(write: Write): WireWrite {
  const { fence, fieldManager, fieldValidation, dryRun, metadataOnly } = write.options;
  const fields = {
    ref: wireRef(write.ref),
    fence: wireFence(fence),
    field_manager: fieldManager ?? '',
    field_validation: fieldValidation ?? '',
    dry_run: dryRun ?? false,
  };
  switch (write.verb) {
    case 'create':
    case 'update':
      return { object: bytesOf(write.body), metadata_only: metadataOnly ?? false, ...fields };
    case 'patch': {
      const { type, body, force = false } = write.body;
      return { content_type: type, patch: bytesOf(body), force, ...fields };
    }
    case 'delete':
      return { options: bytesOf(write.body), ...fields };
  }
}

function resultOf({ verb, body, options }: Write, bytes: Uint8Array): unknown {
  const isPartial = options.metadataOnly === true && (verb === 'create' || verb === 'update');
  return isPartial ? Object.assign({}, body, parseObject(bytes)) : parseJson(bytes);
}

function bytesOf(body: unknown): Uint8Array {
  return Buffer.from(checkedJson(body));
}

function settledOf(write: Write, { object, rejection }: flotilla.v1.IWriteOutcome): PromiseSettledResult<unknown> {
  if (rejection && rejection.length > 0)
    return { status: 'rejected', reason: responseToApiError(500, parseJson(rejection)) };
  return { status: 'fulfilled', value: resultOf(write, object ?? new Uint8Array(0)) };
}

function eventOf({ type, object }: WireEvent): WatchEvent<KubeObject> {
  const bytes = object ?? new Uint8Array(0);
  switch (type) {
    case 'ADDED':
    case 'MODIFIED':
    case 'DELETED':
    case 'BOOKMARK':
      return { type, object: parseObject(bytes) };
    case 'ERROR':
      throw responseToApiError(500, parseJson(bytes));
    default:
      throw badResponse(`unknown watch event type ${JSON.stringify(type)}`);
  }
}

function errorOf(target: string, error: unknown): Error {
  if (!isRpcError(error)) return error instanceof Error ? error : new Error(String(error));
  const status = error.trailers[statusTrailer];
  if (status !== undefined) return responseToApiError(500, parseJson(status), error);
  // A plain HTTP 403 is treated as UNIMPLEMENTED. kube-apiserver sees a gRPC method as an unknown URL path, and
  // responds with 403 to everyone except administrators.
  // oxlint-disable-next-line mechanisms/no-error-text -- grpc-js gives the HTTP status only in its message
  switch (/HTTP status (code )?403$/u.test(error.message) ? StatusCode.UNIMPLEMENTED : error.status) {
    case StatusCode.UNIMPLEMENTED:
      return new OperatingError(
        apiUnimplemented,
        `the API server ${target} does not implement the call: ${error.message}`,
        {
          cause: error,
        },
      );
    case StatusCode.UNAUTHENTICATED:
      return responseToApiError(401, error.message, error);
    case StatusCode.PERMISSION_DENIED:
      return responseToApiError(403, error.message, error);
    case StatusCode.INVALID_ARGUMENT:
      return responseToApiError(400, error.message, error);
    case StatusCode.NOT_FOUND:
      return responseToApiError(404, error.message, error);
    default:
      return apiUnreachableError(target, error);
  }
}

/**
 * Wraps gRPC calls so that they carry the credentials, are aborted when `scope` is closed, and throw `ApiError` or
 * `OperatingError` instead of gRPC errors.
 */
function scopedCalls(
  { target, timeoutMs, credentialPlugin }: GrpcTransportOptions,
  scope: ReturnType<typeof createCallScope>,
  credentials: () => Pick<RpcOptions, 'metadata'>,
): GrpcCalls {
  const noteFailure = (thrown: unknown): Error => {
    const error = errorOf(target, thrown);
    if (isUnauthorized(error)) credentialPlugin?.invalidate();
    return error;
  };
  return {
    async unary({ signal }, timed, send) {
      const call = scope.enter({ signal });
      try {
        if (credentialPlugin) await unlessAborted(credentialPlugin.refresh(), call.signal);
        return await send({ signal: call.signal, ...credentials(), ...(timed && { timeoutMs }) });
      } catch (error) {
        throw noteFailure(error);
      } finally {
        call.leave();
      }
    },
    async *stream({ signal }, open) {
      const call = scope.enter({ signal });
      try {
        if (credentialPlugin) await unlessAborted(credentialPlugin.refresh(), call.signal);
        yield* open({ signal: call.signal, ...credentials() });
      } catch (error) {
        throw noteFailure(error);
      } finally {
        call.leave();
      }
    },
  };
}
