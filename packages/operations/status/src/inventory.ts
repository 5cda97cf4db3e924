/** Lists the objects that the checks read, each kind at most once in a run. */
import { type KubeObject, type Pod, events } from '@flotilla/api';
import { type FindWarning, indexWarnings } from '@flotilla/api/explanations';
import type { ApiClient, ResourceType } from '@flotilla/api-client';
import type { CheckContext } from './checks.ts';

interface Inventory {
  /** Lists all objects of a kind. Pods keep only the parts of their spec that `trimPod` names. */
  readonly list: <T extends KubeObject>(type: ResourceType<T>) => Promise<readonly T[]>;
  readonly readWarnings: () => Promise<FindWarning>;
}

/** One run of the checks. */
export interface Visit extends CheckContext, Inventory {
  /** The monotonic time at which probes give up, so that their failures are reported before the run times out. */
  readonly probesEndMs: number;
}

const pageSize = 500;

export function createInventory(api: ApiClient, signal: AbortSignal): Inventory {
  const read = async <T extends KubeObject>(type: ResourceType<T>, fieldSelector?: string): Promise<readonly T[]> => {
    const all: T[] = [];
    let next: string | undefined;
    do {
      const page = await api.resource(type).list({ limit: pageSize, continue: next, fieldSelector, signal });
      for (const item of page.items) {
        const object = { ...item, kind: type.kind, metadata: { ...item.metadata, managedFields: undefined } };
        all.push(isPod(object) ? { ...object, spec: trimPod(object) } : object);
      }
      next = page.continue || undefined;
    } while (next !== undefined);
    return all;
  };
  const lists = new Map<string, Promise<readonly KubeObject[]>>();
  let warnings: Promise<FindWarning> | undefined;
  return {
    list<T extends KubeObject>(type: ResourceType<T>) {
      if (!lists.has(type.kind)) lists.set(type.kind, read(type));
      return lists.get(type.kind) as Promise<readonly T[]>;
    },
    readWarnings: () => (warnings ??= read(events, 'type=Warning').then(indexWarnings)),
  };
}

const isPod = (object: KubeObject): object is Pod => object.kind === 'Pod';

function trimPod({ spec }: Pod): Pod['spec'] {
  const { nodeName, schedulerName, restartPolicy, readinessGates, containers, initContainers = [] } = spec;
  const trim = (all: typeof containers) =>
    all.map((one) => ({
      name: one.name,
      ports: one.ports,
      restartPolicy: one.restartPolicy,
      startupProbe: one.startupProbe,
      readinessProbe: one.readinessProbe,
    }));
  return {
    nodeName,
    schedulerName,
    restartPolicy,
    readinessGates,
    containers: trim(containers),
    initContainers: trim(initContainers),
  };
}

export function groupBy<T, K>(items: readonly T[], keyOf: (item: T) => K): ReadonlyMap<K, readonly T[]> {
  const groups = new Map<K, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.get(key)?.push(item)) groups.set(key, [item]);
  }
  return groups;
}

/** Takes up to `max` items from each namespace in turn, so that no tenant can crowd out the others. */
export function takeFairly<T>(items: readonly T[], max: number, objectOf: (item: T) => KubeObject): readonly T[] {
  return [...groupBy(items, (item) => objectOf(item).metadata.namespace).values()]
    .flatMap((group) => [...group.slice(0, max).entries()])
    .sort(([a], [b]) => a - b)
    .slice(0, max)
    .map(([, item]) => item);
}

/** True if the controllers have had enough time to act on a new object, even on a loaded machine. */
export function hasSettled({ metadata }: KubeObject, nowMs: number): boolean {
  return nowMs - Date.parse(metadata.creationTimestamp ?? '') > 30_000;
}
