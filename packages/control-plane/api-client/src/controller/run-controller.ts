/**
 * Runs a controller as a complete program. It finds credentials, takes part in leader election, runs the controller
 * during each leadership term, serves health and metrics, and shuts down cleanly. The design follows
 * controller-runtime's manager and kube-rs's `Controller`.
 */
import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import type { KubeObject } from '@flotilla/api';
import {
  type Clock,
  type Running,
  createLogger,
  createTaskGroup,
  systemClock,
  withAnySignal,
  repeat,
} from '@flotilla/base';
import { Metrics, workQueueMetrics } from '@flotilla/base/metrics';
import type { ApiClient } from '../client/client.ts';
import { type LeaderElectorOptions, type LeaderTerm, createLeaderElector } from '../election/leader-elector.ts';
import { type LogSink, loggerOver } from '../log-sink.ts';
import { serveWebhooks } from '../webhooks/server.ts';
import { createCacheGuard } from './cache-guard.ts';
import { connectController } from './connect.ts';
import { type EndpointAddress, type ReplicaState, defaultListenHost, serveEndpoints } from './endpoints.ts';
import { createReconcileHealth } from './health.ts';
import { type AnyControllerOptions, checkControllerOptions, hasSetup, leaseNamespaceOf } from './options.ts';
import { type ReconcilerOptions, reconcilerSetup } from './reconciler.ts';
import { type ControllerSetup, runTerm } from './term.ts';
import { cacheSources } from './triggers.ts';

/** The options that every controller has. */
export interface ControllerOptions extends Pick<LeaderElectorOptions, 'replication' | 'endsTermOnExpiry'> {
  /**
   * The controller's name, which is also the name of its election, of its Lease, and of its field manager. All replicas
   * use the same name, and no other controller with the same `leaseNamespace` may use it. It must be a valid object name,
   * such as `greeter`.
   */
  readonly name: string;
  /**
   * The namespace of the Lease, and of the operator's manifests. All replicas must agree on it. Default: `namespace`,
   * or else `kube-system`. It is required with `namespaces`.
   */
  readonly leaseNamespace?: string | undefined;
  /**
   * Milliseconds after which a reconcile fails, its signal is aborted, and its client refuses writes. If it is still
   * running 10 s later, the health checks fail. With `setup`, only the health checks apply. Default: 60,000.
   */
  readonly reconcileTimeoutMs?: number | undefined;
  /** Milliseconds after which a leader with a cache that has not synced gives way. Default: 120,000. */
  readonly cacheSyncTimeoutMs?: number | undefined;
  /**
   * The API client to use. A caller that passes a client must also close it. Default: a new client with the credentials
   * from `findCredentials`.
   */
  readonly client?: ApiClient | undefined;
  /** This replica's name in the election, unique to each process. Default: `HOSTNAME_PID_RANDOM`. */
  readonly identity?: string | undefined;
  /** Seconds after a leader's crash until another replica takes over. Default: 15. */
  readonly leaseTtlSeconds?: number | undefined;
  /** The `source.component` of Events. Default: `name`. */
  readonly eventSource?: string | undefined;
  /** The address of the health and metrics endpoints, or false to disable them. */
  readonly endpoints?: EndpointAddress | false | undefined;
  /** Aborting this signal stops the controller. Default: the controller stops on the first SIGINT or SIGTERM. */
  readonly signal?: AbortSignal | undefined;
  /** The destination of the controller's logs. Default: JSON lines on stderr, at level `info` and above. */
  readonly logger?: LogSink | undefined;
  readonly clock?: Clock | undefined;
}

/**
 * An alternative to the options `kind` and `reconcile`, for a controller that needs several queues or timers.
 * Its queues neither enforce a deadline nor wait for the caches to see their writes.
 */
export interface SetupOptions {
  readonly setup: ControllerSetup;
}

/**
 * Runs a controller until it is stopped. Any number of replicas may run, and only the elected leader reconciles. On
 * Flotilla the election is fenced, so the writes of a deposed leader fail. On any other Kubernetes the election uses a
 * plain Lease, as client-go does.
 *
 * The promise resolves after a clean shutdown: running reconciles have returned, pending Events are written, and the
 * lease is released. The promise rejects at startup if an option is unknown or invalid, if there are no credentials,
 * or if the API server is unreachable or rejects the credentials. During later outages the controller keeps retrying.
 */
export async function runController<T extends KubeObject, Watched extends readonly KubeObject[] = []>(
  options: ControllerOptions & (ReconcilerOptions<T, Watched> | SetupOptions),
): Promise<void> {
  checkControllerOptions<T>(options);
  await runReplica<T>(options, options.client ?? connectController, { createCacheGuard, serveWebhooks });
}

/**
 * @param source a client that the caller owns, or a function that opens one
 * @param standalone the parts that a component of a larger process neither runs nor bundles
 */
