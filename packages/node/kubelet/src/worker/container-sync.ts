/**
 * Syncs the containers of a running pod with its spec. It executes the plan that `plan.ts` computes, and records why
 * each waiting container is not running.
 */
import type { Container, Pod, Probe } from '@flotilla/api';
import { errorCodeOf, errorMessageOf, sleep, type Clock, type Logger } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import type { FieldChecks } from '../admission/unsupported-fields.ts';
import type { StartContainer, StartSandbox } from '../container/container-starter.ts';
import type { ContainerStops } from '../container/container-stops.ts';
import type { Resizer } from '../container/resizer.ts';
import type { NodeClaims } from '../dra/node-claims.ts';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { findContainer, graceSecondsOf } from '../pod/pod-spec.ts';
import { containerAttempts, readySandbox, type PodView } from '../pod/pod-view.ts';
import type { Prober } from '../probe/prober.ts';
import type { Waiting } from '../status/container-statuses.ts';
import type { PodVolumes, VolumePaths } from '../volume/pod-volumes.ts';
import { lostVolumeFinder } from './lost-volumes.ts';
import { planPod, type ContainerReplacement, type PodPlan } from './plan.ts';
import { createRestartBackoff } from './restart-backoff.ts';

export interface ContainerSync {
  /**
   * Runs one sync. Returns `finished` if no container is running or will be restarted, and otherwise the delay until
   * the next sync.
   */
  run(pod: Pod, view: PodView): Promise<'finished' | { readonly resyncMs: number }>;
  readonly granted: Resizer['granted'];
  /** Returns the reason why the named container is waiting, or undefined if the last sync recorded none. */
  waitingOf(name: string): Waiting | undefined;
  /** Returns true if the kubelet stopped this container in order to restart it. */
  isReplaced(containerId: string): boolean;
}

/** The steps of a sync, in the order in which they run. */
export interface SyncSteps {
  readonly stops: ContainerStops;
  readonly resizer: Resizer;
  readonly fieldChecks: FieldChecks;
  readonly claims: Pick<NodeClaims, 'prepare'>;
  readonly volumes: PodVolumes;
  readonly startSandbox: StartSandbox;
  readonly startContainer: StartContainer;
}

export interface ContainerSyncOptions {
  readonly runtime: RuntimeService;
  readonly prober: Prober;
  readonly recordEvent: RecordPodEvent;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Once this signal is aborted, no further containers are started. */
  readonly signal: AbortSignal;
  /** Wakes the pod's worker. Called after a container was stopped in the background. */
  wake(): void;
  reportStatus(): Promise<void>;
  /** Counts the attempts to start containers, and those that must be retried. Default: nothing is counted. */
  readonly counters?: { countStart(pod: Pod): void; countFailure(pod: Pod): void };
}

/**
 * Maps each reason for stopping a running container to its words in the Event message. The wording is copied from
 * Kubernetes, where Kubernetes has such a message.
 */
const reasons: Readonly<Record<ContainerReplacement['why'], string>> = {
  Image: 'definition changed',
  Liveness: 'failed liveness probe',
  Resize: 'resize requires restart',
  Rule: 'will be restarted with all containers of the pod',
  Startup: 'failed startup probe',
  Volume: 'lost a volume',
};

/** The delay of the next sync after a failure whose cause lies outside the kubelet. */
const blockedResyncMs = 5_000;

