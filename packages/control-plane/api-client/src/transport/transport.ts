/**
 * The seam to an API server: the verbs on collections, objects and subresources, with plain JSON values. It has two
 * implementations, gRPC (`flotilla.v1`) and REST.
 *
 * Every call takes a signal. A rejected call throws `ApiError` with the server's Status. A call without a response
 * throws an `OperatingError` with code `API_UNREACHABLE`; a write may then have happened or not. Nothing is retried
 * here: only the caller knows what is safe to repeat.
 */
import type { DeleteOptions, GroupVersionResource, KubeObject } from '@flotilla/api';
import type { ElectionService } from './election-service.ts';

/** The target of a call: a collection (no name), an object, or a subresource of one. */
export interface ResourceRef extends GroupVersionResource {
  /** Absent for cluster-scoped resources, and for all namespaces in list and watch. */
  readonly namespace?: string | undefined;
  readonly name?: string | undefined;
  readonly subresource?: string | undefined;
}

/** The election key, with its create revision, that a leader's write must still find in the store. */
export interface Fence {
  readonly key: Uint8Array;
  readonly createRevision: number;
}

/** A function is asked before each call. */
export type BearerToken = string | (() => string);

export function authorizationHeader(token: BearerToken): { readonly authorization: string } {
  return { authorization: `Bearer ${typeof token === 'string' ? token : token()}` };
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
}

export interface GetOptions extends CallOptions {
  /** '0' accepts any cached version; absent asks for the newest. */
  readonly resourceVersion?: string | undefined;
  /** Extra query parameters for aggregated APIs, such as `metricLabelSelector`. */
  readonly query?: Readonly<Record<string, string>> | undefined;
}

/** Selectors in Kubernetes' text form, e.g. `app=web,tier!=db` and `spec.nodeName=n1`. */
export interface Selectors {
  readonly labelSelector?: string | undefined;
  readonly fieldSelector?: string | undefined;
}

/** Ways to make a read cheaper. Only the gRPC API has them; other transports ignore them. */
export interface ReadHints {
  /** The caller does not read `managedFields`. */
  readonly omitManagedFields?: boolean | undefined;
  /** The caller of a list wants all pages. They may be streamed, and returned as one page regardless of `limit`. */
  readonly wantsAllPages?: boolean | undefined;
  /** Before a list returns, the same user's watches get a bookmark at its version or later. Only gRPC can ask for that. */
  readonly wantsBookmarks?: boolean | undefined;
  /** The events of a busy watch may wait this long, to arrive together. */
  readonly coalesceMs?: number | undefined;
}

export interface ListOptions extends CallOptions, Selectors {
  readonly hints?: ReadHints | undefined;
  readonly resourceVersion?: string | undefined;
  readonly resourceVersionMatch?: 'Exact' | 'NotOlderThan' | undefined;
  readonly limit?: number | undefined;
  readonly continue?: string | undefined;
  /** Transforms each item as it is parsed, so that a long list is never in memory in full. */
  readonly keep?: ((item: KubeObject) => KubeObject) | undefined;
}

export interface WatchOptions extends CallOptions, Selectors {
  readonly hints?: ReadHints | undefined;
  /** Watch from after this version. If absent, the current state comes first. */
  readonly resourceVersion?: string | undefined;
  readonly allowWatchBookmarks?: boolean | undefined;
  readonly timeoutSeconds?: number | undefined;
}

export interface WriteOptions extends CallOptions {
  readonly fence?: Fence | undefined;
  readonly fieldManager?: string | undefined;
  readonly fieldValidation?: 'Ignore' | 'Warn' | 'Strict' | undefined;
  readonly dryRun?: boolean | undefined;
  /** The caller of a create or update reads only the result's metadata. The rest may then be what was sent. */
  readonly metadataOnly?: boolean | undefined;
}

/** One write in a batch. */
export type Write = { readonly ref: ResourceRef; readonly options: WriteOptions } & (
  | { readonly verb: 'create' | 'update'; readonly body: unknown }
  | { readonly verb: 'patch'; readonly body: Patch }
  | { readonly verb: 'delete'; readonly body: DeleteOptions }
);

/** Sends a write in a call of its own. */
export function writeAlone(transport: Transport, write: Write): Promise<unknown> {
  switch (write.verb) {
    case 'create':
    case 'update':
      return transport[write.verb](write.ref, write.body, write.options);
    case 'patch':
      return transport.patch(write.ref, write.body, write.options);
    case 'delete':
      return transport.delete(write.ref, write.body, write.options);
  }
}

/** The media type of a patch decides how it is applied. */
export type PatchType =
  | 'application/json-patch+json'
  | 'application/merge-patch+json'
  | 'application/strategic-merge-patch+json'
  | 'application/apply-patch+yaml';

export interface Patch {
  readonly type: PatchType;
  /** JSON. */
  readonly body: unknown;
  /** Server-side apply only: take ownership of conflicting fields. */
  readonly force?: boolean | undefined;
}

export interface ObjectList<T extends KubeObject = KubeObject> {
  /** The resourceVersion of the list. */
  readonly resourceVersion: string;
  /** The token of the next page, or the empty string. */
  readonly continue: string;
  /** The number of items after this page. Absent on the last page, and in a list with a selector. */
  readonly remainingItemCount?: number;
  readonly items: readonly T[];
}

/** One change. A DELETED object is the last state, with the version of the deletion. */
export interface WatchEvent<T extends KubeObject = KubeObject> {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK';
  readonly object: T;
}

export interface Transport {
  /** May change from `grpc` to `rest` with the first response. */
  protocol(): 'grpc' | 'rest';
  /** `flotilla.v1` Lease and Election; absent where the protocol has none. */
  readonly elections?: ElectionService;
  /** The aggregated discovery documents of the core group and of the named groups. */
  discover(options: CallOptions): Promise<readonly unknown[]>;
  get(ref: ResourceRef, options: GetOptions): Promise<unknown>;
  list(ref: ResourceRef, options: ListOptions): Promise<ObjectList>;
  /** Ends normally when the watch times out on the server. An ERROR event is thrown as `ApiError`. */
  watch(ref: ResourceRef, options: WatchOptions): AsyncIterable<WatchEvent>;
  create(ref: ResourceRef, object: unknown, options: WriteOptions): Promise<unknown>;
  update(ref: ResourceRef, object: unknown, options: WriteOptions): Promise<unknown>;
  patch(ref: ResourceRef, patch: Patch, options: WriteOptions): Promise<unknown>;
  /** Returns the object, or for most kinds a Status if it was removed at once. */
  delete(ref: ResourceRef, body: DeleteOptions, options: WriteOptions): Promise<unknown>;
  /**
   * Writes with one verb, on one resource or subresource, in one call. The results are in request order. Absent if the
   * protocol has no batches.
   */
  writeMany?(writes: readonly Write[], options: CallOptions): Promise<readonly PromiseSettledResult<unknown>[]>;
  /**
   * Posts bytes to a path of the REST API, such as a node's proxy, and yields the response as it arrives. It has no timeout, and is never
   * retried. Absent if the transport has no REST connection.
   */
  post?(path: string, body: Uint8Array, options: CallOptions): AsyncIterable<Buffer>;
  /** Cancels all calls and closes the connections. */
  close(): void;
}

/** Calls `post` of a transport that must have it. */
export function postOver(
  transport: Transport,
  path: string,
  body: Uint8Array,
  options: CallOptions,
): AsyncIterable<Buffer> {
  if (!transport.post) throw new TypeError('this transport has no REST connection');
  return transport.post(path, body, options);
}
