/** Finds the devices on one node that could serve one request, before the other requests are considered. */
import { type SelectorResult, compileDeviceSelector, type resourceV1 as v1, tolerates } from '@flotilla/api';
import { memoizeRecent, memoizedWeakly } from '@flotilla/base';
import { type Consumption, consumptionOf, exhaustedCapacity, unknownCapacity } from './capacity.ts';
import type { Offer } from './inventory.ts';
import type { Device, Pool } from './pool.ts';
import type { Usage } from './usage.ts';

/** The number of steps that the allocator may still take. It gives up when the number falls below 0. */
export interface Work {
  left: number;
}

export type Request = v1.ExactDeviceRequest;

export interface Candidate {
  readonly device: Device;
  readonly consumption: Consumption;
}

export interface Candidates {
  readonly list: readonly Candidate[];
  /** The number of devices to allocate. */
  readonly count: number;
  /** The number of the node's devices that belong to the request's class. */
  readonly classSize: number;
  /** Why the list is too short for `count`, if it is. */
  readonly lack: string | undefined;
  /** The error of a selector. As in Kubernetes, it matters only if the devices before the failing one do not suffice. */
  readonly error: string | undefined;
}

export interface Supply {
  readonly offer: Offer;
  readonly usage: Usage;
  readonly work: Work;
}

/** The cost up to which evaluating a selector is not counted as work. Usual selectors cost less than 20. */
const freeCost = 200;
/** The number of devices whose inspection counts as one step. */
const devicesPerStep = 4;

/** Returns a selector that evaluates its expression only once for each device. */
const selectorFor = memoizeRecent(512, (expression: string) => {
  let evaluate: ReturnType<typeof compileDeviceSelector> | undefined;
  const results = new WeakMap<v1.Device, SelectorResult & { readonly driver: string }>();
  return ({ pool: { driver }, spec }: Device, work: Work): boolean | string => {
    const known = results.get(spec);
    if (known?.driver === driver) return known.matches;
    if (!evaluate) work.left -= expression.length;
    evaluate ??= compileDeviceSelector(expression);
    const result = evaluate(driver, spec);
    results.set(spec, { driver, ...result });
    work.left -= Math.max(0, result.cost - freeCost);
    return result.matches;
  };
});

/** Returns whether a device matches all selectors, or the error of the first selector that fails. */
function matcherOf(selectors: readonly v1.DeviceSelector[] = [], work: Work): (device: Device) => boolean | string {
  const compiled = selectors.map(({ cel }) => selectorFor(cel?.expression ?? ''));
  return (device) => {
    for (let i = 0; i < compiled.length && work.left >= 0; i++) {
      const matches = compiled[i]?.(device, work) ?? false;
      if (matches !== true) return matches && `selector #${i} on device ${device.id}: ${matches}`;
    }
    return work.left >= 0;
  };
}

const count = (number: number, noun: string): string => `${number} ${noun}${number === 1 ? '' : 's'}`;

/** Returns why a device that matches the request's selectors is not available for it, as a phrase such as `in use`. */
function obstacleTo({ device, consumption }: Candidate, request: Request, usage: Usage): string | undefined {
  const use = usage.of(device);
  if (use && device.spec.allowMultipleAllocations === true) {
    const exhausted = exhaustedCapacity(device.spec, consumption, (name) => use.consumed.get(name) ?? 0n);
    if (exhausted !== undefined) return `with too little ${exhausted} left`;
  }
  const isTaken = use && (use.owners > 0 || device.spec.allowMultipleAllocations !== true);
  if (isTaken && request.adminAccess !== true) return 'in use';
  const taint = device.taints.find((one) => !tolerates(request.tolerations ?? [], one));
  return taint && `with the untolerated taint ${taint.key}`;
}

function lackOfCapacity({ spec }: Device, { capacity }: Request): string {
  const name = unknownCapacity(capacity, spec);
  return name === undefined ? 'without the requested capacity' : `without a capacity named ${name}`;
}

/** The matches of a request among some devices of one pool. */
interface Scan {
  readonly list: readonly Candidate[];
  /** The number of the class's devices that each obstacle keeps from being candidates. */
  readonly obstacles: ReadonlyMap<string, number>;
  readonly classSize: number;
  /** The number of devices that would be candidates if they were free and untainted. */
  readonly suitable: number;
  readonly error: string | undefined;
}

