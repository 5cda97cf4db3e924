/**
 * Decides what `up`, `start` and `restart` do to an existing service. The outcomes are those of Docker Compose:
 *
 * | outcome   | pods     | hostname, image, files and log | anonymous volumes             |
 * | --------- | -------- | ------------------------------ | ----------------------------- |
 * | unchanged | kept     | kept                           | kept                          |
 * | restarted | replaced | kept                           | kept                          |
 * | recreated | replaced | new                            | kept, unless they are renewed |
 */
import { randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { isFinished, keepIdAnnotation } from '@flotilla/api';
import type { StackService, StackServiceSpec, Task } from '../../stack-service/stack-service.ts';
import { withoutContentHash } from '../translation/storage.ts';
import { hasExited, hasPartlyExited, isStuck } from './progress.ts';
import type { ServiceState } from './project-state.ts';
import { listReplicasOf } from './replicas.ts';

export interface RecreationOptions {
  /**
   * When to recreate the service's containers. `changed` recreates them only if the service's definition or image has
   * changed.
   */
  readonly recreate: 'changed' | 'always' | 'never';
  /** If true, a recreated service gets new, empty anonymous volumes. */
  readonly renewsVolumes: boolean;
  /**
   * True if the service must restart because a dependency is being replaced: one declared with `restart: true`, or one
   * whose network namespace it shares.
   */
  readonly followsDependency: boolean;
}

const newId = (): string => randomBytes(5).toString('hex');

/**
 * Returns the spec that `up` writes for a service, given the spec translated from the Compose file (`wanted`) and the
 * service's current state.
 */
export function specAfterUp(
  wanted: StackServiceSpec,
  present: ServiceState | undefined,
  { recreate, renewsVolumes, followsDependency }: RecreationOptions,
): StackServiceSpec {
  const recreated = (forceUpdate: number, volumesId = newId()): StackServiceSpec => ({
    ...wanted,
    task: { ...wanted.task, forceUpdate, retention: { containerId: newId(), volumesId } },
  });
  if (!present) return recreated(0);
  const { spec: old } = present.object;
  const getsFirstReplicas = old.replicas === 0 && wanted.replicas !== 0;
  if (recreate === 'never' && !getsFirstReplicas) {
    const kept = { ...old, replicas: wanted.replicas, dependsOn: wanted.dependsOn };
    return old.stopped || (hasEnded(present) && present.pods.every(isFinished)) ? restartedSpec(kept, present) : kept;
  }
  const { retention, forceUpdate = 0 } = old.task;
  const hasChanged = !isDeepStrictEqual(containerSettings(wanted), containerSettings(old));
  if (recreate === 'always' || (hasChanged && hasUserChanged(wanted, present.object)))
    return recreated(
      forceUpdate + 1,
      renewsVolumes ? undefined : runningSpec(present.object).task.retention?.volumesId,
    );
  const same = { ...wanted, task: { ...wanted.task, forceUpdate, ...(retention && { retention }) } };
  // New content replaces the pods by itself. Unlike a restart, that follows the update policy.
  if (!isDeepStrictEqual(wanted.task.files, old.task.files))
    return { ...same, task: withLastNodes(same.task, present) };
  const restarts =
    hasChanged ||
    followsDependency ||
    old.stopped === true ||
    getsFirstReplicas ||
    needsAnotherRun(present) ||
    isStuck(present);
  return restarts ? restartedSpec(same, present) : same;
}

/** Returns the settings whose change makes Docker Compose recreate a container. */
function containerSettings({ task, ports }: StackServiceSpec): object {
  return { ...task, ports, pullPolicy: undefined, forceUpdate: undefined, retention: undefined };
}

/**
 * Returns true if the difference between the wanted and the stored settings comes from a change by the user, which
 * recreates the service. The annotation that `withKeptIds` adds or removes depends on the project's other services, so
 * it only restarts the service. So does new content of a secret or config, unless the update must be `start-first`,
 * which needs a second replica.
 */
function hasUserChanged(wanted: StackServiceSpec, present: StackService): boolean {
  const [next, last] = [wanted, present.spec].map((spec) => ({
    ...containerSettings(spec),
    labels: { ...spec.task.labels, [keepIdAnnotation]: undefined },
    ...(wanted.update?.order !== 'start-first' && {
      files: spec.task.files?.map((file) => ({ ...file, name: withoutContentHash(file.name) })),
    }),
  }));
  return !isDeepStrictEqual(next, last);
}

function hasEnded(service: ServiceState): boolean {
  const phase = service.object.status?.phase;
  return phase === 'Completed' || phase === 'Failed' || hasExited(service);
}

function needsAnotherRun(service: ServiceState): boolean {
  const { status = {}, spec } = service.object;
  const isRolledBack =
    status.update?.state.startsWith('rollback') && !isDeepStrictEqual(status.currentSpec?.task, spec.task);
  return hasEnded(service) || hasPartlyExited(service) || status.update?.state === 'paused' || isRolledBack === true;
}

/**
 * Returns the spec that the service's replicas actually run. After a rollback, this differs from the StackService's
 * `spec`.
 */
export function runningSpec({ spec, status }: StackService): StackServiceSpec {
  return (status?.update?.state.startsWith('rollback') ? status.currentSpec : undefined) ?? spec;
}

/**
 * Returns a spec that replaces the service's pods, while the new pods keep the writable layers and volumes of the
 * current ones.
 */
export function restartedSpec(spec: StackServiceSpec, present: ServiceState): StackServiceSpec {
  const { stopped: _, ...running } = spec;
  const forceUpdate = (present.object.spec.task.forceUpdate ?? 0) + 1;
  return { ...running, task: { ...withLastNodes(spec.task, present), forceUpdate } };
}

/**
 * Returns the spec to which a service goes back if a failed dependency blocks its new spec. Returns undefined if the
 * service is stopped instead, as in Docker Compose: it has never run, or was only to restart with its dependency.
 */
export function findSpecToKeep(service: ServiceState): StackServiceSpec | undefined {
  const {
    spec: { task },
    status: { currentSpec } = {},
  } = service.object;
  const { retention, forceUpdate } = currentSpec?.task ?? {};
  if (service.pods.length === 0 && !(currentSpec?.stopped && retention?.nodes)) return undefined;
  const restarts = task.retention?.containerId === retention?.containerId && task.forceUpdate !== forceUpdate;
  return restarts && !service.pods.some(isFinished) && !isStuck(service) ? undefined : currentSpec;
}

export function stoppedSpec(present: ServiceState): StackServiceSpec {
  const spec = runningSpec(present.object);
  return { ...spec, stopped: true, task: withLastNodes(spec.task, present) };
}

/**
 * Returns a copy of the task whose `retention` lists the nodes of the service's current pods. New pods prefer those
 * nodes, which hold the replicas.
 */
function withLastNodes(task: Task, service: ServiceState): Task {
  const { retention = { containerId: newId(), volumesId: newId() } } = task;
  const nodes = listReplicasOf(service).flatMap(({ slot, node }) => (node ? [[slot, node] as const] : []));
  return {
    ...task,
    retention: {
      ...retention,
      ...(nodes.length > 0 && { nodes: { ...retention.nodes, ...Object.fromEntries(nodes) } }),
    },
  };
}

/** Returns true if writing the spec `next` would replace the current replicas of the service. */
export function replacesReplicas(next: StackServiceSpec, present: ServiceState): boolean {
  return !isDeepStrictEqual(next.task, present.object.spec.task);
}
