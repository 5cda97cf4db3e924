/**
 * The storage version migrator. For a StorageVersionMigration it sends an empty patch to every object of the resource,
 * which makes the API server store the object again if its version or its encryption key is outdated.
 *
 * `status.resourceVersion` records when the migration began. An object that was written after that needs no patch, so
 * a new leader simply starts again. The key is the resource, so its migrations run one at a time, oldest first.
 */
import { ApiError, type Condition, type StorageVersionMigration, storageVersionMigrations } from '@flotilla/api';
import { type ServedResource, discoverResources, isConflict, isNotFound } from '@flotilla/api-client';
import { type Index, qualifiedResourceName } from '../caches/caches.ts';
import { withCondition } from '../framework/conditions.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { beginOnDefinition, endOnDefinition } from './definition.ts';

const pageSize = 500;
/** How long a migration waits for its resource to be served, which a new CustomResourceDefinition soon is. */
const patienceMs = 60_000;
const pollMs = 2000;
const neededVerbs = ['list', 'patch', 'update'];

function resourceOf({ spec: { resource } }: StorageVersionMigration): string {
  return qualifiedResourceName({ group: resource.group, plural: resource.resource });
}

const unfinishedByResource: Index<StorageVersionMigration> = {
  name: 'unfinished by resource',
  valuesOf(migration) {
    const isEnd = ({ type, status }: Condition): boolean =>
      status === 'True' && (type === 'Succeeded' || type === 'Failed');
    return migration.status?.conditions?.some(isEnd) ? [] : [resourceOf(migration)];
  },
};

export const storageVersionMigrator: ControllerDefinition = {
  name: 'storage-version-migrator-controller',
  serviceAccount: 'storage-version-migrator-controller',
  workers: 2,
  reads: [storageVersionMigrations],
  register(context) {
    const { caches, client, clock, enqueueOn } = context;
    enqueueOn(storageVersionMigrations, unfinishedByResource.valuesOf);
    return async (resource, signal) => {
      const order = ({ metadata }: StorageVersionMigration): string => `${metadata.creationTimestamp} ${metadata.name}`;
      const unfinished = caches.of(storageVersionMigrations).find(unfinishedByResource, resource);
      const [migration] = unfinished.toSorted((a, b) => (order(a) < order(b) ? -1 : 1));
      if (!migration) return undefined;
      const { resources } = await discoverResources(client, { signal });
      const type = resources.find((one) => qualifiedResourceName(one) === resource);
      if (!type && clock.wallMs() < Date.parse(migration.metadata.creationTimestamp ?? '') + patienceMs)
        return { requeueAfterMs: pollMs };
      const run = { context, migration, signal };
      if (!type) await end(run, 'resource does not exist in discovery');
      else if (!neededVerbs.every((verb) => type.verbs.includes(verb)))
        await end(run, `resource "${resource}" does not support ${neededVerbs.join(', ')}`);
      else if (migration.status?.resourceVersion) await migrate(run, type);
      else await begin(run, type);
      return undefined;
    };
  },
};

interface Run {
  readonly context: ControllerContext;
  readonly migration: StorageVersionMigration;
  readonly signal: AbortSignal;
}

/** Marks the migration as running. That write queues the resource again, and the next reconcile migrates it. */
async function begin({ context, migration, signal }: Run, type: ServedResource): Promise<void> {
  const { client, clock } = context;
  await beginOnDefinition(context, { name: resourceOf(migration), migration: migration.metadata.name }, signal);
  const { resourceVersion } = await client.resource(type).list({ limit: 1, signal });
  const running = { type: 'Running', status: 'True', reason: 'MigrationRunning', message: 'The migration is running' };
  const conditions = withCondition(migration.status?.conditions, running, clock.wallMs());
  await client
    .resource(storageVersionMigrations)
    .updateStatus({ ...migration, status: { conditions, resourceVersion } }, { signal });
}

async function migrate(run: Run, type: ServedResource): Promise<void> {
  const { context, migration, signal } = run;
  const objects = context.client.resource(type);
  const beganAt = BigInt(migration.status?.resourceVersion ?? 0);
  const isWanted = (): boolean =>
    context.caches.of(storageVersionMigrations).get(migration.metadata.name)?.metadata.uid === migration.metadata.uid;
  let next: string | undefined;
  do {
    const page = await objects.list({ limit: pageSize, continue: next, signal });
    for (const { metadata } of page.items) {
      const { namespace, name, resourceVersion = '0' } = metadata;
      if (!isWanted()) return;
      if (BigInt(resourceVersion) > beganAt) continue;
      try {
        const body = { metadata: { resourceVersion } };
        await objects.patch({ namespace, name }, { type: 'application/merge-patch+json', body }, { signal });
      } catch (error) {
        // An object that someone else has written or deleted meanwhile is no longer outdated.
        if (isConflict(error) || isNotFound(error)) continue;
        if (!isRejection(error)) throw error;
        return await end(run, `migration encountered unhandled error: ${error.message}`);
      }
    }
    next = page.continue;
  } while (next !== '');
  await end(run, undefined);
}

/** Returns true if the API server refuses the object itself, so that another attempt would fail too. */
function isRejection(error: unknown): error is ApiError {
  return error instanceof ApiError && ['BadRequest', 'Forbidden', 'Invalid'].includes(error.status.reason ?? '');
}

/** Records the outcome. `failure` is the reason why the migration failed, or undefined if it succeeded. */
async function end({ context, migration, signal }: Run, failure: string | undefined): Promise<void> {
  const { client, clock } = context;
  const isSuccess = failure === undefined;
  if (migration.status?.resourceVersion)
    await endOnDefinition(context, { name: resourceOf(migration), isSuccess }, signal);
  const type = isSuccess ? 'Succeeded' : 'Failed';
  const completed = 'Migration completed';
  const stopped = { type: 'Running', status: 'False', reason: 'MigrationCompleted', message: completed };
  const outcome = { type, status: 'True', reason: `StorageVersionMigration${type}`, message: failure ?? completed };
  const nowMs = clock.wallMs();
  const conditions = withCondition(withCondition(migration.status?.conditions, stopped, nowMs), outcome, nowMs);
  await client
    .resource(storageVersionMigrations)
    .updateStatus({ ...migration, status: { ...migration.status, conditions } }, { signal });
}
