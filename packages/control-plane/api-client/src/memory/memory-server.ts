/**
 * An in-memory API server behind the `Transport` interface, for testing code that is built on `ApiClient`. It serves
 * the built-in kinds with their real defaults, strategies and validation. It supports revisions, watches with history
 * and compaction, fencing and leader elections. It has no authentication, admission, cluster IP allocation or
 * persistence.
 */
import {
  type Kind,
  type KubeObject,
  type Target,
  builtinKinds,
  groupDiscoveryList,
  leaderFenced,
  type Lease,
  leases,
  matchesFields,
  matchesLabels,
  parseFieldSelector,
  parseLabelSelector,
  groupResourceOf,
  unknownResource,
} from '@flotilla/api';
import { type Clock, OperatingError, type Randomness, systemClock, systemRandomness } from '@flotilla/base';
import { type ApiClient, clientOver } from '../client/client.ts';
import { apiUnreachable } from '../transport/errors.ts';
import { asItIs } from '../transport/json.ts';
import { leaseFenceOf, leaseOfFence } from '../transport/lease-fence.ts';
import type {
  Fence,
  Patch,
  ResourceRef,
  Selectors,
  Transport,
  WatchEvent,
  WriteOptions,
} from '../transport/transport.ts';
import { type MemoryElections, createMemoryElections } from './elections.ts';
import { type History, type HistoryEvent, createHistory, withResourceVersion } from './history.ts';
import { collectionName, memoryRegistry, storageKey } from './memory-registry.ts';
import { checkedJson } from '../transport/large-integers.ts';

type MemoryVerb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'patch' | 'delete';

export interface MemoryCall {
  readonly verb: MemoryVerb;
  readonly ref: ResourceRef;
  /** The body of a write. */
  readonly body?: unknown;
}

export interface MemoryServer {
  readonly history: History;
  readonly elections: MemoryElections;
  /** Runs before each call. It may wait, or throw to fail the call. */
  intercept: (call: MemoryCall) => Promise<void> | void;
  /**
   * Runs after each write has been applied and before its response is sent. If this hook throws, the caller gets the
   * error although the write succeeded.
   */
  interceptAnswer: (call: MemoryCall) => Promise<void> | void;
  /**
   * Creates a client of this server. With `elections: false` the client has no election service, like a client that
   * uses the REST transport.
   */
  client(options?: { readonly elections?: boolean }): ApiClient;
}

export interface MemoryServerOptions {
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  /** Whether to store `managedFields`. Turning this off halves the cost of a write. Default: true. */
  readonly keepsManagers?: boolean;
  /** Custom kinds to serve in addition to the built-in kinds. Default: none. */
  readonly customKinds?: readonly Kind[];
}

export function createMemoryServer(options: MemoryServerOptions = {}): MemoryServer {
  const { clock = systemClock, randomness = systemRandomness, keepsManagers = true, customKinds = [] } = options;
  const history = createHistory();
  const elections = createMemoryElections({ clock, tick: history.tick, revision: () => history.revision });
  const server: MemoryServer = {
    history,
    elections,
    intercept: () => undefined,
    interceptAnswer: () => undefined,
    client({ elections: withElections = true } = {}) {
      const transport = transportTo(server, { clock, randomness, keepsManagers, customKinds });
      return clientOver(withElections ? { ...transport, elections } : transport, {
        fieldManager: 'test',
        fence: undefined,
      });
    },
  };
  return server;
}

function holds({ history, elections }: MemoryServer, fence: Fence): boolean {
  const name = leaseOfFence(fence);
  if (!name) return elections.holds(fence);
  const lease = history.get(collectionName(leases), storageKey(name.namespace, name.name)) as Lease | undefined;
  return lease !== undefined && Buffer.compare(leaseFenceOf(lease).key, fence.key) === 0;
}