function scan(
  devices: readonly Device[],
  request: Request,
  deviceClass: v1.DeviceClass,
  { usage, work }: Supply,
): Scan {
  const isOfClass = matcherOf(deviceClass.spec.selectors, work);
  const isSelected = matcherOf(request.selectors, work);
  const list: Candidate[] = [];
  work.left -= devices.length / devicesPerStep;
  const obstacles = new Map<string, number>();
  let [classSize, suitable] = [0, 0];
  for (const device of devices) {
    const ofClass = isOfClass(device);
    if (ofClass === false) continue;
    classSize++;
    const matches = ofClass === true ? isSelected(device) : `class ${deviceClass.metadata.name}: ${ofClass}`;
    if (typeof matches === 'string' && (request.allocationMode === 'All' || !usage.of(device)?.owners)) {
      return { list, obstacles, classSize, suitable, error: matches };
    }
    const consumption = matches === true ? consumptionOf(request.capacity, device.spec) : undefined;
    const candidate = consumption && { device, consumption };
    const obstacle = candidate
      ? obstacleTo(candidate, request, usage)
      : matches === true
        ? lackOfCapacity(device, request)
        : 'not matching the selectors';
    if (candidate) suitable++;
    if (obstacle !== undefined) obstacles.set(obstacle, (obstacles.get(obstacle) ?? 0) + 1);
    else if (candidate) list.push(candidate);
  }
  return { list, obstacles, classSize, suitable, error: undefined };
}

/** The latest scan of each pool's networked devices for each request. All nodes that can use them share it. */
const sharedScans = memoizedWeakly(
  (_pool: Pool) =>
    new WeakMap<Request, { readonly deviceClass: v1.DeviceClass; readonly version: number; readonly found: Scan }>(),
);

function scanPart(devices: readonly Device[], request: Request, deviceClass: v1.DeviceClass, supply: Supply): Scan {
  const pool = devices[0]?.pool;
  if (devices !== pool?.networked) return scan(devices, request, deviceClass, supply);
  const [known, version] = [sharedScans(pool).get(request), supply.usage.versionOf(pool)];
  if (known?.deviceClass === deviceClass && known.version === version) return known.found;
  const found = scan(devices, request, deviceClass, supply);
  if (supply.work.left >= 0) sharedScans(pool).set(request, { deviceClass, version, found });
  return found;
}

function describeLack(scans: readonly Scan[]): string {
  const counts = new Map([['free', 0]]);
  for (const [state, number] of scans.flatMap(({ list, obstacles }) => [
    ['free', list.length] as const,
    ...obstacles,
  ])) {
    counts.set(state, (counts.get(state) ?? 0) + number);
  }
  return [...counts].map(([state, number]) => `${number} ${state}`).join(', ');
}

export function findCandidates(request: Request, deviceClass: v1.DeviceClass, supply: Supply): Candidates {
  const scans: Scan[] = [];
  let list: readonly Candidate[] = [];
  let [classSize, suitable, error] = [0, 0, undefined as string | undefined];
  for (const devices of supply.offer.parts) {
    const found = scanPart(devices, request, deviceClass, supply);
    scans.push(found);
    if (found.list.length > 0) list = list.length === 0 ? found.list : list.concat(found.list);
    [classSize, suitable, error] = [classSize + found.classSize, suitable + found.suitable, found.error];
    if (error !== undefined) break;
  }
  const wantsAll = request.allocationMode === 'All';
  const needed = wantsAll ? Math.max(1, suitable) : (request.count ?? 1);
  const [unusable] = supply.offer.unusable;
  const isEnough = list.length >= needed && !(wantsAll && (unusable ?? error));
  if (isEnough) return { list, count: needed, classSize, lack: undefined, error };
  const wanted = `${wantsAll ? 'all devices' : count(needed, 'device')} of class ${deviceClass.metadata.name}`;
  const has = classSize === 0 ? 'none' : describeLack(scans);
  const pool = unusable ? `; pool ${unusable.key} ${unusable.problem}` : '';
  return { list, count: needed, classSize, lack: `needs ${wanted}, and it has ${has}${pool}`, error };
}