async function runReplica<T extends KubeObject>(
  options: AnyControllerOptions<T>,
  source: ApiClient | typeof connectController,
  standalone?: { readonly createCacheGuard: typeof createCacheGuard; readonly serveWebhooks: typeof serveWebhooks },
): Promise<void> {
  const { name, endpoints = {}, leaseTtlSeconds: ttlSeconds = 15, eventSource = name, clock = systemClock } = options;
  const { reconcileTimeoutMs: timeoutMs = 60_000, cacheSyncTimeoutMs: syncTimeoutMs = 120_000 } = options;
  const leaseNamespace = leaseNamespaceOf(options);
  const { identity = `${hostname()}_${process.pid}_${randomBytes(3).toString('hex')}` } = options;
  const logger = loggerOver(options.logger ?? createLogger({ component: name, level: 'info' }));
  const metrics = endpoints === false ? undefined : new Metrics();
  const queueMetrics = metrics && workQueueMetrics(metrics);
  const health = metrics && createReconcileHealth({ name, timeoutMs, metrics, clock });
  const cleanups: (() => void | Promise<void>)[] = [];
  const signal = options.signal ?? terminationSignal(cleanups);
  let state: ReplicaState = 'standby';

  const lead = async (leader: LeaderTerm, setup: ControllerSetup): Promise<void> => {
    state = 'syncing';
    const onSynced = (): void => void (state = 'leading');
    try {
      await runTerm(leader, { setup, eventSource, clock, logger, queueMetrics, health, onSynced, shutdown: signal });
    } finally {
      state = 'standby';
    }
  };

  try {
    const reconciler = hasSetup(options) ? undefined : options;
    const setup = hasSetup(options)
      ? options.setup
      : reconcilerSetup(options, { name, timeoutMs, health, shutdown: signal });
    const lease = { namespace: leaseNamespace, name };
    const client = typeof source === 'function' ? await source({ lease, metrics, logger, signal }) : source;
    if (client !== source) cleanups.push(() => client.close());
    const common = { client, clock, logger };
    const declared = reconciler ? cacheSources(reconciler) : [];
    const guard = standalone?.createCacheGuard({ ...common, declared, leaseNamespace, syncTimeoutMs });
    const replica = { ...common, installation: lease, defaultHost: defaultListenHost() };
    const webhooks = reconciler && (await standalone?.serveWebhooks(reconciler, replica));
    if (webhooks) cleanups.push(() => webhooks.close());
    if (metrics && health) {
      const status = { metrics, health, guard, webhooks, state: () => state };
      const server = await serveEndpoints({ ...endpoints, ...status, name, logger });
      const checks = createTaskGroup();
      if (guard) checks.run('cache checks', (stopped) => guard.monitor(stopped, () => state === 'leading'));
      cleanups.push(
        () => server.close(),
        () => checks.close(),
      );
    }
    let resigned = new AbortController();
    const guarded = guard?.guard(setup, () => resigned.abort()) ?? setup;
    const { replication, endsTermOnExpiry } = options;
    const onStartedLeading = (leader: LeaderTerm): Promise<void> => lead(leader, guarded);
    const election = { name, leaseNamespace, identity, ttlSeconds, replication, endsTermOnExpiry };
    const elector = createLeaderElector({ ...election, ...common, onStartedLeading });
    const campaign = async (): Promise<void> => {
      if (resigned.signal.aborted) await guard?.untilReadable(signal);
      if (signal.aborted) return;
      resigned = new AbortController();
      logger.info('waiting to lead', { election: name, identity });
      await withAnySignal([signal, resigned.signal], (either) => elector.run(either));
    };
    // The pause after a resignation is longer than the interval at which a standby polls a plain Lease.
    await repeat(campaign, { clock, signal, periodMs: (ttlSeconds * 1000) / 3 });
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    for (const cleanup of cleanups.toReversed()) await cleanup();
  }
}

/**
 * Starts a controller as a component of a larger process. The controller installs no signal handlers and serves no
 * health or metrics endpoints, because the process does that. It never looks for credentials, so components don't bundle
 * the code that runs exec plugins. A component acts only through fenced writes, so it may resume an expired term.
 */
export function startController(
  options: Omit<ControllerOptions, 'signal' | 'endpoints'> & SetupOptions & { readonly client: ApiClient },
): Running {
  const group = createTaskGroup();
  group.run(`controller ${options.name}`, (signal) =>
    runReplica({ endsTermOnExpiry: false, ...options, endpoints: false, signal }, options.client),
  );
  return { stopped: group.stopped, close: () => group.close() };
}

/**
 * Returns an AbortSignal that is aborted by the first SIGINT or SIGTERM. A second SIGINT or SIGTERM has its default
 * effect and terminates the process.
 */
function terminationSignal(cleanups: (() => void)[]): AbortSignal {
  const terminated = new AbortController();
  const stopListening = (): void => void process.off('SIGINT', terminate).off('SIGTERM', terminate);
  const terminate = (): void => {
    stopListening();
    terminated.abort();
  };
  process.on('SIGINT', terminate).on('SIGTERM', terminate);
  cleanups.push(stopListening);
  return terminated.signal;
}