function transportTo(server: MemoryServer, dependencies: Required<MemoryServerOptions>): Transport {
  const { history } = server;
  const registry = memoryRegistry(history, dependencies);
  let isClosed = false;
  const begin = async (verb: MemoryVerb, ref: ResourceRef, body?: unknown): Promise<Target> => {
    if (isClosed) throw new OperatingError(apiUnreachable, 'the client is closed');
    await server.intercept({ verb, ref, body });
    return targetOf(ref, dependencies.customKinds);
  };
  const change = async (
    call: MemoryCall,
    fence: Fence | undefined,
    apply: (target: Target) => unknown,
  ): Promise<unknown> => {
    const target = await begin(call.verb, call.ref, call.body);
    if (fence && !holds(server, fence)) throw leaderFenced(groupResourceOf(target), target.name, 'election');
    const answer = apply(target);
    await server.interceptAnswer(call);
    return answer;
  };
  const write = (
    operation: 'create' | 'update' | 'patch',
    ref: ResourceRef,
    { type, body, force = false }: Partial<Patch> & { readonly body: unknown },
    { fence, fieldManager = 'test', fieldValidation = 'Strict', dryRun = false }: WriteOptions,
  ): Promise<unknown> =>
    change({ verb: operation, ref, body }, fence, (target) => {
      const { subresource = '' } = ref;
      if (subresource === 'eviction') return registry.delete(target, {});
      const warn = (): void => undefined;
      const request = {
        operation,
        target,
        subresource,
        body: checkedJson(body),
        contentType: type ?? '',
        fieldManager,
        force,
        fieldValidation,
        dryRun,
        warn,
      };
      const written = registry.write(request);
      return operation === 'create' && subresource !== '' ? success : written;
    });

  return {
    protocol: () => 'grpc',
    discover: () =>
      Promise.resolve([
        groupDiscoveryList(builtinKinds.kinds, 'core'),
        groupDiscoveryList([...builtinKinds.kinds, ...dependencies.customKinds], 'named'),
      ]),
    get: async (ref) => registry.read(await begin('get', ref), ref.subresource ?? ''),
    async list(ref, options) {
      const { kind, namespace } = await begin('list', ref);
      const selected = selectorOf(kind, { ...options, namespace });
      const all = history.list(collectionName(kind)).filter(selected);
      // The continue token is simply the offset of the next page. Unlike on a real server, the pages are not one
      // snapshot: each page shows the state at the time of its own call.
      const start = Number(options.continue ?? 0);
      const end = start + (options.hints?.wantsAllPages ? all.length : (options.limit ?? all.length));
      const { keep = asItIs } = options;
      const items = all.slice(start, end).map((object) => keep(kind.fromStored(object)));
      const page = { resourceVersion: String(history.revision), continue: '', items };
      if (end >= all.length) return page;
      const isCounted = !options.labelSelector && !options.fieldSelector;
      return { ...page, continue: String(end), ...(isCounted && { remainingItemCount: all.length - end }) };
    },
    async *watch(ref, watchOptions) {
      const { kind, namespace } = await begin('watch', ref);
      const selected = selectorOf(kind, { ...watchOptions, namespace });
      const after = Number(watchOptions.resourceVersion ?? history.revision);
      const queue = history.follow(collectionName(kind), after, {
        bookmark: watchOptions.allowWatchBookmarks === true,
      });
      const stop = (): void => queue.fail(new OperatingError(apiUnreachable, 'the call was cancelled'));
      watchOptions.signal?.addEventListener('abort', stop, { once: true });
      if (watchOptions.signal?.aborted === true) stop();
      try {
        for await (const change of queue) {
          const event = eventOf(kind, change, selected);
          if (event) yield event;
        }
      } finally {
        watchOptions.signal?.removeEventListener('abort', stop);
        history.unfollow(queue);
      }
    },
    create: (ref, body, options) => write('create', ref, { body }, options),
    update: (ref, body, options) => write('update', ref, { body }, options),
    patch: (ref, patch, options) => write('patch', ref, patch, options),
    delete: (ref, body, { fence }) =>
      change({ verb: 'delete', ref, body }, fence, (target) => registry.delete(target, body) ?? success),
    close() {
      isClosed = true;
    },
  };
}

const success = { kind: 'Status', apiVersion: 'v1', status: 'Success' };

function targetOf(ref: ResourceRef, customKinds: readonly Kind[]): Target {
  const kind =
    builtinKinds.byResource(ref) ??
    customKinds.find(
      ({ group, version, plural }) => group === ref.group && version === ref.version && plural === ref.resource,
    );
  if (!kind) throw unknownResource();
  return { kind, namespace: ref.namespace ?? '', name: ref.name ?? '' };
}

type Selected = (object: KubeObject) => boolean;

function selectorOf(kind: Kind, selectors: Selectors & { readonly namespace: string }): Selected {
  const labels = parseLabelSelector(selectors.labelSelector ?? '');
  const fields = parseFieldSelector(selectors.fieldSelector ?? '', kind);
  const { namespace } = selectors;
  return (object) =>
    (namespace === '' || object.metadata.namespace === namespace) &&
    matchesLabels(labels, object.metadata.labels) &&
    matchesFields(fields, kind.resource, object);
}

/**
 * Converts a change to the watch event for a watcher with the given selector. An object that stops matching the
 * selector is reported as DELETED.
 */
function eventOf(kind: Kind, change: HistoryEvent, selected: Selected): WatchEvent | undefined {
  if ('bookmark' in change) {
    const metadata = { name: '', resourceVersion: String(change.bookmark) };
    return { type: 'BOOKMARK', object: { apiVersion: kind.apiVersion, kind: kind.kind, metadata } };
  }
  const { old, object, revision } = change;
  const before = old !== undefined && selected(old);
  if (object && selected(object)) {
    return { type: before ? 'MODIFIED' : 'ADDED', object: kind.fromStored(object) };
  }
  return before
    ? { type: 'DELETED', object: kind.fromStored(withResourceVersion(object ?? old, revision)) }
    : undefined;
}
