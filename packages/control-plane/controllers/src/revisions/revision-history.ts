/**
 * The templates that a StatefulSet or DaemonSet has had, as ControllerRevisions: `kubectl rollout history` and `undo`
 * read them, and pods carry the revision that they were made from. A revision's name is computed from the template, so
 * a repeated create cannot make a second one.
 */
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
import { isAlreadyExists, isNotFound } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';
import { type OwnerKind, findDependents } from '../ownership/owner-kind.ts';

export const revisionLabel = 'controller-revision-hash';

export type Versioned = KubeObject & {
  readonly spec: { readonly template: PodTemplateSpec; readonly revisionHistoryLimit?: number | undefined };
  readonly status?: { readonly collisionCount?: number | undefined } | undefined;
};

export interface RevisionHistory {
  /** The revision of the owner's template. */
  readonly newest: ControllerRevision;
  /** All of them, oldest first. */
  readonly all: readonly ControllerRevision[];
  /** How often another template had taken the name that a revision should get. */
  readonly collisionCount: number;
}

export interface HistoryOptions<T extends Versioned> {
  readonly owner: T;
  readonly ownerKind: OwnerKind<T>;
  /** Labels of the revision, beside those of the template. */
  labelsOf(hash: string): Readonly<Record<string, string>>;
}

/** Finds, renumbers or makes the revision of the owner's template. */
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
  const revision = (latest?.revision ?? 0) + 1;
  if (equal) {
    // This is a rollback, so the old revision becomes the newest again.
    const newest = await resource.update({ ...equal, revision }, { signal });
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
    // The garbage collector deletes or orphans the revisions of a deleted owner, and must not find a new one each time.
    const newest = owner.metadata.deletionTimestamp === undefined ? await createOrFind(wanted) : wanted;
    // An orphan is no collision: it is adopted next, unless the cache has yet to show the owner's deletion.
    if (newest && (isControlledBy(newest, owner) || !controllerOf(newest)) && deepEqual(newest.data, data)) {
      return { newest, all: [...all, newest], collisionCount: collisions };
    }
  }

  async function createOrFind(wanted: ControllerRevision): Promise<ControllerRevision | undefined> {
    try {
      return await resource.create(wanted, { signal });
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
    }
    return await resource.get(wanted.metadata, { signal });
  }
}

function byRevision(a: ControllerRevision, b: ControllerRevision): number {
  return a.revision - b.revision || (a.metadata.name < b.metadata.name ? -1 : 1);
}

/**
 * A strategic merge patch that puts the template back, as `kubectl rollout undo` sends it. Its keys are sorted, because Kubernetes'
 * controllers compare revisions as bytes.
 */
export function toRevisionData(template: PodTemplateSpec): unknown {
  return JSON.parse(stableJson({ spec: { template: { ...template, $patch: 'replace' } } }));
}

/** Before 1.34, Kubernetes wrote `creationTimestamp: null` into every template. That is no reason for a rollout. */
export function hasData(revision: Pick<ControllerRevision, 'data'>, data: unknown): boolean {
  if (deepEqual(revision.data, data)) return true;
  const text = JSON.stringify(revision.data ?? null);
  const current = text.replaceAll(/"creationTimestamp":null,|,?"creationTimestamp":null/gu, '');
  return current !== text && deepEqual(JSON.parse(current), data);
}

/** The template that a revision keeps. */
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
    try {
      const resource = client.resource(controllerRevisions);
      await resource.delete({ name, namespace }, { preconditions: { uid } }, { signal });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }
}
