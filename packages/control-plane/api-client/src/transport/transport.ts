/**
 * Defines `Transport`, the low-level interface to an API server. It has the verbs for collections, objects and
 * subresources, and exchanges plain JSON values. There are two implementations, gRPC (`flotilla.v1`) and REST.
 *
 * Every call accepts an abort signal. A rejected call throws `ApiError` with the server's Status. A call that gets no
 * response throws an `OperatingError` with code `API_UNREACHABLE`, and a write may then have been applied or not. A
 * transport does not retry, because only the caller knows which calls are safe to repeat.
 */
import type { Socket } from 'node:net';
import type { DeleteOptions, GroupVersionResource, KubeObject } from '@flotilla/api';
import type { ElectionService } from './election-service.ts';

/** The target of a call: a collection (no name), an object, or a subresource of one. */
export interface ResourceRef extends GroupVersionResource {
  /** The namespace. It is omitted for cluster-scoped resources, and to list or watch across all namespaces. */
  readonly namespace?: string | undefined;
  readonly name?: string | undefined;
  readonly subresource?: string | undefined;
}

/**
 * A fencing token: a leader's election key and that key's create revision. The server accepts a write that carries the
 * token only if this key still exists in the store with this create revision.
 */
export interface Fence {
  readonly key: Uint8Array;
  readonly createRevision: number;
}

/** A bearer token, or a function that returns the current token. The function is called before each request. */
export type BearerToken = string | (() => string);

export function authorizationHeader(token: BearerToken): { readonly authorization: string } {
  return { authorization: `Bearer ${typeof token === 'string' ? token : token()}` };
}

