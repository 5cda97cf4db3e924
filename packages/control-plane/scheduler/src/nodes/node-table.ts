/**
 * All nodes, in columns: a filter or a score is a loop over numbers. A row is a node; a column is an array that is
 * indexed by row. The table counts what the pods on a node ask for, those included that were only assumed to be there.
 *
 * A row can exist before its Node object does (a pod may be seen first) and outlive it; such a row is no candidate.
 *
 * Invariants: `requested` of a resource that a row offers is the sum over `podsOn(row)`; a pod is counted at most once;
 * `rows()` gives exactly the rows whose Node object is known; `changes` records every change that can affect a row or a
 * filter's answer about it.
 */
import { type Node, type Pod, type Taint, deepEqual } from '@flotilla/api';
import { assert, createBoundedMap } from '@flotilla/base';
import { AffinityTerms } from './affinity-terms.ts';
import { ImageIndex } from './image-index.ts';
import { PodCounts, type PodSelection, UsedClaims } from './pod-counts.ts';
import { type PodRequests, toColumnAmount, computePodRequests } from './pod-requests.ts';
import { type ResourceColumn, ResourceColumns } from './resource-columns.ts';
import { RowChanges } from './row-changes.ts';
import type { PodsByRow } from './row-counts.ts';
import { TopologyDomains } from './topology-domains.ts';

/** A pod that counts on a node. */
export interface Place {
  readonly key: string;
  readonly pod: Pod;
  readonly row: number;
  readonly requests: PodRequests;
}

/** Changes a table temporarily. The caller undoes each change with the opposite change. */
export interface Trial {
  add(place: Place): void;
  remove(place: Place): void;
}

interface Row {
  readonly name: string;
  /** Undefined while no Node object is known. */
  node: Node | undefined;
  readonly places: Set<Place>;
  podCapacity: number;
}

interface NodeMask {
  readonly nodesVersion: number;
  readonly bits: Uint8Array;
}

const noTaints: readonly Taint[] = [];
const keptMasks = 64;
/** A cluster has few topology labels, but a pod may name any number. */
const keptTopologyLabels = 256;

/** Whether all fields that scheduling reads are equal in both versions of a node, as they are after a heartbeat. */
function schedulesAlike(a: Node, b: Node): boolean {
  return (
    a.spec?.unschedulable === b.spec?.unschedulable &&
    deepEqual(a.spec?.taints, b.spec?.taints) &&
    deepEqual(a.metadata.labels, b.metadata.labels) &&
    deepEqual(a.status?.allocatable, b.status?.allocatable) &&
    deepEqual(a.status?.images, b.status?.images)
  );
}

/** All nodes and the pods on them. A node is a row. The members that are marked as internal are not for custom plugins. */
export class NodeTable {
  /** @internal */
  readonly changes = new RowChanges();
  /** The affinity terms of the pods that are placed. @internal */
  readonly terms = new AffinityTerms();
  /** @internal */
  readonly images = new ImageIndex();
  /** @internal */
  readonly claims = new UsedClaims();
  readonly #rowOf = new Map<string, number>();
  readonly #rows: (Row | undefined)[] = [];
  readonly #freeRows: number[] = [];
  readonly #resources = new ResourceColumns();
  readonly #places = new Map<string, Place>();
  readonly #counts = new PodCounts();
  readonly #domains = new Map<string, TopologyDomains>();
  readonly #masks = createBoundedMap<string, NodeMask>(keptMasks);
  #nodeCount = 0;
  #nodesVersion = 0;
  /** Trials may be nested. */
  #trials = 0;

  /** How many nodes are candidates. */
  get nodeCount(): number {
    return this.#nodeCount;
  }

  /** Rows are numbered from 0 to below `rowsEnd`; some are not candidates. */
  get rowsEnd(): number {
    return this.#rows.length;
  }

  /** Counts the Node changes that are relevant to scheduling. */
  get nodesVersion(): number {
    return this.#nodesVersion;
  }

  isCandidate(row: number): boolean {
    return this.#rows[row]?.node !== undefined;
  }

  /** The rows of all candidates. */
  *rows(): Generator<number> {
    for (let row = 0; row < this.#rows.length; row++) if (this.isCandidate(row)) yield row;
  }

  /** The row of a candidate by name. */
  rowOf(name: string): number | undefined {
    const row = this.#rowOf.get(name);
    return row === undefined || !this.isCandidate(row) ? undefined : row;
  }

  nameOf(row: number): string {
    return this.#row(row).name;
  }

  /** The Node object of a candidate's row. */
  node(row: number): Node {
    const { node, name } = this.#row(row);
    assert(node !== undefined, `node ${name} is no candidate`);
    return node;
  }

  taints(row: number): readonly Taint[] {
    return this.node(row).spec?.taints ?? noTaints;
  }

  /** The column of a resource; undefined when no node has offered it. */
  resource(name: string): ResourceColumn | undefined {
    return this.#resources.get(name);
  }

  podCount(row: number): number {
    return this.#rows[row]?.places.size ?? 0;
  }

  podCapacity(row: number): number {
    return this.#rows[row]?.podCapacity ?? 0;
  }

  /** Every pod that is accounted to a node. */
  placed(): Iterable<Place> {
    return this.#places.values();
  }

  /** The pods accounted to a row. */
  podsOn(row: number): ReadonlySet<Place> {
    return this.#row(row).places;
  }

  /** The node that a pod is accounted to. @param key the pod's `namespace/name` */
  placeOf(key: string): string | undefined {
    const place = this.#places.get(key);
    return place && this.#rows[place.row]?.name;
  }

  /** Row → its number of selected pods. Valid until the table changes. @internal */
  countsOf(selection: PodSelection): PodsByRow {
    return this.#counts.of(selection, this.#places.values());
  }

  /** The domains of a topology label. Valid until the table changes. @internal */
  domains(label: string): TopologyDomains {
    const known = this.#domains.get(label);
    // Rebuild the domains when there are too many, or the names of deleted nodes would pile up.
    if (known && known.size <= 2 * this.#rows.length + 64) return known;
    if (this.#domains.size >= keptTopologyLabels) this.#domains.clear();
    const made = new TopologyDomains(label);
    for (const row of this.rows()) made.set(row, this.node(row).metadata.labels);
    this.#domains.set(label, made);
    return made;
  }

  /** Row → 1 where the Node object passes. @param key the same for equal predicates, different for others */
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

  /** @returns whether the pod was accounted to any node. @internal */
  removePod(key: string): boolean {
    const place = this.#places.get(key);
    if (!place) return false;
    this.#count(place, -1);
    this.#releaseIfEmpty(place.row);
    return true;
  }

  /**
   * Runs a function that temporarily removes or adds pods on rows to see how a filter would decide. These are not
   * reported as changes. The function must leave the table as it found it.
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
    if (this.#trials === 0) this.changes.add(place.row);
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
