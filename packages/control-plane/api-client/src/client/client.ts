/**
 * The typed API client. A `ResourceClient` has the verbs (get, list, create and so on) of one kind. An `ApiClient`
 * creates ResourceClients, and adds to every write the field manager and, if the caller is an elected leader, the fence
 * (fencing token) of its term. See `withFence`.
 */
import { type DeleteOptions, type KubeObject, type Model, fillNullLists, livesOn } from '@flotilla/api';
import { OperatingError, systemClock, systemRandomness } from '@flotilla/base';
import { withBatchedWrites } from '../transport/batched-writes.ts';
import { asItIs, asObject, asStatus } from '../transport/json.ts';
import { type CallObserver, observedTransport } from '../transport/observed-transport.ts';
import { isRenewableFence, withFenceRenewal } from '../transport/renewable-fence.ts';
import { retryingTransport } from '../transport/retrying-transport.ts';
import { restTransport } from '../transport/rest-transport.ts';
import type {
  BearerToken,
  CallOptions,
  CredentialPlugin,
  Fence,
  GetOptions,
  ListOptions,
  ObjectList,
  Patch,
  ResourceRef,
  RestOnlyOptions,
  Transport,
  WatchEvent,
  WatchOptions,
  WriteOptions,
} from '../transport/transport.ts';
import type { Manifest } from './manifest.ts';

/**
 * Identifies a kind whose objects have the type `T`. The built-in kinds are exported under their plural names, such as `pods`. For any
 * other kind, use `customResource`, or write a plain object with these fields.
 */
export interface ResourceType<T extends KubeObject = KubeObject> {
  /** The API group, such as `apps`; the empty string for the core group. */
  readonly group: string;
  readonly version: string;
  readonly kind: string;
  /** The resource name in URLs, such as `pods`. */
  readonly plural: string;
  readonly namespaced: boolean;
  /** The schema that describes the fields of the kind. Only built-in kinds have one. @internal */
  readonly model?: Model<T> | undefined;
}

/** Identifies one object by name and namespace. `namespace` is absent for cluster-scoped kinds. */
export interface ObjectName {
  readonly namespace?: string | undefined;
  readonly name: string;
}

export interface InNamespace {
  /** Restricts the call to this namespace. Default: all namespaces. */
  readonly namespace?: string | undefined;
}

/**
 * The options of a write. They exclude `fence`, because the client always adds its own fencing token and a caller must
 * not override it.
 */
export type ChangeOptions = Omit<WriteOptions, 'fence'>;

export interface PatchOptions extends ChangeOptions {
  readonly subresource?: string | undefined;
}

export interface ApplyOptions extends PatchOptions {
  /** Takes ownership of fields that another field manager has set to other values. Default: such a write fails with a conflict. */
  readonly force?: boolean | undefined;
}

/** The verbs of a subresource, such as POST pods/NAME/binding. */
export interface SubresourceClient {
  get(at: ObjectName, options?: CallOptions): Promise<KubeObject>;
  /**
   * Posts `body` to the subresource.
   * @returns the server's response, which is an object or a Status
   */
  create(at: ObjectName, body: KubeObject, options?: ChangeOptions): Promise<unknown>;
  update(at: ObjectName, body: KubeObject, options?: ChangeOptions): Promise<KubeObject>;
}

/**
 * The verbs of one kind. A write takes its namespace and name from the object's metadata; with `generateName`, the
 * server generates the name. Every method throws `ApiError` if the server rejects the call, and `OperatingError`
 * `API_UNREACHABLE` if there is no response.
 */
export interface ResourceClient<T extends KubeObject> {
  readonly type: ResourceType<T>;
  get(at: ObjectName, options?: GetOptions): Promise<T>;
  list(options?: ListOptions & InNamespace): Promise<ObjectList<T>>;
  watch(options?: WatchOptions & InNamespace): AsyncIterable<WatchEvent<T>>;
  create(object: T | Manifest<T>, options?: ChangeOptions): Promise<T>;
  /** Server-side apply: creates the object or sets the given fields, and writes nothing if they already have these values. */
  apply(object: T | Manifest<T>, options?: ApplyOptions): Promise<T>;
  /**
   * Replaces the object. If `object` has a resourceVersion, the update fails with a conflict unless the stored object
   * still has that version.
   */
  update(object: T | Manifest<T>, options?: ChangeOptions): Promise<T>;
  updateStatus(object: T | Manifest<T>, options?: ChangeOptions): Promise<T>;
  patch(at: ObjectName, patch: Patch, options?: PatchOptions): Promise<T>;
  /**
   * Deletes the object.
   * @returns the object if it is still terminating (because of a grace period or finalizers), or undefined if it has
   *   been removed
   */
  delete(at: ObjectName, body?: DeleteOptions, options?: ChangeOptions): Promise<T | undefined>;
  subresource(name: string): SubresourceClient;
}

