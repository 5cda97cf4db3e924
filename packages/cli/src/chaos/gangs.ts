/**
 * Places gangs with devices during `flotilla chaos`, and verifies that no gang stays partly bound and that no device has
 * two owners. Two gangs wait at any time, and the test's own devices suffice for only one. A gang is deleted only once it
 * is complete, so one that stays partly bound is still there at the end.
 */
import { type KubeObject, deviceClasses, podGroups, pods, resourceClaims, resourceSlices } from '@flotilla/api';
import {
  type ApiClient,
  type ResourceType,
  createInformer,
  unlessAlreadyExists,
  unlessNotFound,
} from '@flotilla/api-client';
import { type Clock, createTaskGroup, errorMessageOf, poll, repeat } from '@flotilla/base';
import { chaosNamespace as namespace } from './namespace.ts';
import { podSpec } from './workload.ts';

export interface GangVerification {
  readonly ok: boolean;
  /** The number of gangs that were bound as a whole. */
  readonly placed: number;
  readonly partlyBound: readonly string[];
  /** The devices that two claims had at the same time. */
  readonly doublyAllocated: readonly string[];
  /** Why gangs were no longer placed at the end, if they were not. */
  readonly stall: string | undefined;
}

export interface Gangs {
  /** Waits until one more gang is complete and none is partly bound, and deletes the devices. */
  finish(signal: AbortSignal): Promise<GangVerification>;
  close(): Promise<void>;
}

const gangSize = 3;
const deviceCount = 4;
const driver = 'chaos.flotilla.invalid';
const pollMs = 50;
/** How long the cluster, which has recovered from all faults, may take to complete a gang at the end. */
const settleMs = 60_000;

const membersOf = (gang: string): readonly string[] => Array.from({ length: gangSize }, (_, i) => `${gang}-${i}`);

type Wanted = readonly [type: ResourceType, object: KubeObject & { readonly spec: unknown }];

function wanted(type: ResourceType, metadata: KubeObject['metadata'], spec: unknown): Wanted {
  const { group, version, kind } = type;
  return [type, { apiVersion: group === '' ? version : `${group}/${version}`, kind, metadata, spec }];
}

/** Returns the DeviceClass and the ResourceSlice. The namespace owns them, so they go with it even after a kill. */
function devicesFor(name: string, uid: string): readonly Wanted[] {
  const metadata = { name, ownerReferences: [{ apiVersion: 'v1', kind: 'Namespace', name: namespace, uid }] };
  const pool = { name, generation: 1, resourceSliceCount: 1 };
  const devices = Array.from({ length: deviceCount }, (_, i) => ({ name: `device-${i}` }));
  return [
    wanted(deviceClasses, metadata, { selectors: [{ cel: { expression: `device.driver == "${name}.${driver}"` } }] }),
    wanted(resourceSlices, metadata, { driver: `${name}.${driver}`, pool, allNodes: true, devices }),
  ];
}

function gangObjects(gang: string, deviceClassName: string): readonly Wanted[] {
  const claim = { devices: { requests: [{ name: 'device', exactly: { deviceClassName } }] } };
  return [
    wanted(podGroups, { namespace, name: gang }, { schedulingPolicy: { gang: { minCount: gangSize } } }),
    ...membersOf(gang).flatMap((name) => [
      wanted(resourceClaims, { namespace, name }, claim),
      wanted(
        pods,
        { namespace, name, labels: { gang } },
        {
          ...podSpec,
          schedulingGroup: { podGroupName: gang },
          resourceClaims: [{ name: 'device', resourceClaimName: name }],
        },
      ),
    ]),
  ];
}

/** @param uid the UID of the test's namespace */
export function startGangs(api: ApiClient, uid: string, clock: Clock): Gangs {
  const tasks = createTaskGroup();
  const name = `chaos-${uid.slice(0, 8)}`;
  const devices = devicesFor(name, uid);
  /** The gangs that are not complete, each with the number of its bound pods. */
  const waiting = new Map<string, number>();
  const garbage: Wanted[] = [];
  const doublyAllocated = new Set<string>();
  let [started, placed, hasDevices, lastError] = [0, 0, false, 'no error was returned'];

  const create = async (objects: readonly Wanted[], signal: AbortSignal): Promise<void> => {
    for (const [type, object] of objects) {
      await unlessAlreadyExists(api.resource(type).create(object, { signal }));
    }
  };
  const remove = async (objects: Wanted[], signal: AbortSignal): Promise<void> => {
    for (let last = objects.at(-1); last; objects.pop(), last = objects.at(-1)) {
      await unlessNotFound(api.resource(last[0]).delete(last[1].metadata, {}, { signal }));
    }
  };
  const step = async (signal: AbortSignal): Promise<void> => {
    if (!hasDevices) await create(devices, signal);
    hasDevices = true;
    while (waiting.size < 2) waiting.set(`gang-${++started}`, 0);
    const { items } = await api.resource(pods).list({ namespace, labelSelector: 'gang', signal });
    for (const gang of waiting.keys()) {
      const members = items.filter(({ metadata }) => metadata.labels?.['gang'] === gang);
      waiting.set(gang, members.filter(({ spec }) => spec.nodeName).length);
      // This also replaces the pods of a gang that the scheduler has given up.
      if (members.length < gangSize) await create(gangObjects(gang, name), signal);
      if (waiting.get(gang) !== gangSize) continue;
      waiting.delete(gang);
      placed++;
      garbage.push(...gangObjects(gang, name));
    }
    await remove(garbage, signal);
  };
  const onError = (error: unknown): void => void (lastError = errorMessageOf(error));
  tasks.run('gangs', (signal) => repeat(() => step(signal).catch(onError), { clock, signal, periodMs: pollMs }));

  const claims = createInformer(api, resourceClaims, { namespace, clock });
  claims.start(tasks);
  tasks.run('devices', async (signal) => {
    // The condition is evaluated after each event and after each whole list, when the cache is a state of the store.
    const findDoubles = (): boolean => {
      const owned = claims
        .list()
        .flatMap(({ status }) => status?.allocation?.devices?.results ?? [])
        .map(({ device }) => device);
      for (const [i, device] of owned.entries()) if (owned.indexOf(device) < i) doublyAllocated.add(device);
      return false;
    };
    await Promise.allSettled([claims.waitUntil(findDoubles, signal)]);
  });

  return {
    async finish(signal) {
      const before = placed;
      const partlyBound = (): readonly string[] =>
        [...waiting].flatMap(([gang, bound]) => (bound > 0 && bound < gangSize ? gang : []));
      const isOver = (): boolean => (placed > before && partlyBound().length === 0) || signal.aborted;
      await poll(isOver, { clock, interval: pollMs, timeoutMs: settleMs, wakeSignals: [signal] });
      const found = {
        placed,
        partlyBound: partlyBound(),
        doublyAllocated: [...doublyAllocated],
        stall: placed === before ? lastError : undefined,
      };
      await tasks.close();
      await remove([...devices], signal);
      return {
        ok: found.partlyBound.length + found.doublyAllocated.length === 0 && found.stall === undefined,
        ...found,
      };
    },
    close: () => tasks.close(),
  };
}
