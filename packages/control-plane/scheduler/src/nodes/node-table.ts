/**
 * The node table stores all nodes in columnar form, so that filtering and scoring are loops over arrays of numbers.
 * Each node is a row, and each column is an array indexed by row. The table also sums the resource requests of the pods
 * on each node, including assumed pods whose binding is not yet confirmed.
 *
 * A row can exist before its Node object is seen (a pod may be seen first) and after the Node is deleted. Only a row
 * that has a Node object is a candidate for scheduling.
 *
 * Invariants:
 * - For each resource that a row offers, `requested` is the sum over `podsOn(row)`.
 * - A pod is counted at most once.
 * - `rows()` yields exactly the rows that have a Node object.
 * - `changes` records every change that can affect a row or a filter's result for that row.
 */
import { type Node, type Pod, type Taint, deepEqual } from '@flotilla/api';
import { assert, createBoundedMap } from '@flotilla/base';
import { type DevicePlan, DeviceTable } from './device-table.ts';
import type { Affected } from '../devices/inventory.ts';
import { type Pool, reaches } from '../devices/pool.ts';
import { AffinityTerms } from './affinity-terms.ts';
import { GroupTable } from './group-table.ts';
import { ImageIndex } from './image-index.ts';
import { PodCounts, type PodSelection, UsedClaims } from './pod-counts.ts';
import { type PodRequests, toColumnAmount, computePodRequests } from './pod-requests.ts';
import { type ResourceColumn, ResourceColumns } from './resource-columns.ts';
import { RowChanges } from './row-changes.ts';
import type { PodsByRow } from './row-counts.ts';
import { TopologyDomains } from './topology-domains.ts';

/** A pod that is accounted to a node, with the node's row and the pod's resource requests. */
export interface Place {
  readonly key: string;
  readonly pod: Pod;
  readonly row: number;
  readonly requests: PodRequests;
  /** The devices that the pod holds until it is bound. @internal */
  readonly devices?: DevicePlan | undefined;
}

/**
 * Temporarily adds pods to or removes pods from the node table. The caller must undo each `add` with `remove`, and vice
 * versa.
 */
export interface Trial {
  add(place: Place): void;
  remove(place: Place): void;
}

interface Row {
  readonly name: string;
  /** The Node object, or undefined if it has not been seen yet or was deleted. */
  node: Node | undefined;
  readonly places: Set<Place>;
  podCapacity: number;
}

interface NodeMask {
  readonly nodesVersion: number;
  readonly bits: Uint8Array;
}

interface LabelRows {
  readonly nodesVersion: number;
  readonly rows: ReadonlyMap<string, readonly number[]>;
}

const noTaints: readonly Taint[] = [];
const keptMasks = 64;
/**
 * The maximum number of topology labels whose domains are cached. A cluster normally uses only a few, but pods can
 * refer to arbitrarily many.
 */
const keptTopologyLabels = 256;

/**
 * Returns true if two versions of a Node are equal in all fields that scheduling reads, as is the case after a
 * heartbeat.
 */
function schedulesAlike(a: Node, b: Node): boolean {
  return (
    a.spec?.unschedulable === b.spec?.unschedulable &&
    deepEqual(a.spec?.taints, b.spec?.taints) &&
    deepEqual(a.metadata.labels, b.metadata.labels) &&
    deepEqual(a.status?.allocatable, b.status?.allocatable) &&
    deepEqual(a.status?.declaredFeatures, b.status?.declaredFeatures) &&
    deepEqual(a.status?.images, b.status?.images)
  );
}

/**
 * Holds all nodes and the pods on them. Each node is identified by a row number. Custom plugins must not use the
 * members that are marked as internal.
 */
