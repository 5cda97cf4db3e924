/**
 * The inventory holds the cluster's ResourceSlices, DeviceTaintRules and DeviceClasses, and answers which devices a
 * node can use. Pools are rebuilt only when they are next read, so publishing a pool of many slices takes linear time.
 */
import { type Node, deepEqual, type resourceV1 as v1 } from '@flotilla/api';
import { type Device, type Pool, buildPool, poolKeyOf, reaches } from './pool.ts';

/** The devices that one node can use, in the order in which the allocator tries them. */
export interface Offer {
  /** Each part has devices of one pool. If they are all of the pool's networked devices, it is that very array. */
  readonly parts: readonly (readonly Device[])[];
  /** The number of devices. */
  readonly size: number;
  /** The incomplete or invalid pools whose devices the node could otherwise use. */
  readonly unusable: readonly Pool[];
}

/** The names of the nodes that a change affects, or undefined if it may affect any node. */
export type Affected = Iterable<string> | undefined;

/** The prefix of the extended resource that every DeviceClass backs. */
const implicitPrefix = 'deviceclass.resource.kubernetes.io/';

const byPreference = (a: Pool, b: Pool): number =>
  Number(a.hasBindingConditions) - Number(b.hasBindingConditions) ||
  (a.driver === b.driver ? (a.name < b.name ? -1 : 1) : a.driver < b.driver ? -1 : 1);

export class Inventory {
  readonly #slices = new Map<string, Map<string, v1.ResourceSlice>>();
  readonly #rules = new Map<string, v1.DeviceTaintRule>();
  readonly #classes = new Map<string, v1.DeviceClass>();
  /** Maps each explicit `extendedResourceName` to its class. Undefined if it must be rebuilt. */
  #backers: Map<string, v1.DeviceClass> | undefined;
  readonly #pools = new Map<string, Pool>();
  readonly #stale = new Set<string>();
  readonly #localPools = new Map<string, Set<Pool>>();
  readonly #networkedPools = new Set<Pool>();
  #offers = new WeakMap<Node, Offer>();
  #classesVersion = 0;
  readonly #onChange: (affected: Affected) => void;

  constructor(onChange: (affected: Affected) => void) {
    this.#onChange = onChange;
  }

  /** A counter that increases with every change of a DeviceClass. */
  get classesVersion(): number {
    return this.#classesVersion;
  }

  get hasClasses(): boolean {
    return this.#classes.size > 0;
  }

  deviceClass(name: string): v1.DeviceClass | undefined {
    return this.#classes.get(name);
  }

  /** Returns the class that backs an extended resource. Of several, the newest wins, and then the first by name. */
  classBacking(resource: string): v1.DeviceClass | undefined {
    if (resource.startsWith(implicitPrefix)) return this.#classes.get(resource.slice(implicitPrefix.length));
    this.#backers ??= new Map(
      [...this.#classes.values()]
        .sort(
          ({ metadata: a }, { metadata: b }) =>
            (a.creationTimestamp ?? '').localeCompare(b.creationTimestamp ?? '') || (a.name < b.name ? 1 : -1),
        )
        .flatMap((one) => (one.spec.extendedResourceName ? [[one.spec.extendedResourceName, one] as const] : [])),
    );
    return this.#backers.get(resource);
  }

  /** Adds or replaces a class, or removes it if `deviceClass` is undefined. */
  setClass(name: string, deviceClass: v1.DeviceClass | undefined): void {
    if (deviceClass) this.#classes.set(name, deviceClass);
    else this.#classes.delete(name);
    this.#backers = undefined;
    this.#classesVersion++;
    this.#onChange(undefined);
  }

  /** Adds or replaces a rule, or removes it if `rule` is undefined. */
  setRule(name: string, rule: v1.DeviceTaintRule | undefined): void {
    const old = this.#rules.get(name);
    if (deepEqual(old?.spec, rule?.spec)) return;
    if (rule) this.#rules.set(name, rule);
    else this.#rules.delete(name);
    for (const key of this.#slices.keys()) this.#stale.add(key);
    this.#onChange(undefined);
  }

  putSlice(slice: v1.ResourceSlice): void {
    const key = poolKeyOf(slice.spec.driver, slice.spec.pool.name);
    const slices = this.#slices.get(key) ?? new Map<string, v1.ResourceSlice>();
    this.#slices.set(key, slices.set(slice.metadata.name, slice));
    this.#poolChanged(key, slices);
  }

  removeSlice({ metadata, spec }: v1.ResourceSlice): void {
    const key = poolKeyOf(spec.driver, spec.pool.name);
    const slices = this.#slices.get(key);
    if (!slices) return;
    this.#poolChanged(key, slices);
    slices.delete(metadata.name);
    if (slices.size === 0) this.#slices.delete(key);
  }

  pool(key: string): Pool | undefined {
    this.#rebuildStalePools();
    return this.#pools.get(key);
  }

  offerOn(node: Node): Offer {
    this.#rebuildStalePools();
    const known = this.#offers.get(node);
    if (known) return known;
    const { name } = node.metadata;
    const pools = [...new Set([...(this.#localPools.get(name) ?? []), ...this.#networkedPools])].sort(byPreference);
    const offer = { parts: [] as (readonly Device[])[], size: 0, unusable: [] as Pool[] };
    for (const pool of pools) {
      const near = new Set([...pool.reaches].filter((reach) => reaches(reach, node)));
      if (near.size === 0 && !pool.local.has(name)) continue;
      const networked =
        near.size === pool.reaches.size ? pool.networked : pool.networked.filter(({ reach }) => near.has(reach));
      const parts = [pool.local.get(name) ?? [], networked].filter((part) => part.length > 0);
      if (pool.problem !== undefined && parts.length > 0) offer.unusable.push(pool);
      for (const part of pool.problem === undefined ? parts : []) {
        offer.parts.push(part);
        offer.size += part.length;
      }
    }
    this.#offers.set(node, offer);
    return offer;
  }

  #poolChanged(key: string, slices: ReadonlyMap<string, v1.ResourceSlice>): void {
    this.#stale.add(key);
    // A slice decides whether the rest of its pool is complete and current. A slice's node is immutable.
    const names = new Set<string>();
    for (const { spec } of slices.values())
      if (!spec.nodeName || names.add(spec.nodeName).size > 1) return this.#onChange(undefined);
    this.#onChange(names);
  }

  #rebuildStalePools(): void {
    if (this.#stale.size === 0) return;
    const rules = [...this.#rules.values()];
    for (const key of this.#stale) {
      const [old, slices] = [this.#pools.get(key), this.#slices.get(key)];
      if (old) this.#remove(old);
      if (slices) this.#add(buildPool([...slices.values()], rules));
    }
    this.#stale.clear();
    this.#offers = new WeakMap();
  }

  #add(pool: Pool): void {
    this.#pools.set(pool.key, pool);
    if (pool.networked.length > 0) this.#networkedPools.add(pool);
    for (const node of pool.local.keys())
      this.#localPools.set(node, (this.#localPools.get(node) ?? new Set()).add(pool));
  }

  #remove(pool: Pool): void {
    this.#pools.delete(pool.key);
    this.#networkedPools.delete(pool);
    for (const node of pool.local.keys()) {
      const pools = this.#localPools.get(node);
      if (pools?.delete(pool) && pools.size === 0) this.#localPools.delete(node);
    }
  }
}
