/**
 * Starts a scheduler replica. It syncs its informer caches, takes part in leader election, and schedules pods while it
 * is the leader. Any number of replicas may run, and each election has one leader. If leader election is disabled, the
 * scheduler is always active and its writes are not fenced.
 */
import { setMaxListeners } from 'node:events';
import { type KubeObject, type Pod, namespaces, pods } from '@flotilla/api';
import {
  type ApiClient,
  type InformerFactory,
  type LeaderTerm,
  createEventRecorder,
  createInformerFactory,
  createLeaderElector,
  isForbidden,
  isNotFound,
  sharingParts,
  withoutManagedFields,
  type Replication,
} from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type Randomness,
  type Running,
  createTaskGroup,
  silentLogger,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import { type ProfilePlan, composeProfile, planProfile } from './config/compose-profile.ts';
import { type SchedulerConfiguration, defaultConfiguration } from './config/configuration.ts';
import type { PluginContext } from './framework/plugin.ts';
import { optionalKinds, schedulingKinds } from './framework/scheduling-kinds.ts';
import type { SchedulerMetrics } from './metrics.ts';
import { leanPod } from './nodes/lean-pod.ts';
import { createPodReports } from './pod-reports.ts';
import { runScheduler } from './scheduler.ts';

interface StartSchedulerOptions {
  /** The API client. The caller must close it after closing the scheduler. */
  readonly client: ApiClient;
  /** This replica's identity in leader election. It must be unique for each process. */
  readonly identity: string;
  /**
   * Seconds after the leader dies until another replica may take over. Default: the configuration's lease duration, or
   * 15.
   */
  readonly leaseTtlSeconds?: number | undefined;
  /**
   * Describes whether other replicas run. A sole replica can hold a long lease and take over immediately after a
   * restart. See `LeaderElectorOptions`.
   */
  readonly replication?: Replication | undefined;
  /** The scheduler configuration. Default: one profile, `default-scheduler`, with the default plugins. */
  readonly configuration?: SchedulerConfiguration | undefined;
  readonly metrics?: SchedulerMetrics | undefined;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: Logger;
}

interface RunningScheduler extends Running {
  readonly isLeader: boolean;
  /**
   * Returns all pods in the cluster, reduced to the fields that scheduling reads. This also works on a standby replica.
   */
  pods(): readonly Pod[];
}

/**
 * Asks the API server to omit managedFields and to batch watch events for up to 25 ms. On a busy watch, the overhead
 * per message exceeds the cost of the events.
 */
const readHints = { omitManagedFields: true, coalesceMs: 25 };

/** Tells a kind that the API server does not offer to the scheduler from a failure. Its cache then counts as empty. */
const isCollectionGone = (error: unknown): Promise<boolean> =>
  Promise.resolve(
    isNotFound(error) ||
      (isForbidden(error) && optionalKinds.some(({ plural }) => plural === error.status.details?.kind)),
  );

/**
 * Starts a scheduler replica.
 * @throws OperatingError `INVALID_OPTIONS` or `INVALID_PROFILE` if the configuration is invalid
 */
export async function startScheduler(options: StartSchedulerOptions): Promise<RunningScheduler> {
  const {
    client,
    identity,
    configuration = defaultConfiguration,
    clock = systemClock,
    randomness = systemRandomness,
    logger = silentLogger,
  } = options;
  const leaseTtlSeconds = options.leaseTtlSeconds ?? configuration.leaseDurationSeconds ?? 15;
  const plans = await Promise.all(
    configuration.profiles.map((profile) => planProfile(profile, configuration.directory)),
  );
  const informers = createInformerFactory(client, { clock, randomness, logger, hints: readHints, isCollectionGone });
  const sharePods = sharingParts<Pod>();
  const podCache = informers.informer(pods, { transform: (pod) => sharePods(leanPod(pod)) });
  for (const kind of schedulingKinds) {
    const share = sharingParts();
    informers.informer(kind, { transform: (object: KubeObject) => share(withoutManagedFields(object)) });
  }
  const dependencies = { plans, configuration, metrics: options.metrics, informers, clock, randomness, logger };
  // Build each profile once at startup, because some configuration errors appear only when the plugins are created.
  // Otherwise a standby replica would fail only when it becomes the leader.
  for (const plan of plans) composeProfile(plan, pluginContext(client, dependencies));

  const group = createTaskGroup();
  informers.start(group);
  const running = { pods: () => podCache.list(), stopped: group.stopped, close: () => group.close() };
  const { election } = configuration;
  if (election === undefined) {
    // Lift the listener limit, because the scheduler adds many abort listeners to this signal.
    setMaxListeners(0, group.signal);
    group.run('scheduling', (signal) => lead({ client, fence: undefined, electedRevision: 0, signal }, dependencies));
    return { ...running, isLeader: true };
  }
  const elector = createLeaderElector({
    client,
    name: election,
    identity,
    ttlSeconds: leaseTtlSeconds,
    replication: options.replication,
    endsTermOnExpiry: false,
    clock,
    randomness,
    logger,
    onStartedLeading: (term) => lead(term, dependencies),
  });
  group.run('leader election', async (signal) => {
    // Join the election only after the caches have synced. A leader that is still listing would block a replica that is
    // ready to schedule.
    await informers.waitForSync(signal);
    await elector.run(signal);
  });

  return {
    ...running,
    get isLeader() {
      return elector.isLeader;
    },
  };
}

interface Dependencies {
  readonly plans: readonly ProfilePlan[];
  readonly configuration: SchedulerConfiguration;
  readonly metrics: SchedulerMetrics | undefined;
  readonly informers: InformerFactory;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

function pluginContext(client: ApiClient, { informers, clock, randomness, logger }: Dependencies): PluginContext {
  const component = 'default-scheduler';
  const recorder = createEventRecorder({ client, component, combinesSimilar: false, clock, randomness, logger });
  return {
    client,
    cache: (type) => informers.informer(type),
    namespaces: {
      names: () =>
        informers
          .informer(namespaces)
          .list()
          .map(({ metadata }) => metadata.name),
      labelsOf: (name) => informers.informer(namespaces).get(name)?.metadata.labels,
    },
    recorder,
    clock,
    randomness,
    logger,
  };
}

async function lead({ client, electedRevision, signal }: LeaderTerm, dependencies: Dependencies): Promise<void> {
  const { plans, configuration, metrics, informers, clock, randomness, logger } = dependencies;
  await informers.waitForSync(signal);
  // The cache of a kind that is not served stays at revision 0.
  const served = schedulingKinds.filter(
    (kind) => !optionalKinds.includes(kind) || informers.informer(kind).revision > 0,
  );
  await Promise.all(served.map((kind) => informers.informer(kind).waitForRevision(electedRevision, signal)));
  const context = pluginContext(client, dependencies);
  const { recorder } = context;
  const profiles = plans.map((plan) => composeProfile(plan, context));
  const reports = createPodReports({ client, podCache: informers.informer(pods), recorder, clock, logger, signal });
  const { podInitialBackoffSeconds, podMaxBackoffSeconds } = configuration;
  const backoffInitialMs = podInitialBackoffSeconds * 1000;
  const backoffMaxMs = podMaxBackoffSeconds * 1000;
  try {
    await runScheduler(
      {
        informers,
        profiles,
        reports,
        client,
        recorder,
        clock,
        randomness,
        logger,
        metrics,
        backoffInitialMs,
        backoffMaxMs,
      },
      signal,
    );
  } finally {
    recorder.close();
  }
}
