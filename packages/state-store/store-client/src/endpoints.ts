/**
 * Manages the client's endpoints, and tracks which one is in use. A client stays with one endpoint while it works, so
 * that it reads its own writes from one member and batches well. It moves to the next endpoint when a call fails
 * because of the current one. The initial endpoint is random, so that many clients spread over the members.
 */
import { setMaxListeners } from 'node:events';
import { type Logger, OperatingError, type Randomness } from '@flotilla/base';
import {
  type Channel,
  type ConnectLimits,
  type GrpcEngine,
  type RenewableTls,
  RpcError,
  type ServiceClient,
  StatusCode,
  authService,
  clusterService,
  connectService,
  hasAnswered,
  kvService,
  leaseService,
  maintenanceService,
  openChannel,
  watchService,
  largestMessageBytes,
} from '@flotilla/wire';
import { type ClusterPin, createClusterPin } from './cluster-pin.ts';

/** Milliseconds to wait for an endpoint to accept a connection before trying the next endpoint, if there is one. */
const connectTimeoutMs = 1000;

export interface Endpoint {
  /** The endpoint string as the caller gave it. */
  readonly name: string;
  /** True if the endpoint is connected, so that a call can be sent immediately. */
  readonly isConnected: boolean;
  readonly auth: ServiceClient<typeof authService>;
  readonly kv: ServiceClient<typeof kvService>;
  readonly lease: ServiceClient<typeof leaseService>;
  readonly watch: ServiceClient<typeof watchService>;
  readonly maintenance: ServiceClient<typeof maintenanceService>;
  readonly cluster: ServiceClient<typeof clusterService>;
  /**
   * Connects to the endpoint if it is not connected. Resolves early if the signal is aborted.
   * @throws RpcError `UNAVAILABLE` (as a rejection) if the endpoint neither accepts nor refuses the connection within
   *   `timeoutMs` (at most one second), as happens with a member that has not caught up. With `pinsCluster`, also if
   *   the endpoint does not report the pinned cluster ID. No call was sent in either case.
   */
  connect(limits: ConnectLimits): Promise<void>;
  /** Closes the connection. Its calls in flight fail with `UNAVAILABLE`, and the next call reconnects. */
  disconnect(reason: string): void;
}

export interface Endpoints {
  readonly all: readonly Endpoint[];
  /**
   * Returns the endpoint in use.
   * @throws OperatingError `ETCD_CLOSED` if the client is closed.
   */
  current(): Endpoint;
  /**
   * Returns the endpoint with the given name.
   * @throws OperatingError `ETCD_ENDPOINTS` if the client has no such endpoint.
   */
  named(name: string): Endpoint;
  /**
   * Reports that a call failed because of `endpoint`. If the client is still using that endpoint, it moves to the next
   * one.
   */
  failed(endpoint: Endpoint, reason: string): void;
  /**
   * Appends an endpoint to the list, unless it is already there.
   * @throws OperatingError `ETCD_ENDPOINTS` if the name is not a valid endpoint.
   */
  add(name: string): void;
  /** Uses this endpoint from now on. */
  moveTo(endpoint: Endpoint, reason: string): void;
  /** Aborted when the client moves to another endpoint. */
  readonly moved: AbortSignal;
  /** Aborted by `close`. */
  readonly closed: AbortSignal;
  close(): void;
}

