/**
 * This file has the agent's reconcile loop, which is shared by Descriptions and HelmReleases. Releases are grouped by
 * their target, the object or Helm release that they deploy in the child cluster, because several Subscriptions may
 * deploy the same target. The oldest release determines the target's content, and the target is removed when its last
 * release is withdrawn. Status reports use a separate queue, so that a broken link to the parent does not block
 * deployments.
 */
import { stableJson } from '@flotilla/api';
import {
  type ApiClient,
  type ResourceType,
  type WorkQueue,
  createInformer,
  createWorkQueue,
  isConflict,
  keyOf,
  runWorkers,
  unlessNotFound,
  withoutManagedFields,
} from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, errorMessageOf } from '@flotilla/base';
import { type Release, type ReleaseStatus, byAge, textMaxLength } from '../kinds/objects.ts';

export interface DeployerContext {
  readonly parent: ApiClient;
  readonly child: ApiClient;
  /** The namespace in the parent cluster that is dedicated to this child. */
  readonly namespace: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly group: TaskGroup;
}

export interface Outcome {
  readonly status: ReleaseStatus;
  readonly requeueAfterMs?: number | undefined;
}

export interface Driver<T extends Release> {
  readonly type: ResourceType<T>;
  /**
   * The work queue. Its keys come from `targetOf`, and each identifies one object or Helm release in the child cluster.
   */
  readonly queue: WorkQueue;
  readonly failedPhase: string;
  targetOf(release: T): string;
  /**
   * Returns a digest of what a release (a Description or HelmRelease) deploys. Two releases that deploy the same object
   * or Helm release conflict if their digests differ.
   */
  contentOf(release: T): string;
  /**
   * Applies a release in the child cluster, and returns the status to report.
   * @param last the most recent status for the release's current generation, if any
   */
  deploy(release: T, signal: AbortSignal, last: ReleaseStatus | undefined): Promise<Outcome>;
  remove(release: T, signal: AbortSignal): Promise<void>;
  /**
   * Drops the cached state of `target`, an object or Helm release in the child cluster that the parent no longer
   * deploys.
   */
  forget(target: string): void;
}

/**
 * The delay before a status is reported to the parent. It batches updates, because starting pods change the status many
 * times a second. It also lets the parent finish writing to the other children first.
 */
const reportDelayMs = 500;

export function followReleases<T extends Release>(
  { parent, namespace, clock, logger, group }: DeployerContext,
  driver: Driver<T>,
): void {
  const { type, queue } = driver;
  const releases = createInformer(parent, type, {
    namespace,
    clock,
    logger,
    transform: withoutManagedFields,
    indexers: { target: (release) => [driver.targetOf(release)] },
  });
  const reports = createWorkQueue({ clock, backoff: { initialMs: 100, maxMs: 5000 } });
  const statuses = new Map<string, ReleaseStatus>();
  const enqueue = (release: T): void => queue.add(driver.targetOf(release));
  releases.onChange({
    added: enqueue,
    updated(old, release) {
      const inputsOf = ({ metadata }: T) => stableJson([metadata.generation, metadata.annotations]);
      if (inputsOf(old) !== inputsOf(release)) [old, release].forEach(enqueue);
      else reports.addAfter(keyOf(release), reportDelayMs);
    },
    deleted(release) {
      statuses.delete(keyOf(release));
      enqueue(release);
    },
  });

  const report = (release: T, status: ReleaseStatus): void => {
    if (releases.get(keyOf(release))?.metadata.uid !== release.metadata.uid) return;
    statuses.set(keyOf(release), {
      ...status,
      reason: status.reason?.slice(0, textMaxLength),
      observedGeneration: release.metadata.generation,
    });
    reports.addAfter(keyOf(release), reportDelayMs);
  };
  const failure = (reason: string): ReleaseStatus => ({ state: 'failed', phase: driver.failedPhase, reason });

  const reconcile = async (target: string, signal: AbortSignal) => {
    const all = releases.byIndex('target', target).toSorted(byAge);
    const owner = all.find(({ spec }) => !spec.withdrawn);
    if (!owner) driver.forget(target);
    const statusOf = (release: T, status: ReleaseStatus): ReleaseStatus => {
      if (!owner || release === owner) return status;
      if (release.spec.withdrawn) return { state: 'ready' };
      return driver.contentOf(release) === driver.contentOf(owner)
        ? status
        : failure(`the older ${type.kind} ${owner.metadata.name} deploys the same target with different content`);
    };
    const last =
      owner &&
      [statuses.get(keyOf(owner)), owner.status].find(
        (status) => status?.observedGeneration === owner.metadata.generation,
      );
    try {
      if (!owner && all[0]) await driver.remove(all[0], signal);
      const { status, requeueAfterMs }: Outcome = owner
        ? await driver.deploy(owner, signal, last)
        : { status: { state: 'ready' } };
      for (const release of all) report(release, statusOf(release, status));
      return requeueAfterMs === undefined ? undefined : { requeueAfterMs };
    } catch (error) {
      if (!isConflict(error))
        for (const release of all) report(release, statusOf(release, { ...last, ...failure(errorMessageOf(error)) }));
      throw error;
    }
  };

  const send = async (key: string, signal: AbortSignal): Promise<void> => {
    const [release, status] = [releases.get(key), statuses.get(key)];
    if (!release || !status || stableJson(status) === stableJson(release.status)) return;
    await unlessNotFound(parent.resource(type).updateStatus({ ...release, status }, { signal }));
  };

  releases.start(group);
  group.run(type.plural, (signal) =>
    runWorkers(queue, { workers: 4, reconcile, signal, logger }).finally(() => queue.close()),
  );
  group.run(`status of ${type.plural}`, (signal) =>
    runWorkers(reports, { workers: 2, reconcile: send, signal, logger }).finally(() => reports.close()),
  );
}
