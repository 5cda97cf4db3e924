/** Builds a resource pool, the allocator's view of one driver's devices, from the pool's ResourceSlices. */
import { type Node, type NodeSelector, parseQuantity, type resourceV1 as v1, selectorMatcher } from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';

/** The nodes that can use a slice or a device. If both fields are undefined, all nodes can. */
export interface Reach {
  readonly nodeName?: string | undefined;
  readonly nodeSelector?: NodeSelector | undefined;
}

/** Maps `counterSet/counter`, or the name of a capacity, to an amount in nano-units. */
export type Amounts = ReadonlyMap<string, bigint>;

export interface Device {
  /** `driver/pool/device` */
  readonly id: string;
  readonly pool: Pool;
  readonly spec: v1.Device;
  readonly reach: Reach;
  /** The taints that prevent an allocation, from the slice and from DeviceTaintRules. */
  readonly taints: readonly v1.DeviceTaint[];
  /** The shared counters that the device consumes while it is allocated. */
  readonly counters: Amounts;
}

export interface Pool {
  /** `driver/pool` */
  readonly key: string;
  readonly driver: string;
  readonly name: string;
  /** Why no device of the pool can be allocated, as the end of a sentence. */
  readonly problem: string | undefined;
  readonly counters: Amounts;
  /** All devices, by name. */
  readonly devices: ReadonlyMap<string, Device>;
  /** Maps a node's name to the devices that only this node can use. */
  readonly local: ReadonlyMap<string, readonly Device[]>;
  /** The devices that a node selector or `allNodes` offers to several nodes. */
  readonly networked: readonly Device[];
  /** The distinct `reach` objects of the networked devices. */
  readonly reaches: ReadonlySet<Reach>;
  readonly hasBindingConditions: boolean;
}

export const poolKeyOf = (driver: string, pool: string): string => `${driver}/${pool}`;
export const nanosOf = (quantity: string): bigint => parseQuantity(quantity).nanos;

const matcherOf = memoizedWeakly(selectorMatcher);

export function reaches({ nodeName, nodeSelector }: Reach, node: Node): boolean {
  if (nodeName) return nodeName === node.metadata.name;
  return !nodeSelector || matcherOf(nodeSelector)(node);
}

const noAmounts: Amounts = new Map();

function counterAmounts(
  sets: readonly { readonly name: string; readonly counters?: v1.CounterSet['counters'] }[],
): Amounts {
  if (sets.length === 0) return noAmounts;
  return new Map(
    sets.flatMap(({ name, counters = {} }) =>
      Object.entries(counters).map(([counter, { value }]) => [`${name}/${counter}`, nanosOf(value)] as const),
    ),
  );
}

function firstDuplicate(names: readonly string[]): string | undefined {
  const seen = new Set<string>();
  return names.find((name) => seen.size === seen.add(name).size);
}

function problemOf(slices: readonly v1.ResourceSliceSpec[], { devices, counters }: Pool): string | undefined {
  const expected = slices[0]?.pool.resourceSliceCount;
  if (slices.length !== expected) return `has ${slices.length} of its ${expected} ResourceSlices`;
  const device = firstDuplicate(slices.flatMap((slice) => slice.devices ?? []).map(({ name }) => name));
  if (device !== undefined) return `has two devices named ${device}`;
  const set = firstDuplicate(slices.flatMap(({ sharedCounters = [] }) => sharedCounters.map(({ name }) => name)));
  if (set !== undefined) return `has two counter sets named ${set}`;
  const unknown = [...devices.values()]
    .flatMap((one) => [...one.counters.keys()])
    .find((counter) => !counters.has(counter));
  return unknown === undefined ? undefined : `lacks the counter ${unknown}, which one of its devices consumes`;
}

function taintsOf(slice: v1.ResourceSliceSpec, device: v1.Device, rules: readonly v1.DeviceTaintRule[]) {
  const selects = ({ spec: { deviceSelector: selector } }: v1.DeviceTaintRule): boolean =>
    selector !== undefined &&
    (selector.driver ?? slice.driver) === slice.driver &&
    (selector.pool ?? slice.pool.name) === slice.pool.name &&
    (selector.device ?? device.name) === device.name;
  return [...(device.taints ?? []), ...rules.filter(selects).map(({ spec }) => spec.taint)].filter(
    ({ effect }) => effect === 'NoSchedule' || effect === 'NoExecute',
  );
}

/**
 * Builds a pool from the slices of its newest generation.
 * @param all at least one slice, all with the same driver and pool name
 */
export function buildPool(all: readonly v1.ResourceSlice[], rules: readonly v1.DeviceTaintRule[]): Pool {
  const newest = all.reduce((most, { spec }) => Math.max(most, spec.pool.generation), -Infinity);
  const slices = all
    .filter(({ spec }) => spec.pool.generation === newest)
    .sort((a, b) => (a.metadata.name < b.metadata.name ? -1 : 1))
    .map(({ spec }) => spec);
  const [driver, name] = [slices[0]?.driver ?? '', slices[0]?.pool.name ?? ''];
  const pool = {
    key: poolKeyOf(driver, name),
    driver,
    name,
    problem: undefined as string | undefined,
    counters: counterAmounts(slices.flatMap(({ sharedCounters = [] }) => sharedCounters)),
    devices: new Map<string, Device>(),
    local: new Map<string, Device[]>(),
    networked: [] as Device[],
    reaches: new Set<Reach>(),
    hasBindingConditions: false,
  };
  for (const slice of slices) {
    for (const spec of slice.devices ?? []) {
      const reach: Reach = slice.perDeviceNodeSelection === true ? spec : slice;
      const consumed = (spec.consumesCounters ?? []).map(({ counterSet, counters }) => ({
        name: counterSet,
        counters,
      }));
      const taints = taintsOf(slice, spec, rules);
      const device = { id: `${pool.key}/${spec.name}`, pool, spec, reach, taints, counters: counterAmounts(consumed) };
      pool.devices.set(spec.name, device);
      pool.hasBindingConditions ||= spec.bindingConditions !== undefined;
      if (!reach.nodeName) {
        pool.networked.push(device);
        pool.reaches.add(reach);
      } else if (!pool.local.get(reach.nodeName)?.push(device)) pool.local.set(reach.nodeName, [device]);
    }
  }
  pool.problem = problemOf(slices, pool);
  return pool;
}
