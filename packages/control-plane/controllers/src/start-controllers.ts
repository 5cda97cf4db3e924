/**
 * Starts the controller manager, which takes part in leader election and runs all controllers while it is the leader.
 */
import { type ApiClient, type LeaderTerm, createLeaderElector, type Replication } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type Randomness,
  type Running,
  OperatingError,
  createTaskGroup,
  silentLogger,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import { type CheckResult, Metrics } from '@flotilla/base/metrics';
import { chosenControllers, unknownControllers } from './all-controllers.ts';
import { createCaches, qualifiedResourceName } from './caches/caches.ts';
import { createEveryResource } from './caches/every-resource.ts';
import { type ControllerHealth, createHealthBoard } from './health/board.ts';
import { healthMetrics, controllerReadinessChecks } from './health/reports.ts';
import { defaults } from './options.ts';
import { rebalanceController } from './rebalance/index.ts';
import { type ClientAs, runTerm } from './run-term.ts';
import { controllerMetrics } from './framework/metrics.ts';
import type { ControllerSettings } from './framework/settings.ts';

export interface ControllersOptions extends Partial<ControllerSettings> {
  /** The API client. The caller owns it and must close it. */
  readonly client: ApiClient;
  /** Creates a client for each controller's own ServiceAccount. Default: all controllers use `client`. */
  readonly clientAs?: ClientAs | undefined;
  /** The candidate's name in leader election; unique per process. */
  readonly identity: string;
  /** The controllers to run, in the syntax of `--controllers`. Default: `['*']`. */
  readonly controllers?: readonly string[];
  readonly leaderElection?: {
    /**
     * Enables leader election. If false, the controllers start immediately and their writes are not fenced. Default:
     * true.
     */
    readonly isEnabled?: boolean;
    readonly ttlSeconds?: number | undefined;
    /**
     * Information about the controller manager's replicas. It lets a sole replica hold a long lease, and a restarted
     * replica take over immediately. See `LeaderElectorOptions`.
     */
    readonly replication?: Replication | undefined;
    /** The name of the election and of its Lease in kube-system. Default: `kube-controller-manager`. */
    readonly name?: string;
  };
  /** The registry in which the controllers' metrics are registered. */
  readonly metrics?: Metrics | undefined;
  readonly logger?: Logger;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
}

export interface RunningControllers extends Running {
  readonly isLeader: boolean;
  /** Returns the health of each controller. The list is empty while another process is the leader. */
  health(): readonly ControllerHealth[];
  /** Returns the checks for `/readyz`, one per controller. A check fails if its controller is stuck. */
  readiness(): readonly CheckResult[];
}

/**
 * Starts the controller manager.
 * @throws OperatingError `INVALID_OPTIONS` if a controller name is unknown, if no controller is enabled, or if an
 *   enabled controller lacks an option
 */
export async function startControllers(options: ControllersOptions): Promise<RunningControllers> {
  const { client, clientAs, identity, leaderElection = {}, logger = silentLogger } = options;
  const { clock = systemClock, randomness = systemRandomness, metrics = new Metrics() } = options;
  const { isEnabled = true, ttlSeconds = defaults.leaseTtlSeconds, name = 'kube-controller-manager' } = leaderElection;
  const settings: ControllerSettings = {
    nodeMonitorGraceSeconds: options.nodeMonitorGraceSeconds ?? defaults.nodeMonitorGraceSeconds,
    podEvictionSeconds: options.podEvictionSeconds ?? defaults.podEvictionSeconds,
    terminatedPodThreshold: options.terminatedPodThreshold ?? defaults.terminatedPodThreshold,
    cloud: options.cloud,
    clusterCidrs: options.clusterCidrs ?? [],
    localVolumes: options.localVolumes,
    rootCa: options.rootCa,
    serviceAccountKey: options.serviceAccountKey,
    certificateAuthority: options.certificateAuthority,
    kubeletServingAuthority: options.kubeletServingAuthority,
    certificateLifeMs: options.certificateLifeMs ?? defaults.certificateLifeMs,
    forecastPlacement: options.forecastPlacement,
  };
  const group = createTaskGroup();
  const names = options.controllers ?? ['*'];
  const [unknown] = unknownControllers(names);
  if (unknown !== undefined) throw new OperatingError('INVALID_OPTIONS', `"${unknown}" is not a known controller`);
  const controllers = chosenControllers(names);
  if (controllers.length === 0)
    throw new OperatingError('INVALID_OPTIONS', 'no controller is enabled: name one, or "*" for all');
  if (controllers.includes(rebalanceController) && !settings.forecastPlacement)
    throw new OperatingError('INVALID_OPTIONS', 'rebalance-controller needs the option forecastPlacement');
  const health = createHealthBoard(clock);
  metrics.collect(() => healthMetrics(health.all()));
  const context = { clock, randomness, logger, settings, health, clientAs, metrics: controllerMetrics(metrics) };
  const types = new Map(controllers.flatMap(({ reads }) => reads).map((type) => [qualifiedResourceName(type), type]));
  const caches = createCaches(client, types.values(), { clock, randomness, logger });
  const shared = { caches, has: (word: string) => types.has(word) };
  const everyResource = createEveryResource(client, { clock, randomness, logger, shared });
  const lead = (term: LeaderTerm): Promise<void> => runTerm(controllers, { ...context, caches, everyResource }, term);
  const elector = createLeaderElector({
    client,
    name,
    identity,
    ttlSeconds,
    replication: leaderElection.replication,
    endsTermOnExpiry: false,
    clock,
    randomness,
    logger,
    onStartedLeading: lead,
  });
  const caching = createTaskGroup();
  caches.start(caching);
  if (controllers.some(({ readsEverything }) => readsEverything)) everyResource.start(caching);
  group.run('the caches', () => caching.stopped);
  group.run('the controllers', async (signal) => {
    try {
      if (isEnabled) await elector.run(signal);
      else await lead({ client, fence: undefined, electedRevision: 0, signal });
    } finally {
      // Close the caches only after the leadership term has ended. A standby is waiting to take over, and canceling
      // dozens of watches first would delay it.
      await caching.close();
    }
  });
  return {
    get isLeader() {
      return !isEnabled || elector.isLeader;
    },
    health: () => health.all(),
    readiness: () => controllerReadinessChecks(health.all()),
    stopped: group.stopped,
    close: () => group.close(),
  };
}
