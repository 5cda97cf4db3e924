/** Builds the objects that the tests feed to the page, with only the fields that a case is about. */
import type { KubeObject, Pod } from '@flotilla/api';

// The page needs a browser of 2024. Node 20 lacks this function of such browsers.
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

/** An object named `web` in the namespace `shop`, with an empty spec. */
export function object<T extends KubeObject = KubeObject>(kind: string, { metadata, ...fields }: Fields = {}): T {
  const apiVersion = apiVersions[kind] ?? 'v1';
  return { apiVersion, kind, metadata: { name: 'web', namespace: 'shop', ...metadata }, spec: {}, ...fields } as never;
}

/** A pod whose uid is its name. */
export function pod(name: string, { metadata, spec, ...fields }: Fields = {}): Pod {
  return object('Pod', {
    metadata: { name, uid: name, ...metadata },
    spec: { containers: [], ...(spec as object) },
    ...fields,
  });
}

/** The metadata of an object that has this controller, and another owner. */
export function controlledBy(uid: string, kind = 'ReplicaSet'): object {
  return {
    ownerReferences: [
      { uid: 'other', kind: 'DaemonSet' },
      { uid, kind, name: uid, controller: true },
    ],
  };
}

export const names = (objects: readonly KubeObject[] | undefined) => objects?.map(({ metadata }) => metadata.name);

/** The value as it would be sent, without its undefined fields. */
export const asJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
