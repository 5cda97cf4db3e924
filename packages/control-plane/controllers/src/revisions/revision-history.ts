/**
 * Stores the pod template history of a StatefulSet or DaemonSet as ControllerRevisions. `kubectl rollout history` and
 * `kubectl rollout undo` read them, and each pod has a label with the revision that it was created from. A revision's
 * name is derived from the template, so a retried create cannot produce a duplicate.
 */
import { parseExactJson, stringifyExactJson, toJsonNumber } from '@flotilla/base';
import {
  type ControllerRevision,
  type KubeObject,
  type PodTemplateSpec,
  controllerOf,
  controllerReference,
  controllerRevisions,
  deepEqual,
  isControlledBy,
  podTemplateHash,
  stableJson,
} from '@flotilla/api';
import { unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';
import { type OwnerKind, findDependents } from '../ownership/owner-kind.ts';

export const revisionLabel = 'controller-revision-hash';

export type Versioned = KubeObject & {
  readonly spec: { readonly template: PodTemplateSpec; readonly revisionHistoryLimit?: number | undefined };
  readonly status?: { readonly collisionCount?: number | undefined } | undefined;
};

export interface RevisionHistory {
  /** The revision for the owner's current pod template. */
  readonly newest: ControllerRevision;
  /** All revisions of the owner, oldest first. */
  readonly all: readonly ControllerRevision[];
  /** The number of hash collisions so far, in which the name for a new revision was already in use. */
  readonly collisionCount: number;
}

export interface HistoryOptions<T extends Versioned> {
  readonly owner: T;
  readonly ownerKind: OwnerKind<T>;
  /** Returns the labels to put on a new revision in addition to the template's labels. */
  labelsOf(hash: string): Readonly<Record<string, string>>;
}

/**
 * Returns the owner's revisions, after ensuring that the newest one matches its pod template. An older matching
 * revision is renumbered; otherwise a new revision is created.
 */
export async function revisionHistory<T extends Versioned>(
  context: ControllerContext,
  { owner, ownerKind, labelsOf }: HistoryOptions<T>,
  signal: AbortSignal,
): Promise<RevisionHistory> {
  const resource = context.client.resource(controllerRevisions);
  const known = await findDependents(context, { owner, ownerKind, type: controllerRevisions }, signal);
  const all = [...known].sort(byRevision);
  const collisionCount = owner.status?.collisionCount ?? 0;
  const data = toRevisionData(owner.spec.template);
  const latest = all.at(-1);
  const equal = all.filter((revision) => hasData(revision, data)).at(-1);
  if (equal && equal === latest) return { newest: equal, all, collisionCount };
  const revision = revisionAfter(latest);
  if (equal) {
    // The pod template matches an older revision, so this is a rollback. Renumber that revision to make it the newest.
    const newest = equal.revision === revision ? equal : await resource.update({ ...equal, revision }, { signal });
    return { newest, all: [...all.filter((one) => one !== equal), newest], collisionCount };
  }

  for (let collisions = collisionCount; ; collisions++) {
    const hash = podTemplateHash(owner.spec.template, collisions);
    const { namespace, name } = owner.metadata;
    const wanted: ControllerRevision = {
      apiVersion: 'apps/v1',
      kind: 'ControllerRevision',
      metadata: {
        name: `${name.slice(0, 223)}-${hash}`,
        namespace,
        labels: { ...owner.spec.template.metadata.labels, ...labelsOf(hash) },
        annotations: owner.metadata.annotations,
        ownerReferences: [controllerReference(owner)],
      },
      data,
      revision,
    };
    // Do not create a revision for a terminating owner. The garbage collector is deleting or orphaning its revisions,
    // and would keep finding new ones.
    const newest = owner.metadata.deletionTimestamp === undefined ? await createOrFind(wanted) : wanted;
    // An identical revision without a controller is not a hash collision. The next reconcile adopts it, unless the
    // owner was deleted and the cache does not show that yet.
    if (newest && (isControlledBy(newest, owner) || !controllerOf(newest)) && deepEqual(newest.data, data)) {
      return { newest, all: [...all, newest], collisionCount: collisions };
    }
  }

  async function createOrFind(wanted: ControllerRevision): Promise<ControllerRevision | undefined> {
    const created = await unlessAlreadyExists(resource.create(wanted, { signal }));
    return created ?? (await resource.get(wanted.metadata, { signal }));
  }
}

/** Returns the next revision number. The largest int64 has no successor, and is used again. */
function revisionAfter(latest: ControllerRevision | undefined): number {
  const last = BigInt(latest?.revision ?? 0);
  // A revision beyond 2^53 is a bigint, which the type of the field does not say.
  return toJsonNumber(last === 2n ** 63n - 1n ? last : last + 1n) as number;
}

function byRevision(a: ControllerRevision, b: ControllerRevision): number {
  return Number(BigInt(a.revision) - BigInt(b.revision)) || (a.metadata.name < b.metadata.name ? -1 : 1);
}

/**
 * Converts a pod template to the `data` of a ControllerRevision: a strategic merge patch that restores the template,
 * which `kubectl rollout undo` sends. The keys are sorted, because Kubernetes' controllers compare revisions byte by
 * byte.
 */
export function toRevisionData(template: PodTemplateSpec): unknown {
  return parseExactJson(stableJson({ spec: { template: { ...template, $patch: 'replace' } } }));
}

/**
 * Returns true if the revision contains the given data. It ignores the `creationTimestamp: null` that Kubernetes before
 * 1.34 wrote into every template, because that difference must not trigger a rollout.
 */
export function hasData(revision: Pick<ControllerRevision, 'data'>, data: unknown): boolean {
  if (deepEqual(revision.data, data)) return true;
  const text = stringifyExactJson(revision.data ?? null);
  const current = text.replaceAll(/"creationTimestamp":null,|,?"creationTimestamp":null/gu, '');
  return current !== text && deepEqual(parseExactJson(current), data);
}

/** Returns the pod template that is stored in a ControllerRevision. */
export function revisionTemplate({ data }: ControllerRevision): PodTemplateSpec {
  const { spec } = data as { readonly spec: { readonly template: PodTemplateSpec & { readonly $patch?: string } } };
  const { $patch: _, ...template } = spec.template;
  return template;
}

/** Deletes the revisions that no pod uses and that are beyond `revisionHistoryLimit`, oldest first. */
export async function truncateHistory(
  { client }: ControllerContext,
  {
    owner,
    all,
    isLive,
  }: {
    readonly owner: Versioned;
    readonly all: readonly ControllerRevision[];
    isLive(revision: ControllerRevision): boolean;
  },
  signal: AbortSignal,
): Promise<void> {
  const dead = all.filter((revision) => !isLive(revision));
  for (const { metadata } of dead.slice(0, Math.max(0, dead.length - (owner.spec.revisionHistoryLimit ?? 10)))) {
    const { name, namespace, uid = '' } = metadata;
    const resource = client.resource(controllerRevisions);
    await unlessNotFound(resource.delete({ name, namespace }, { preconditions: { uid } }, { signal }));
  }
}