export class NodeTable {
  /** @internal */
  readonly changes = new RowChanges();
  /** The affinity and anti-affinity terms of the placed pods. @internal */
  readonly terms = new AffinityTerms();
  /** @internal */
  readonly images = new ImageIndex();
  /** @internal */
  readonly claims = new UsedClaims();
  /** @internal */
  readonly devices = new DeviceTable((affected) => this.#devicesChanged(affected));
  /** @internal */
  readonly groups = new GroupTable();
  readonly #poolRows = new WeakMap<Pool, { readonly nodesVersion: number; readonly rows: readonly number[] }>();
  readonly #rowOf = new Map<string, number>();
  readonly #rows: (Row | undefined)[] = [];
  readonly #freeRows: number[] = [];
  readonly #resources = new ResourceColumns();
  readonly #places = new Map<string, Place>();
  readonly #counts = new PodCounts();
  readonly #domains = new Map<string, TopologyDomains>();
  readonly #masks = createBoundedMap<string, NodeMask>(keptMasks);
  readonly #rowsByLabel = createBoundedMap<string, LabelRows>(keptMasks);
  #nodeCount = 0;
  #nodesVersion = 0;
  /** The number of `tryOut` calls in progress. It is a counter because the calls can be nested. */
  #trials = 0;

  /** The number of rows that have a Node object and so are candidates for scheduling. */
  get nodeCount(): number {
    return this.#nodeCount;
  }

  /** The exclusive upper bound of row numbers, which start at 0. Some rows in this range may have no Node object. */
  get rowsEnd(): number {
    return this.#rows.length;
  }

  /** A counter that increases with every Node change that is relevant to scheduling. */
  get nodesVersion(): number {
    return this.#nodesVersion;
  }

  isCandidate(row: number): boolean {
    return this.#rows[row]?.node !== undefined;
  }

  /** Yields every row that has a Node object. */
  *rows(): Generator<number> {
    for (let row = 0; row < this.#rows.length; row++) if (this.isCandidate(row)) yield row;
  }

  /** Returns the row of the node with this name, or undefined if the table has no such Node object. */
  rowOf(name: string): number | undefined {
    const row = this.#rowOf.get(name);
    return row === undefined || !this.isCandidate(row) ? undefined : row;
  }

  nameOf(row: number): string {
    return this.#row(row).name;
  }

  /** Returns the Node object in a row. The row must have one (see `isCandidate`). */
  node(row: number): Node {
    const { node, name } = this.#row(row);
    assert(node !== undefined, `node ${name} is no candidate`);
    return node;
  }

  taints(row: number): readonly Taint[] {
    return this.node(row).spec?.taints ?? noTaints;
  }

  /** Returns the column for a resource, or undefined if no node has ever offered the resource. */
  resource(name: string): ResourceColumn | undefined {
    return this.#resources.get(name);
  }

  podCount(row: number): number {
    return this.#rows[row]?.places.size ?? 0;
  }

  podCapacity(row: number): number {
    return this.#rows[row]?.podCapacity ?? 0;
  }

  /** Returns all pods that are accounted to any node. */
  placed(): Iterable<Place> {
    return this.#places.values();
  }

  /** Returns the pods that are accounted to the node in `row`. */
  podsOn(row: number): ReadonlySet<Place> {
    return this.#row(row).places;
  }

  /**
   * Returns the name of the node that a pod is accounted to, if any.
   * @param key the pod's `namespace/name`
   */
  placeOf(key: string): string | undefined {
    const place = this.#places.get(key);
    return place && this.#rows[place.row]?.name;
  }

  /** @internal */
  place(key: string): Place | undefined {
    return this.#places.get(key);
  }

  /**
   * Returns the number of pods that match `selection` on each row. The result is valid until the table changes.
   * @internal
   */
  countsOf(selection: PodSelection): PodsByRow {
    return this.#counts.of(selection, this.#places.values());
  }

  /** Returns the topology domains for a node label. The result is valid until the table changes. @internal */
  domains(label: string): TopologyDomains {
    const known = this.#domains.get(label);
    // Rebuild the cached topology domains once they far outnumber the nodes. Otherwise the domains of deleted nodes
    // would accumulate.
    if (known && known.size <= 2 * this.#rows.length + 64) return known;
    if (this.#domains.size >= keptTopologyLabels) this.#domains.clear();
    const made = new TopologyDomains(label);
    for (const row of this.rows()) made.set(row, this.node(row).metadata.labels);
    this.#domains.set(label, made);
    return made;
  }

  /** Returns the rows of the nodes that have each value of a label. The result is cached until a Node changes. @internal */
  rowsByLabel(label: string): ReadonlyMap<string, readonly number[]> {
    const known = this.#rowsByLabel.get(label);
    if (known?.nodesVersion === this.#nodesVersion) return known.rows;
    const rows = new Map<string, number[]>();
    for (const row of this.rows()) {
      const { labels = {} } = this.node(row).metadata;
      const value = Object.hasOwn(labels, label) ? labels[label] : undefined;
      if (value !== undefined && !rows.get(value)?.push(row)) rows.set(value, [row]);
    }
    this.#rowsByLabel.set(label, { nodesVersion: this.#nodesVersion, rows });
    return rows;
  }

  /**
   * Returns an array, indexed by row, that holds 1 for each Node that satisfies `passes` and 0 otherwise. The result is
   * cached until a Node changes.
   * @param key the cache key, which must uniquely identify the predicate
   */
  mask(key: string, passes: (node: Node) => boolean): Uint8Array {
    const known = this.#masks.get(key);
    if (known?.nodesVersion === this.#nodesVersion) return known.bits;
    const bits = new Uint8Array(this.#rows.length);
    for (const row of this.rows()) bits[row] = passes(this.node(row)) ? 1 : 0;
    this.#masks.set(key, { nodesVersion: this.#nodesVersion, bits });
    return bits;
  }

  /** Adds a node, or updates it. @internal */
  putNode(node: Node): void {
    const number = this.#rowFor(node.metadata.name);
    const row = this.#row(number);
    const old = row.node;
    row.node = node;
    if (!old) this.#nodeCount++;
    else if (schedulesAlike(old, node)) return;
    const { pods: capacity = '0', ...allocatable } = node.status?.allocatable ?? {};
    row.podCapacity = toColumnAmount('pods', capacity);
    this.#resources.setAllocatable(number, allocatable);
    this.#resources.recount(number, row.places);
    this.#nodeChanged(number, node);
  }

  /** @internal */
  removeNode(name: string): void {
    const number = this.#rowOf.get(name);
    if (number === undefined || !this.isCandidate(number)) return;
    this.#row(number).node = undefined;
    this.#nodeCount--;
    this.#nodeChanged(number, undefined);
    this.#releaseIfEmpty(number);
  }

  /** Accounts a pod to a node, moving it from any other. @internal @param key the pod's `namespace/name` */
  putPod(key: string, pod: Pod, node: string): void {
    this.removePod(key);
    this.#count({ key, pod, row: this.#rowFor(node), requests: computePodRequests(pod) }, 1);
  }

  /**
   * Removes a pod from the node that it is accounted to. @internal
   * @returns whether the pod was accounted to any node
   */
  removePod(key: string): boolean {
    const place = this.#places.get(key);
    if (!place) return false;
    this.#count(place, -1);
    this.#releaseIfEmpty(place.row);
    return true;
  }

  /** Accounts a pod that is not in the table to an existing row. @internal */
  add(place: Place): void {
    this.#count(place, 1);
  }

  /** Undoes `add`. Unlike `removePod`, it keeps the row of a deleted node, so the place can be added again. @internal */
  remove(place: Place): void {
    this.#count(place, -1);
  }

  /**
   * Calls `run`, which may temporarily add or remove pods to test how the filters would decide. These modifications are
   * not recorded in `changes`. `run` must restore the table before it returns.
   * @internal
   */
  tryOut<T>(run: (trial: Trial) => T): T {
    this.#trials++;
    const before = this.#places.size;
    try {
      return run({ remove: (place) => this.#count(place, -1), add: (place) => this.#count(place, 1) });
    } finally {
      this.#trials--;
      assert(this.#places.size === before, 'a trial must put every pod back');
    }
  }

  #count(place: Place, sign: 1 | -1): void {
    const { places } = this.#row(place.row);
    if (sign === 1) {
      this.#places.set(place.key, place);
      places.add(place);
    } else {
      this.#places.delete(place.key);
      places.delete(place);
    }
    const wasExact = this.#resources.count(place.row, place.requests, sign);
    if (!wasExact && sign === -1) this.#resources.recount(place.row, places);
    this.#counts.count(place, sign);
    this.terms.count(place, sign);
    this.claims.count(place.pod, sign);
    this.devices.count(place.pod, place.devices, sign);
    this.groups.count(place, sign);
    if (this.#trials === 0) this.changes.add(place.row);
  }

  #devicesChanged(affected: Affected | Pool): void {
    if (this.#trials > 0) return;
    if (!affected) return this.changes.addAll();
    const rows = 'networked' in affected ? this.#rowsNear(affected) : Array.from(affected, (name) => this.rowOf(name));
    for (const row of rows) if (row !== undefined) this.changes.add(row);
  }

  /** Returns the rows of the nodes that can use some device of a pool. */
  #rowsNear(pool: Pool): readonly number[] {
    const known = this.#poolRows.get(pool);
    if (known?.nodesVersion === this.#nodesVersion) return known.rows;
    const selections = [...pool.reaches];
    const rows = [...this.rows()].filter(
      (row) => pool.local.has(this.nameOf(row)) || selections.some((reach) => reaches(reach, this.node(row))),
    );
    this.#poolRows.set(pool, { nodesVersion: this.#nodesVersion, rows });
    return rows;
  }

  #nodeChanged(row: number, node: Node | undefined): void {
    this.#nodesVersion++;
    this.changes.add(row);
    for (const domains of this.#domains.values()) domains.set(row, node?.metadata.labels);
    this.images.set(row, node?.status?.images);
  }

  #row(number: number): Row {
    const row = this.#rows[number];
    assert(row !== undefined, `the node table has no row ${number}`);
    return row;
  }

  #rowFor(name: string): number {
    const known = this.#rowOf.get(name);
    if (known !== undefined) return known;
    const number = this.#freeRows.pop() ?? this.#rows.length;
    this.#rowOf.set(name, number);
    this.#rows[number] = { name, node: undefined, places: new Set(), podCapacity: 0 };
    this.#resources.reserve(number);
    return number;
  }

  #releaseIfEmpty(number: number): void {
    const row = this.#row(number);
    if (row.node || row.places.size > 0) return;
    this.#rowOf.delete(row.name);
    this.#rows[number] = undefined;
    this.#resources.clear(number);
    this.#freeRows.push(number);
  }
}
