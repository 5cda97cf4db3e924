/**
 * Decides what `up`, `start` and `restart` do to a service that exists, in Docker Compose's terms:
 *
 * | outcome   | pods     | writable layer | anonymous volumes            |
 * | --------- | -------- | -------------- | ---------------------------- |
 * | unchanged | stay     | stays          | stay                         |
 * | restarted | replaced | stays          | stay                         |
 * | recreated | replaced | ends           | stay, unless they are renewed |
 */
import { randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { dockerAnnotations, isFinished } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { isJob } from '../../plan/subject.ts';
import type { StackService, StackServiceSpec, Task } from '../../stack-service/stack-service.ts';
import { isStuck } from './progress.ts';
import type { ServiceState } from './project-state.ts';
import { hasProjectRecord } from './stored-project.ts';

export interface RecreationOptions {
  /** `changed` recreates a service whose definition or image has changed. */
  readonly recreate: 'changed' | 'always' | 'never';
  /** Whether a service that is recreated gets new anonymous volumes. */
  readonly renewsVolumes: boolean;
  /** Whether it must restart because a dependency with `restart: true` does. */
  readonly followsDependency: boolean;
}

const newId = (): string => randomBytes(5).toString('hex');

/** Returns the spec that `up` writes for a service whose file now says `wanted`. */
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
  if (recreate === 'never') return old.stopped ? restartedSpec(old, present) : old;
  const { retention, forceUpdate = 0 } = old.task;
  const hasChanged = !isDeepStrictEqual(containerSettings(wanted), containerSettings(old));
  if (recreate === 'always' || (hasChanged && hasUserChanged(wanted, present.object)))
    return recreated(
      forceUpdate + 1,
      renewsVolumes ? undefined : runningSpec(present.object).task.retention?.volumesId,
    );
  const same = { ...wanted, task: { ...wanted.task, forceUpdate, ...(retention && { retention }) } };
  const restarts =
    hasChanged || followsDependency || old.stopped === true || needsAnotherRun(present.object) || isStuck(present);
  return restarts ? restartedSpec(same, present) : same;
}

/** Returns the settings whose change makes Docker Compose recreate a container. */
function containerSettings({ task, ports }: StackServiceSpec): object {
  return { ...task, ports, pullPolicy: undefined, forceUpdate: undefined, retention: undefined };
}

/**
 * Whether the user has changed a service whose settings differ from the stored ones. Any other difference only restarts it:
 * - `withKeptIds` adds and removes its annotation because of the other services.
 * - Earlier versions wrote no flags for a tmpfs.
 * - Earlier versions translated many keys differently or not at all, so only a new image is sure to be the user's change.
 */
function hasUserChanged(wanted: StackServiceSpec, present: StackService): boolean {
  const { task } = present.spec;
  if (task.retention && !hasProjectRecord(present)) return wanted.task.image !== task.image;
  const [next, last] = [wanted, present.spec].map((spec) => ({
    ...containerSettings(spec),
    mounts: spec.task.mounts?.map((mount) => ({ ...mount, flags: undefined })),
    labels: { ...spec.task.labels, [dockerAnnotations.keepId]: undefined },
  }));
  return !isDeepStrictEqual(next, last);
}

function needsAnotherRun({ status = {}, spec }: StackService): boolean {
  const hasEnded = status.phase === 'Completed' || status.phase === 'Failed';
  const isRolledBack =
    status.update?.state.startsWith('rollback') && !isDeepStrictEqual(status.currentSpec?.task, spec.task);
  return hasEnded || status.update?.state === 'paused' || isRolledBack === true;
}

/** Returns the spec of the service's replicas. After a rollback, that is not the one that was last written. */
export function runningSpec({ spec, status }: StackService): StackServiceSpec {
  return (status?.update?.state.startsWith('rollback') ? status.currentSpec : undefined) ?? spec;
}

/** Returns a spec whose new pods continue with the files of the present ones. */
export function restartedSpec(spec: StackServiceSpec, present: ServiceState): StackServiceSpec {
  const { stopped: _, ...running } = spec;
  const forceUpdate = (present.object.spec.task.forceUpdate ?? 0) + 1;
  return { ...running, task: { ...withLastNodes(spec.task, present), forceUpdate } };
}

export function stoppedSpec(present: ServiceState): StackServiceSpec {
  const spec = runningSpec(present.object);
  return { ...spec, stopped: true, task: withLastNodes(spec.task, present) };
}

/** Records where the writable layers are. A service of an earlier version begins to keep its data here. */
function withLastNodes(task: Task, { pods }: ServiceState): Task {
  const { retention = { containerId: newId(), volumesId: newId() } } = task;
  const nodes = [...new Set(pods.flatMap(({ spec }) => spec.nodeName ?? []))].sort();
  return { ...task, retention: { ...retention, ...(nodes.length > 0 && { nodes }) } };
}

/** Whether the replicas of `present` end if `next` is written. */
export function replacesReplicas(next: StackServiceSpec, present: ServiceState): boolean {
  return !isDeepStrictEqual(next.task, present.object.spec.task);
}

/**
 * Earlier versions kept anonymous volumes in the pod, and the image's VOLUME directories in the container. No command may end those
 * without being asked to.
 * @throws OperatingError `COMPOSE_DATA_AT_RISK`
 */
export function checkDataOutlivesPods(name: string, { object: { spec }, pods }: ServiceState): void {
  if (spec.task.retention || isJob(spec)) return;
  const hasAnonymous = spec.task.mounts?.some(({ type, source }) => type === 'volume' && !source) === true;
  if (!pods.some((pod) => hasAnonymous || !isFinished(pod))) return;
  throw new OperatingError(
    'COMPOSE_DATA_AT_RISK',
    `service ${name} was started by an earlier version of Flotilla, so this command would delete what it has in anonymous volumes and in ` +
      `its image's VOLUME directories. Named volumes and bind mounts are safe. Copy out what you need with \`compose exec\`, then run ` +
      `\`compose up --renew-anon-volumes ${name}\` once. From then on that data is kept`,
  );
}
