/**
 * A scheduler process: fills its caches and keeps them warm, campaigns, and schedules while it leads. Any number may run; one of
 * each election leads. A scheduler without an election always leads, and its writes carry no fence.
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
import { schedulingKinds } from './framework/scheduling-kinds.ts';
import type { SchedulerMetrics } from './metrics.ts';
import { leanPod } from './nodes/lean-pod.ts';
import { createPodReports } from './pod-reports.ts';
import { runScheduler } from './scheduler.ts';

export interface StartSchedulerOptions {
  /** The caller closes the client, after the scheduler. */
  readonly client: ApiClient;
  /** The identity in leader election; unique per process. */
  readonly identity: string;
  /** Seconds after a leader's death until another may take over. Default: the configuration's value, or 15. */
  readonly leaseTtlSeconds?: number | undefined;
  /** Lets a sole replica hold a long lease, and a restarted one take over at once: see `LeaderElectorOptions`. */
  readonly replication?: Replication | undefined;
  /** Default: one profile, `default-scheduler`, with the default plugins. */
  readonly configuration?: SchedulerConfiguration | undefined;
  readonly metrics?: SchedulerMetrics | undefined;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: Logger;
}

export interface RunningScheduler extends Running {
  readonly isLeader: boolean;
  /** All pods of the cluster, as far as scheduling reads them. Also available on a standby. */
  pods(): readonly Pod[];
}

/** The events of a busy watch arrive together: a message costs more than the events in it. */
const readHints = { omitManagedFields: true, coalesceMs: 25 };

/** @throws OperatingError `INVALID_OPTIONS` or `INVALID_PROFILE` for an invalid configuration */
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
  const informers = createInformerFactory(client, { clock, randomness, logger, hints: readHints });
  const sharePods = sharingParts<Pod>();
  const podCache = informers.informer(pods, { transform: (pod) => sharePods(leanPod(pod)) });
  for (const kind of schedulingKinds) {
    const share = sharingParts();
    informers.informer(kind, { transform: (object: KubeObject) => share(withoutManagedFields(object)) });
  }
  const dependencies = { plans, configuration, metrics: options.metrics, informers, clock, randomness, logger };
  // Some faults of a profile show only in its plugins. A standby must not find them at the moment when it is needed.
  for (const plan of plans) composeProfile(plan, pluginContext(client, dependencies));

  const group = createTaskGroup();
  informers.start(group);
  const running = { pods: () => podCache.list(), stopped: group.stopped, close: () => group.close() };
  const { election } = configuration;
  if (election === undefined) {
    // A term listens to its signal in many places.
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
    clock,
    randomness,
    logger,
    onStartedLeading: (term) => lead(term, dependencies),
  });
  group.run('leader election', async (signal) => {
    // Campaign only with full caches: a leader that is still listing would block a scheduler that is ready.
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
  await informers.waitForRevision(electedRevision, signal);
  const context = pluginContext(client, dependencies);
  const { recorder } = context;
  const profiles = plans.map((plan) => composeProfile(plan, context));
  const reports = createPodReports({ client, podCache: informers.informer(pods), recorder, clock, logger, signal });
  const { podInitialBackoffSeconds, podMaxBackoffSeconds } = configuration;
  const backoffInitialMs = podInitialBackoffSeconds * 1000;
  const backoffMaxMs = podMaxBackoffSeconds * 1000;
  try {
    await runScheduler(
      { informers, profiles, reports, clock, randomness, logger, metrics, backoffInitialMs, backoffMaxMs },
      signal,
    );
  } finally {
    recorder.close();
  }
}