export function createContainerSync(steps: SyncSteps, options: ContainerSyncOptions): ContainerSync {
  const { stops, resizer, fieldChecks, volumes, startSandbox, startContainer } = steps;
  const { runtime, prober, recordEvent, clock, logger, signal, wake, reportStatus } = options;
  const backoff = createRestartBackoff();
  const waiting = new Map<string, Waiting>();
  const noteBackoff = backoffReporter(recordEvent, backoff, waiting);
  const prepare = podPreparer(steps, options, waiting);
  const findWithLostVolumes = lostVolumeFinder(volumes, recordEvent);
  /** IDs of the containers that were stopped for a restart. The restart policy ignores their exit codes. */
  const replaced = new Set<string>();
  const isReplaced = (id: string): boolean => replaced.has(id);

  /**
   * Stops a container so that a later sync restarts it. The stop runs in the background, because a container that is
   * slow to stop must not delay the worker's reaction to a deletion of the pod.
   */
  const replace = (pod: Pod, { view, why }: ContainerReplacement, podAddress: string): void => {
    const container = findContainer(pod, view.name);
    if (!container || stops.isStopping(view.id)) return;
    const isUpdate = why === 'Image' || why === 'Resize';
    const restarts = isUpdate || (container.restartPolicy ?? pod.spec.restartPolicy) !== 'Never';
    if (restarts) replaced.add(view.id);
    const graceSeconds =
      why === 'Rule' ? 0 : Number(failedProbe(container, why)?.terminationGracePeriodSeconds ?? graceSecondsOf(pod));
    const outcome = restarts && why !== 'Resize' && why !== 'Rule' ? ', will be restarted' : '';
    const message = `Container ${view.name} ${reasons[why]}${outcome}`;
    stops
      .stop({ pod, container, containerId: view.id, podAddress, graceSeconds, message })
      .catch(async (error: unknown) => {
        logger.warn('failed to stop a container', { ...podIdentityOf(pod), reason: errorMessageOf(error) });
        await sleep(clock, blockedResyncMs, signal);
      })
      .finally(wake);
  };

  /** Prepares the pod and its sandbox, and starts the plan's containers. Returns true if a step must be retried. */
  const start = async (pod: Pod, plan: PodPlan, view: PodView): Promise<boolean> => {
    if (plan.starts.length === 0) return false;
    options.counters?.countStart(pod);
    const paths = await prepare(pod, plan, view);
    if (!paths) return true;
    if (plan.starts.some(({ attempt }) => attempt === 0)) fieldChecks.warnAboutIgnored(pod);
    const ready = readySandbox(view);
    const sandbox = ready ?? (await startSandbox(pod, plan.newSandbox ?? 0, signal));
    if (!sandbox) return true;
    if ('retry' in sandbox) {
      for (const { container } of plan.starts) waiting.set(container.name, sandbox.retry);
      return true;
    }
    // Report the pod IP before starting containers: NetworkPolicies block the IP until it appears in the pod's status,
    // and a postStart hook may need the network.
    if (!ready) await reportStatus();
    let blocked = false;
    for (const one of plan.starts) {
      if (signal.aborted) return false;
      const { name } = one.container;
      const [latest] = containerAttempts(view, name);
      if (latest?.state === 'CONTAINER_CREATED') await runtime.removeContainer({ container_id: latest.id });
      const outcome = await startContainer({ ...one, pod, sandbox, volumes: paths, signal });
      if (outcome !== 'started') {
        waiting.set(name, outcome.retry);
        blocked = true;
      } else if (latest?.state === 'CONTAINER_EXITED') {
        backoff.restarted(one.container, clock.wallMs());
      }
    }
    return blocked;
  };

  return {
    async run(pod, view) {
      const healthOf = (id: string) => prober.healthOf(id);
      const plan = planPod({ pod, view, backoff, healthOf, isReplaced, nowMs: clock.wallMs() });
      waiting.clear();
      if (plan.finished) return 'finished';
      noteBackoff(pod, plan, view);
      const address = readySandbox(view)?.address ?? '';
      for (const one of plan.stops) replace(pod, one, address);
      for (const one of findWithLostVolumes(pod, view)) replace(pod, { view: one, why: 'Volume' }, address);
      for (const one of await resizer.run(pod, view)) replace(pod, { view: one, why: 'Resize' }, address);
      const granted = resizer.granted(pod);
      const blocked = await start(granted, admitStarts(granted, plan, fieldChecks, waiting), view);
      if (blocked) options.counters?.countFailure(pod);
      const isResizeDeferred = resizer.conditionOf(pod, view)?.reason === 'Deferred';
      return { resyncMs: Math.min(blocked || isResizeDeferred ? blockedResyncMs : Infinity, ...plan.waits.values()) };
    },
    granted: resizer.granted,
    waitingOf: (name) => waiting.get(name),
    isReplaced,
  };
}

/**
 * Returns a function that has a pod's ResourceClaims prepared, sets up its volumes, and returns the volumes' paths. If
 * either fails, that function marks the planned containers as waiting and returns undefined, and no container may start.
 */
function podPreparer(
  { claims, volumes }: SyncSteps,
  { recordEvent, signal }: ContainerSyncOptions,
  waiting: Map<string, Waiting>,
) {
  return async (pod: Pod, { starts }: PodPlan, view: PodView): Promise<VolumePaths | undefined> => {
    const block = (reason: string, message: string): undefined => {
      recordEvent(pod, { type: 'Warning', reason, message });
      for (const { container } of starts) waiting.set(container.name, { reason: 'ContainerCreating', message });
    };
    try {
      await claims.prepare({ pod, hasSandbox: readySandbox(view) !== undefined }, signal);
    } catch (error) {
      if (signal.aborted) return undefined;
      return block('FailedPrepareDynamicResources', `Failed to prepare dynamic resources: ${errorMessageOf(error)}`);
    }
    try {
      return await volumes.prepare(pod, signal);
    } catch (error) {
      if (errorCodeOf(error) !== 'MOUNT_FAILED') throw error;
      return block('FailedMount', errorMessageOf(error));
    }
  };
}

/**
 * Returns the plan with each container to start as `pod` declares it. A container that uses unsupported fields is left out,
 * and marked as waiting.
 */
function admitStarts(pod: Pod, plan: PodPlan, fieldChecks: FieldChecks, waiting: Map<string, Waiting>): PodPlan {
  const starts = plan.starts.flatMap((start) => {
    const container = findContainer(pod, start.container.name) ?? start.container;
    const rejection = fieldChecks.rejectionOf(pod, container);
    if (rejection) waiting.set(container.name, rejection);
    return rejection ? [] : { ...start, container };
  });
  return { ...plan, starts };
}

function failedProbe(container: Container, why: ContainerReplacement['why']): Probe | undefined {
  if (why === 'Startup') return container.startupProbe;
  return why === 'Liveness' ? container.livenessProbe : undefined;
}

/**
 * Returns a function that marks the containers in back-off as waiting (CrashLoopBackOff), and records one BackOff Event
 * for each failed attempt.
 */
function backoffReporter(
  recordEvent: ContainerSyncOptions['recordEvent'],
  backoff: ReturnType<typeof createRestartBackoff>,
  waiting: Map<string, Waiting>,
) {
  /** Maps a container name to the container ID of the last attempt whose back-off was reported in an Event. */
  const noted = new Map<string, string>();

  return (pod: Pod, { waits }: PodPlan, view: PodView): void => {
    const { namespace, name, uid } = podIdentityOf(pod);
    for (const container of waits.keys()) {
      const about = `restarting failed container=${container} pod=${name}_${namespace}(${uid})`;
      const message = `back-off ${backoff.delayMs(container) / 1000}s ${about}`;
      waiting.set(container, { reason: 'CrashLoopBackOff', message });
      const [latest] = containerAttempts(view, container);
      if (!latest || noted.get(container) === latest.id) continue;
      noted.set(container, latest.id);
      recordEvent(pod, { type: 'Warning', reason: 'BackOff', message: `Back-off ${about}` });
    }
  };
}