export interface ApiClient {
  readonly transport: Transport;
  /**
   * The fencing token that this client sends with every write, so that the server rejects the writes of a deposed
   * leader.
   */
  readonly fence: Fence | undefined;
  resource<T extends KubeObject>(type: ResourceType<T>): ResourceClient<T>;
  /**
   * Returns a client that sends the given fencing token with every write. The two clients share one connection, and
   * closing either one closes it.
   */
  withFence(fence: Fence): ApiClient;
  /**
   * Returns a client that shares this client's connection and batches concurrent writes into one call. Do not use it
   * for aggregated APIs.
   */
  withBatchedWrites(): ApiClient;
  close(): void;
}

export interface ApiClientTls {
  /** The CA certificate that verifies the server, in PEM format. */
  readonly ca: string | Uint8Array;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  /** The name to expect in the server's certificate. Default: the host of the server's URL. */
  readonly serverName?: string | undefined;
}

export interface ApiClientOptions extends RestOnlyOptions {
  /**
   * The protocol to use. `auto` uses gRPC, and falls back to REST if the server turns out to be kube-apiserver. It also
   * uses REST for a URL with a path, for a plugin that issues certificates, and with any of the `RestOnlyOptions`.
   * Default: `auto`.
   */
  readonly transport?: 'auto' | 'grpc' | 'rest' | undefined;
  /**
   * The gRPC implementation of the `grpc` transport: `@grpc/grpc-js`, or Flotilla's own, which loads faster and uses
   * less CPU. Default: `grpc-js`.
   */
  readonly grpcEngine?: 'grpc-js' | 'builtin' | undefined;
  /** The URL of the API server, in the form `https://host:port`. Behind a gateway, it may have a path. */
  readonly server: string;
  readonly tls?: ApiClientTls | undefined;
  /** The bearer token to authenticate with if no client certificate is used. */
  readonly token?: BearerToken | undefined;
  /** Supplies the token or the client certificate, instead of `token` and `tls`. */
  readonly credentialPlugin?: CredentialPlugin | undefined;
  /** The user with whose rights every call runs, as with `kubectl --as`. Default: the authenticated user. */
  readonly impersonatedUser?: string | undefined;
  /**
   * The name under which this client's writes appear in `managedFields`. It is also the user agent. Default:
   * `flotilla`, which becomes `flotilla-update` for writes other than an apply.
   */
  readonly fieldManager?: string | undefined;
  /** Timeout of calls other than watches, in milliseconds. Default: 30,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * Whether a client that writes a lot over gRPC opens a connection to each API server process behind the address, and
   * spreads its writes over them by the object's key. Default: false.
   */
  readonly spreadsWrites?: boolean | undefined;
  /** A metrics callback that is called after each attempt of every call except watches. */
  readonly onCall?: CallObserver | undefined;
}

/**
 * Creates a client that speaks only REST, for a command that should not spend its time on loading gRPC. Without `tls`,
 * the system's certificate authorities verify the server.
 */
export function createRestClient(options: Omit<ApiClientOptions, 'transport'>): ApiClient {
  return retryingClient(checkOptions(options).openRest(), options);
}

interface CheckedOptions {
  readonly url: URL;
  readonly tls: ApiClientTls | undefined;
  readonly metadata: Readonly<Record<string, string>> | undefined;
  readonly timeoutMs: number;
  readonly openRest: () => Transport;
}

/** @throws OperatingError `INVALID_SERVER` */
export function checkOptions(options: Omit<ApiClientOptions, 'transport'>): CheckedOptions {
  const { server, impersonatedUser, fieldManager: userAgent = 'flotilla', timeoutMs = 30_000 } = options;
  const url = URL.canParse(server) ? new URL(server) : undefined;
  if (!url || (url.protocol !== 'https:' && url.protocol !== 'http:')) {
    throw new OperatingError('INVALID_SERVER', `the API server's address must be https://host:port, not "${server}"`);
  }
  const tls = url.protocol === 'https:' ? options.tls : undefined;
  const metadata = impersonatedUser === undefined ? undefined : { 'impersonate-user': impersonatedUser };
  const headers = { ...options.headers, ...metadata };
  const openRest = (): Transport => restTransport({ ...options, headers, tls, userAgent, timeoutMs });
  return { url, tls, metadata, timeoutMs, openRest };
}

export function retryingClient(
  transport: Transport,
  { fieldManager = 'flotilla', onCall }: Omit<ApiClientOptions, 'transport'>,
): ApiClient {
  const retry = { clock: systemClock, randomness: systemRandomness };
  const observed = onCall ? observedTransport(transport, onCall, systemClock) : transport;
  return clientOver(retryingTransport(observed, retry), { fieldManager, fence: undefined });
}