/** A bearer token, a client certificate with its key in PEM format, or both. */
export interface IssuedCredential {
  readonly token?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

/** A source of short-lived credentials, such as the exec plugin of a kubeconfig. */
export interface CredentialPlugin {
  /** Replaces the credential if it has expired or was invalidated. It is awaited before each call. */
  refresh(): Promise<void>;
  current(): IssuedCredential;
  /** Called when the server responds with 401. */
  invalidate(): void;
}

/** The connection settings that the gRPC transport does not support. */
export interface RestOnlyOptions {
  /** Accepts any server certificate, so anyone on the network path can steal the credentials. Default: false. */
  readonly skipsTlsVerification?: boolean | undefined;
  /** Opens a TCP connection to the server, for example through a proxy. Default: a direct connection. */
  readonly dial?: (() => Promise<Socket>) | undefined;
  /** Headers for every request, such as `impersonate-user`. */
  readonly headers?: Readonly<Record<string, string | string[]>> | undefined;
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
}

export interface GetOptions extends CallOptions {
  /** The resourceVersion to read. '0' accepts any cached version. Default: the latest version. */
  readonly resourceVersion?: string | undefined;
  /** Extra query parameters for aggregated APIs, such as `metricLabelSelector`. */
  readonly query?: Readonly<Record<string, string>> | undefined;
  /** The media types to ask for, such as that of a Table. Only the REST transport sends them. @internal */
  readonly accept?: string | undefined;
}

/** @internal */
export interface StreamOptions extends CallOptions {
  readonly query?: Readonly<Record<string, string | boolean | undefined>> | undefined;
}

/** Selectors in Kubernetes' text form, e.g. `app=web,tier!=db` and `spec.nodeName=n1`. */
export interface Selectors {
  readonly labelSelector?: string | undefined;
  readonly fieldSelector?: string | undefined;
}

/** Optional hints about a read. A transport ignores the ones that it has no use for. */
export interface ReadHints {
  /**
   * Indicates that the caller resumes a watch that ends. The REST transport then limits the watch to about 30 s, in order
   * to notice a dead connection.
   */
  readonly resumesWatch?: boolean | undefined;
  /** Allows the server to omit `managedFields`, because the caller does not read them. */
  readonly omitManagedFields?: boolean | undefined;
  /**
   * Indicates that the caller will fetch all pages of a list. The transport may then stream the list and return it as a
   * single page, regardless of `limit`.
   */
  readonly wantsAllPages?: boolean | undefined;
  /**
   * Before the server answers this list request, it sends a bookmark on the watches that the same user has open. The
   * bookmark is at the list's resourceVersion or later. Only the gRPC transport supports this.
   */
  readonly wantsBookmarks?: boolean | undefined;
  /** Milliseconds for which the server may delay the events of a busy watch, in order to send them in one batch. */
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
  /**
   * The watch reports the changes after this resourceVersion. If it is omitted, the watch first sends the current
   * state.
   */
  readonly resourceVersion?: string | undefined;
  readonly allowWatchBookmarks?: boolean | undefined;
  /**
   * The server ends the watch after this time. Over REST, a watch that is silent for 5 s longer fails with
   * `API_UNREACHABLE`. Default: the server chooses, and silence is not limited.
   */
  readonly timeoutSeconds?: number | undefined;
}

export interface WriteOptions extends CallOptions {
  readonly fence?: Fence | undefined;
  readonly fieldManager?: string | undefined;
  readonly fieldValidation?: 'Ignore' | 'Warn' | 'Strict' | undefined;
  readonly dryRun?: boolean | undefined;
  /**
   * Indicates that the caller of a create or update reads only the metadata of the result. The other fields of the
   * result may then simply be copied from the request.
   */
  readonly metadataOnly?: boolean | undefined;
}

/** One write in a batch. */
export type Write = { readonly ref: ResourceRef; readonly options: WriteOptions } & (
  | { readonly verb: 'create' | 'update'; readonly body: unknown }
  | { readonly verb: 'patch'; readonly body: Patch }
  | { readonly verb: 'delete'; readonly body: DeleteOptions }
);

/** Sends a single write as a separate call, without batching. */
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

/** The media type of a patch, which determines how the server applies the patch. */
export type PatchType =
  | 'application/json-patch+json'
  | 'application/merge-patch+json'
  | 'application/strategic-merge-patch+json'
  | 'application/apply-patch+yaml';

export interface Patch {
  readonly type: PatchType;
  /** The patch document, as a JSON value. */
  readonly body: unknown;
  /** Takes ownership of conflicting fields. This applies only to server-side apply. */
  readonly force?: boolean | undefined;
}

export interface ObjectList<T extends KubeObject = KubeObject> {
  /** The resourceVersion of the list. */
  readonly resourceVersion: string;
  /** The continue token for the next page, or the empty string on the last page. */
  readonly continue: string;
  /** The number of items after this page. Absent on the last page, and in a list with a selector. */
  readonly remainingItemCount?: number;
  readonly items: readonly T[];
}

/** One event of a watch. For DELETED, `object` is the object's last state, with the resourceVersion of the deletion. */
export interface WatchEvent<T extends KubeObject = KubeObject> {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK';
  readonly object: T;
}

export interface Transport {
  /**
   * Returns the protocol in use. It may change from `grpc` to `rest` after the first response, if the server has no
   * gRPC API.
   */
  protocol(): 'grpc' | 'rest';
  /** The `flotilla.v1` Lease and Election services. This is absent if the protocol does not provide them. */
  readonly elections?: ElectionService;
  /** Fetches the aggregated discovery documents of the core group and of the named groups. */
  discover(options: CallOptions): Promise<readonly unknown[]>;
  get(ref: ResourceRef, options: GetOptions): Promise<unknown>;
  list(ref: ResourceRef, options: ListOptions): Promise<ObjectList>;
  /**
   * Watches a collection. The iteration ends normally when the watch times out on the server. An ERROR event is thrown
   * as `ApiError`.
   */
  watch(ref: ResourceRef, options: WatchOptions): AsyncIterable<WatchEvent>;
  create(ref: ResourceRef, object: unknown, options: WriteOptions): Promise<unknown>;
  update(ref: ResourceRef, object: unknown, options: WriteOptions): Promise<unknown>;
  patch(ref: ResourceRef, patch: Patch, options: WriteOptions): Promise<unknown>;
  /**
   * Deletes an object. The response is the object or, for most kinds, a Status if the object was removed immediately.
   */
  delete(ref: ResourceRef, body: DeleteOptions, options: WriteOptions): Promise<unknown>;
  /**
   * Sends several writes in one call. They must all have the same verb and the same resource or subresource. The
   * results are in request order. This method is absent if the protocol does not support batches.
   */
  writeMany?(writes: readonly Write[], options: CallOptions): Promise<readonly PromiseSettledResult<unknown>[]>;
  /**
   * Posts bytes to a path of the REST API, such as a node's proxy, and yields the response as it arrives. The call has
   * no timeout and is never retried. This method is absent if the transport has no REST connection.
   */
  post?(path: string, body: Uint8Array, options: CallOptions): AsyncIterable<Buffer>;
  /**
   * Yields a subresource that is not JSON as it arrives, without a timeout. Only the REST transport has this method.
   * @internal
   */
  stream?(ref: ResourceRef, options: StreamOptions): AsyncIterable<Buffer>;
  /** Returns the ID of the API server process that serves this connection. Only gRPC has this call. */
  identify?(options: CallOptions): Promise<string>;
  /** Returns the number of the connection that a write would take. The writes of a batch should have the same. */
  routeOf?(write: Write): number;
  /** Cancels all calls and closes the connections. */
  close(): void;
}

/**
 * Calls the transport's optional `post` method.
 * @throws TypeError if the transport has no `post` method
 */
export function postOver(
  transport: Transport,
  path: string,
  body: Uint8Array,
  options: CallOptions,
): AsyncIterable<Buffer> {
  if (!transport.post) throw new TypeError('this transport has no REST connection');
  return transport.post(path, body, options);
}
