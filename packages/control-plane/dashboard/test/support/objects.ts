/** Builds minimal Kubernetes objects for the dashboard's tests, with only the fields that a test case needs. */
import type { KubeObject, Pod } from '@flotilla/api';

// Polyfill `Map.groupBy`. The dashboard requires a browser from 2024 or later, which has it, but Node 20 does not.
Map.groupBy ??= <K, T>(items: Iterable<T>, toKey: (item: T, index: number) => K) => {
  const groups = new Map<K, T[]>();
  for (const [index, item] of [...items].entries())
    groups.set(toKey(item, index), [...(groups.get(toKey(item, index)) ?? []), item]);
  return groups;
};

const apiVersions: Readonly<Record<string, string>> = {
  ControllerRevision: 'apps/v1',
  CronJob: 'batch/v1',
  DaemonSet: 'apps/v1',
  Deployment: 'apps/v1',
  Job: 'batch/v1',
  ReplicaSet: 'apps/v1',
  StatefulSet: 'apps/v1',
};

export interface Fields {
  readonly metadata?: object;
  readonly [field: string]: unknown;
}

/**
 * Builds an object of the given kind. By default it is named `web`, is in the namespace `shop`, and has an empty spec.
 */
export function object<T extends KubeObject = KubeObject>(kind: string, { metadata, ...fields }: Fields = {}): T {
  const apiVersion = apiVersions[kind] ?? 'v1';
  return { apiVersion, kind, metadata: { name: 'web', namespace: 'shop', ...metadata }, spec: {}, ...fields } as never;
}

/** Builds a pod whose uid is the same as its name. */
export function pod(name: string, { metadata, spec, ...fields }: Fields = {}): Pod {
  return object('Pod', {
    metadata: { name, uid: name, ...metadata },
    spec: { containers: [], ...(spec as object) },
    ...fields,
  });
}

/**
 * Returns metadata with two owner references: a controller reference with the given uid, and an unrelated
 * non-controlling owner.
 */
export function controlledBy(uid: string, kind = 'ReplicaSet'): object {
  return {
    ownerReferences: [
      { uid: 'other', kind: 'DaemonSet' },
      { uid, kind, name: uid, controller: true },
    ],
  };
}

export const names = (objects: readonly KubeObject[] | undefined) => objects?.map(({ metadata }) => metadata.name);

/** Returns the value after a JSON round trip, which removes its undefined fields. */
export const asJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