export interface EndpointsOptions {
  readonly endpoints: readonly string[];
  readonly tls: RenewableTls | undefined;
  readonly engine: GrpcEngine;
  /** If true, `connect` rejects an endpoint whose cluster ID differs from that of the first endpoint that responded. */
  readonly pinsCluster: boolean;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

export function createEndpoints(options: EndpointsOptions): Endpoints {
  const { engine, logger, randomness } = options;
  const pin = options.pinsCluster ? createClusterPin() : undefined;
  const channels: Channel[] = [];
  const endpoints: Endpoint[] = [];
  const open = (names: readonly string[]): void => {
    for (const { name, target, tls } of parseEndpoints(names, options.tls)) {
      const channel = openChannel({ target, engine, maxReceiveBytes: largestMessageBytes, ...(tls && { tls }) });
      channels.push(channel);
      endpoints.push(connectEndpoint(name, channel, pin));
    }
  };
  open(options.endpoints);
  const closing = createSharedController();
  let moving = createSharedController();
  let inUse = Math.floor(randomness.next() * endpoints.length);

  const at = (index: number): Endpoint => {
    const endpoint = endpoints[index];
    if (closing.signal.aborted || !endpoint) throw new OperatingError('ETCD_CLOSED', 'the etcd client is closed');
    return endpoint;
  };

  const use = (index: number): void => {
    const left = moving;
    inUse = index;
    pin?.recheck();
    moving = createSharedController();
    left.abort();
  };

  return {
    all: endpoints,
    current: () => at(inUse),
    named(name) {
      const index = endpoints.findIndex((endpoint) => endpoint.name === name);
      if (index < 0) throw new OperatingError('ETCD_ENDPOINTS', `"${name}" is not one of the client's endpoints`);
      return at(index);
    },
    failed(endpoint, reason) {
      if (closing.signal.aborted || endpoints[inUse] !== endpoint || endpoints.length === 1) return;
      use((inUse + 1) % endpoints.length);
      logger.info('etcd endpoint failed', { endpoint: endpoint.name, next: endpoints[inUse]?.name, reason });
    },
    add(name) {
      if (!closing.signal.aborted && !endpoints.some((endpoint) => endpoint.name === name)) open([name]);
    },
    moveTo(endpoint, reason) {
      if (closing.signal.aborted || endpoints[inUse] === endpoint) return;
      use(endpoints.indexOf(endpoint));
      logger.info('switched to another etcd endpoint', { endpoint: endpoint.name, reason });
    },
    get moved() {
      return moving.signal;
    },
    closed: closing.signal,
    close() {
      closing.abort();
      for (const channel of channels) channel.close();
    },
  };
}

/** Creates a controller without Node's listener leak warning, because any number of calls may listen to its signal. */
function createSharedController(): AbortController {
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  return controller;
}

function connectEndpoint(name: string, channel: Channel, pin: ClusterPin | undefined): Endpoint {
  return {
    name,
    get isConnected() {
      return channel.calls.isReady && pin?.isChecked(channel) !== false;
    },
    auth: connectService(channel, authService),
    kv: connectService(channel, kvService),
    lease: connectService(channel, leaseService),
    watch: connectService(channel, watchService),
    maintenance: connectService(channel, maintenanceService),
    cluster: connectService(channel, clusterService),
    async connect({ timeoutMs, signal }) {
      const limits = { timeoutMs: Math.min(timeoutMs, connectTimeoutMs), signal };
      const isNew = !channel.calls.isReady;
      const isReached = await hasAnswered(channel, limits);
      if (signal?.aborted === true) return;
      if (!isReached) throw new RpcError(StatusCode.UNAVAILABLE, 'connection timed out', { wasNeverSent: true });
      if (pin && (isNew || !pin.isChecked(channel))) await pin.check(channel);
    },
    disconnect: (reason) => channel.calls.disconnect(reason),
  };
}

interface ParsedEndpoint {
  readonly name: string;
  /** The address to dial, as `host:port`. */
  readonly target: string;
  readonly tls: RenewableTls | undefined;
}

function parseEndpoints(names: readonly string[], tls: RenewableTls | undefined): readonly ParsedEndpoint[] {
  const problems: string[] = [];
  const parsed = names.map((name) => {
    const match = /^(?:(https?):\/\/)?([^/\s]+:\d+)\/?$/.exec(name);
    const [, scheme, target] = match ?? [];
    if (target === undefined) problems.push(`"${name}" is not host:port, http://host:port or https://host:port`);
    if (scheme === 'https' && !tls) problems.push(`"${name}" needs TLS: provide a trusted CA certificate`);
    return { name, target: target ?? '', tls: scheme === 'http' ? undefined : tls };
  });
  if (names.length === 0) problems.push('no endpoint was given');
  if (problems.length > 0) throw new OperatingError('ETCD_ENDPOINTS', problems.join('\n'));
  return parsed;
}
