/**
 * Creates the etcd client, which provides the KV, Watch, Lease, Maintenance and Cluster services over one set of
 * endpoints.
 */
import { type Clock, type Logger, type Randomness, silentLogger, systemClock, systemRandomness } from '@flotilla/base';
import type { GrpcEngine, RenewableTls } from '@flotilla/wire';
import { type Answer, createCaller } from './caller.ts';
import { probeEndpoints } from './endpoint-probe.ts';
import { createEndpoints } from './endpoints.ts';
import { heavyWriter } from './heavy-writer.ts';
import { createKv } from './kv.ts';
import type { Kv } from './kv-shapes.ts';
import { createLease } from './lease.ts';
import type { Lease } from './lease-shapes.ts';
import { type Credentials, createLogin } from './login.ts';
import { createCluster, createMaintenance } from './maintenance.ts';
import type { Cluster, Maintenance } from './maintenance-shapes.ts';
import { type EndpointOutage, learnMembers, preferFirst } from './preferred-endpoint.ts';
import { openWatch } from './watch.ts';
import type { Watch, WatchOptions } from './watch-shapes.ts';

export interface EtcdClientOptions {
  /** The endpoints, each as `host:port`, `http://host:port` or `https://host:port`. At least one is required. */
  readonly endpoints: readonly string[];
  /** The TLS configuration, required for `https://` endpoints. If set, endpoints without a scheme also use TLS. */
  readonly tls?: RenewableTls;
  /** The user to log in as, for all calls except `maintenance.snapshot`. */
  readonly login?: Credentials;
  /** Default: `builtin`. */
  readonly engine?: GrpcEngine;
  /**
   * If set, the endpoint in use is probed after each second without a response, so that idle watches also leave a
   * member that hangs. It is told every second whether any endpoint serves.
   */
  readonly onProbed?: (isServing: boolean) => void;
  /** Timeout of a call including all retries, in milliseconds, unless the call overrides it. Default: 10,000. */
  readonly timeoutMs?: number;
  /**
   * Milliseconds to wait for an endpoint's response before a read is retried on the next. It grows while most responses
   * are slow. Default: 3,000.
   */
  readonly attemptTimeoutMs?: number;
  /**
   * For write-heavy clients such as an API server: connects to the leader and batches concurrent writes. Default:
   * false.
   */
  readonly isHeavyWriter?: boolean;
  /**
   * Set this for a client that runs on the same machine as a store member. The client uses the first endpoint as long
   * as the member there is a voter and serves reads. Otherwise it uses the other endpoints. In this mode, the client
   * does not follow the leader, rejects endpoints whose cluster ID differs from that of the first responder, and adds
   * voters that join later as endpoints. Default: false.
   */
  readonly prefersFirst?: boolean;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: Logger;
}

export interface EtcdClient {
  readonly kv: Kv;
  readonly lease: Lease;
  readonly maintenance: Maintenance;
  readonly cluster: Cluster;
  /** Creates a watch. It starts only when it is iterated. */
  watch(options: WatchOptions): Watch;
  /** The endpoints, as given. */
  readonly endpoints: readonly string[];
  /**
   * With `prefersFirst`, describes the outage while the first endpoint is failing and the client uses another.
   * Otherwise returns undefined.
   */
  firstEndpointOutage(): EndpointOutage | undefined;
  /** Cancels all watches and lease keepers, and closes all connections. Idempotent. */
  close(): void;
}

/**
 * Creates an etcd client. It connects lazily, on the first call.
 * @throws OperatingError `ETCD_ENDPOINTS`, listing every invalid endpoint.
 */
export function createEtcdClient(options: EtcdClientOptions): EtcdClient {
  const clock = options.clock ?? systemClock;
  const randomness = options.randomness ?? systemRandomness;
  const logger = options.logger ?? silentLogger;
  const { tls, isHeavyWriter = false, prefersFirst = false } = options;
  const endpoints = createEndpoints({
    endpoints: options.endpoints,
    tls,
    engine: options.engine ?? 'builtin',
    pinsCluster: prefersFirst,
    randomness,
    logger,
  });
  const firstEndpointOutage = prefersFirst ? preferFirst(endpoints, clock) : () => undefined;
  let lastAnswer: Answer | undefined;
  if (options.onProbed) void probeEndpoints(endpoints, clock, options.onProbed, () => lastAnswer);
  const login = options.login && createLogin(options.login, clock, endpoints.closed);
  const caller = createCaller({
    endpoints,
    login,
    clock,
    randomness,
    timeoutMs: options.timeoutMs ?? 10_000,
    attemptTimeoutMs: options.attemptTimeoutMs ?? 3_000,
    onAnswer: (answer) => (lastAnswer = answer),
  });
  const cluster = createCluster(caller);
  if (prefersFirst) learnMembers(endpoints, { cluster, clock, logger });
  return {
    kv: createKv(caller, isHeavyWriter ? heavyWriter(caller, { endpoints, clock, prefersFirst }) : caller),
    lease: createLease({ caller, endpoints, clock }),
    maintenance: createMaintenance(caller, endpoints),
    cluster,
    watch: (watchOptions) => openWatch(watchOptions, { endpoints, login, clock, randomness, logger }),
    endpoints: [...options.endpoints],
    firstEndpointOutage,
    close: () => endpoints.close(),
  };
}