interface Writing {
  readonly fieldManager: string;
  readonly fence: Fence | undefined;
}

/** Creates a client on top of any transport, such as a fake one in tests. */
export function clientOver(transport: Transport, writing: Writing): ApiClient {
  return {
    transport,
    fence: writing.fence,
    resource: (type) => resourceClient(transport, type, writing),
    withFence: (fence) =>
      clientOver(isRenewableFence(fence) ? withFenceRenewal(transport) : transport, { ...writing, fence }),
    withBatchedWrites: () => clientOver(withBatchedWrites(transport), writing),
    close: () => transport.close(),
  };
}

async function* eventsAs<T extends KubeObject>(
  events: AsyncIterable<WatchEvent>,
  as: (value: unknown) => T,
): AsyncIterable<WatchEvent<T>> {
  for await (const event of events) yield { ...event, object: as(event.object) };
}

/**
 * Casts a manifest to an API object without checking it. The server fills in the defaults, and rejects a manifest that
 * is incomplete.
 */
function toObject(manifest: object): KubeObject {
  return manifest as KubeObject;
}

function resourceClient<T extends KubeObject>(
  transport: Transport,
  type: ResourceType<T>,
  writing: Writing,
): ResourceClient<T> {
  const { group, version, plural: resource, namespaced } = type;
  const collection = (namespace: string | undefined): ResourceRef => ({
    group,
    version,
    resource,
    namespace: namespaced ? namespace : undefined,
  });
  const at = ({ namespace, name }: ObjectName, subresource?: string): ResourceRef => ({
    ...collection(namespace),
    name,
    subresource,
  });
  const applying = (options: ChangeOptions = {}): WriteOptions => ({ ...writing, ...options, fence: writing.fence });
  // `flotilla apply` takes over what an update under the name `flotilla` owns, because it once wrote that way.
  const updater = writing.fieldManager === 'flotilla' ? 'flotilla-update' : writing.fieldManager;
  const write = (options?: ChangeOptions): WriteOptions => applying({ fieldManager: updater, ...options });
  // kube-apiserver sends some empty lists as null, so `fillNullLists` replaces them with empty arrays. gRPC responses
  // skip that traversal, because kube-apiserver only speaks REST.
  const { model } = type;
  const hasNulls = (): boolean => transport.protocol() === 'rest';
  const as = (value: unknown): T => {
    if (model && hasNulls()) fillNullLists(model, value);
    // The cast is safe because the server validates what it stores: a response for kind T that has metadata is a T.
    return asObject(value) as T;
  };

  return {
    type,
    get: async (name, options = {}) => as(await transport.get(at(name), options)),
    async list({ namespace, ...options } = {}) {
      const { keep = asItIs } = options;
      const filling = { ...options, keep: (object: KubeObject) => keep(hasNulls() ? as(object) : object) };
      return (await transport.list(collection(namespace), filling)) as ObjectList<T>;
    },
    watch({ namespace, ...options } = {}) {
      const events = transport.watch(collection(namespace), options);
      return hasNulls() ? eventsAs(events, as) : (events as AsyncIterable<WatchEvent<T>>);
    },
    async create(manifest, options) {
      const object = toObject(manifest);
      return as(await transport.create(collection(object.metadata.namespace), object, write(options)));
    },
    async apply(manifest, { force, subresource, ...options } = {}) {
      const body = toObject(manifest);
      const patch = { type: 'application/apply-patch+yaml', body, force } as const;
      return as(await transport.patch(at(body.metadata, subresource), patch, applying(options)));
    },
    async update(manifest, options) {
      const object = toObject(manifest);
      return as(await transport.update(at(object.metadata), object, write(options)));
    },
    async updateStatus(manifest, options) {
      const object = toObject(manifest);
      return as(await transport.update(at(object.metadata, 'status'), object, write(options)));
    },
    patch: async (name, patch, { subresource, ...options } = {}) =>
      as(
        await transport.patch(
          at(name, subresource),
          patch,
          (patch.type === 'application/apply-patch+yaml' ? applying : write)(options),
        ),
      ),
    async delete(name, body = {}, options) {
      const answer = await transport.delete(at(name), body, write(options));
      return !asStatus(answer) && livesOn(asObject(answer)) ? as(answer) : undefined;
    },
    subresource: (subresource) => ({
      get: async (name, options = {}) => asObject(await transport.get(at(name, subresource), options)),
      create: (name, body, options) => transport.create(at(name, subresource), body, write(options)),
      update: async (name, body, options) =>
        asObject(await transport.update(at(name, subresource), body, write(options))),
    }),
  };
}
