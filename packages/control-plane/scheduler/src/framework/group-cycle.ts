/**
 * Places the pending pods of a PodGroup in one synchronous step: either enough of them enter the node table, or none
 * does. Like Kubernetes, it places one pod after the other and never moves one to make room for the next. It may therefore
 * miss a placement of pods that differ.
 */
import type { Pod, PodGroup } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { minCountOf, topologyKeyOf } from '../nodes/group-table.ts';
import type { NodeTable, Place } from '../nodes/node-table.ts';
import { computePodRequests } from '../nodes/pod-requests.ts';
import { firstRowsOfTied } from './tied-pods.ts';
import { nearestMiss } from './nearest-miss.ts';
import { diagnosisOfAll } from './diagnosis.ts';
import type { GroupSearch, RunTrial } from './group-search.ts';
import type { Nominations } from './nominations.ts';
import type { GroupPostFilterResult, Placement } from './plugin.ts';
import type { Profile } from './profile.ts';
import type { Diagnosis } from './rejection.ts';
import { Reservations } from './reservations.ts';
import type { SchedulingCycles } from './scheduling-cycle.ts';

/** The node that a pod should take if it fits there. */
export interface Wish {
  readonly node: string;
  /** The ids of its devices. */
  readonly devices?: ReadonlySet<string> | undefined;
}

export interface GroupDemand {
  readonly group: PodGroup;
  readonly pods: readonly Pod[];
  /** The number of `pods` that must be placed, at least 1. */
  readonly needed: number;
  /** The wishes, by the pod's key. A pod without one wishes for its nominated node. */
  readonly wishes?: ReadonlyMap<string, Wish> | undefined;
  /** If true, a pod is placed only where it wishes. */
  readonly isStrict?: boolean | undefined;
  /** Limits the time of the search. Default: no limit. @internal */
  readonly search?: GroupSearch | undefined;
}

/** The first pod of a group that found no node, and why. */
export interface Miss {
  readonly pod: Pod;
  readonly diagnosis: Diagnosis;
  /** The change that would make the pod fit beside the others. */
  readonly hint: string | undefined;
}

export interface GroupResult {
  /** If true, `places` are in the node table and reserved. Otherwise they are the most that fit. */
  readonly fits: boolean;
  readonly places: readonly Place[];
  readonly miss: Miss | undefined;
  /** The value of the topology label on the nodes of `places`. */
  readonly domain: string | undefined;
}

export interface GroupCycleInput {
  readonly nodes: NodeTable;
  readonly profile: Profile;
  readonly nominations: Nominations;
  readonly cycles: SchedulingCycles;
}

const paused: GroupResult = { fits: false, places: [], miss: undefined, domain: undefined };

const needsNeighbors = ({ spec }: Pod): number =>
  Number(spec.affinity?.podAffinity?.requiredDuringSchedulingIgnoredDuringExecution !== undefined);
const claimCount = ({ spec }: Pod): number => spec.resourceClaims?.length ?? 0;
const cpuOf = (pod: Pod): number => computePodRequests(pod).requests.get('cpu') ?? 0;

/** Puts large pods before the small ones that could fill their nodes, and last the pods that need others near them. */
const hardestFirst = (a: Pod, b: Pod): number =>
  needsNeighbors(a) - needsNeighbors(b) || claimCount(b) - claimCount(a) || cpuOf(b) - cpuOf(a);

/**
 * Returns how many pods must be placed at once, of the `lacking` that a group is short of its `minCount`. A pod that has
 * `succeeded` may get no successor, so the group does not wait for one. Successors that are `ready` do start together.
 */
export const quorum = ({
  lacking,
  ready,
  succeeded,
}: Readonly<Record<'lacking' | 'ready' | 'succeeded', number>>): number =>
  Math.min(lacking, Math.max(ready, lacking - succeeded));

export class GroupCycle {
  /** False if the profile has disabled GangScheduling, so that it schedules each pod alone. */
  readonly isEnabled: boolean;
  readonly reservations: Reservations;
  readonly #input: GroupCycleInput;

  constructor(input: GroupCycleInput) {
    this.#input = input;
    this.reservations = new Reservations(input.profile);
    this.isEnabled = input.profile.plugins.some(({ plugin }) => plugin.name === 'GangScheduling');
  }

  /** Returns how many pods a group is short of its `minCount`. Further pods are scheduled alone. */
  lacking(group: PodGroup): number {
    return minCountOf(group) - this.#input.nodes.groups.placed(keyOf(group)).size;
  }

  /** Returns the `quorum` of a group that has `ready` pods to schedule, such as `member`. */
  needed(group: PodGroup, member: Pod, ready: number): number {
    const succeeded = this.#input.nodes.groups.succeededPeers(member);
    return quorum({ lacking: this.lacking(group), ready, succeeded });
  }

  /** Places as many of the pods as fit, if that is enough. */
  place(demand: GroupDemand): GroupResult {
    const { search } = demand;
    if (search?.isPaused) return paused;
    const runTrial: RunTrial = search?.beginPlacement() ?? ((_key, trial) => trial());
    const wishes = this.#wishesOf(demand);
    return this.#input.nominations.without(demand.pods.map(keyOf), () => {
      const unwished = (pod: Pod): number => Number(!wishes.has(keyOf(pod)));
      const pods = demand.pods.toSorted((a, b) => unwished(a) - unwished(b) || hardestFirst(a, b));
      const ordered = { ...demand, pods, wishes };
      const domains = this.#domainsFor(ordered);
      let best = { domain: domains[0], count: -1 };
      for (const domain of domains.length > 1 ? domains : []) {
        const outcome = runTrial(`in ${domain}`, () => this.#placeAllIn(domain, ordered));
        if (typeof outcome !== 'number') return outcome;
        if (outcome > best.count) best = { domain, count: outcome };
      }
      if (search?.isPaused) return paused;
      const result = this.#placeIn(best.domain, ordered, { explains: true });
      const startsAnew = !result.fits && !demand.isStrict && result.places.length > 0;
      return (startsAnew ? this.#placeTied(ordered, domains.length > 0, runTrial) : undefined) ?? result;
    });
  }

  /** Places all of the pods in a domain, or else places none and returns how many fit. */
  #placeAllIn(domain: string, demand: GroupDemand): GroupResult | number {
    const result = this.#placeIn(domain, demand, { explains: false });
    if (result.fits && result.places.length === demand.pods.length) return result;
    if (result.fits) this.drop(result.places);
    return result.places.length;
  }

  /** Starts from other nodes, if the node of the first pod decides where the others can go. */
  #placeTied(demand: GroupDemand, choosesDomain: boolean, runTrial: RunTrial): GroupResult | undefined {
    const { nodes } = this.#input;
    const countFitting = (row: number): number =>
      runTrial(`on ${nodes.nameOf(row)}`, () => this.#countFitting(demand.pods, row));
    for (const row of firstRowsOfTied(demand, nodes, countFitting)) {
      const { name, labels } = nodes.node(row).metadata;
      const domain = choosesDomain ? labels?.[topologyKeyOf(demand.group) ?? ''] : undefined;
      const outcome = runTrial(`from ${name}`, () => {
        const wishes = new Map(demand.pods.map((pod) => [keyOf(pod), { node: name }]));
        const result = this.#placeIn(domain, { ...demand, wishes }, { explains: false });
        return result.fits ? result : result.places.length;
      });
      if (typeof outcome !== 'number') return outcome;
    }
    return undefined;
  }

  /** Returns how many of the pods, taken in order, fit on one node together. */
  #countFitting(pods: readonly Pod[], row: number): number {
    const places: Place[] = [];
    for (const pod of pods) {
      const place = this.take(pod, row);
      if (!place) break;
      places.push(place);
    }
    this.drop(places);
    return places.length;
  }

  /** Runs the podGroupPostFilter plugins for a group that does not fit, until one nominates nodes. */
  postFilter(demand: GroupDemand, { places }: GroupResult): GroupPostFilterResult | undefined {
    const { nodes, nominations, profile } = this.#input;
    const promised = this.#wishesOf(demand);
    const promisedNodes = new Set([...promised.values()].map(({ node }) => node));
    // The pods that fit without evictions should stay where they fit.
    const wishes =
      promised.size > 0 ? promised : new Map(places.map(({ key, row }) => [key, { node: nodes.nameOf(row) }]));
    return nominations.without(demand.pods.map(keyOf), () => {
      let result: GroupPostFilterResult | undefined;
      for (const { plugin } of profile.plugins) {
        // A profile that has disabled a plugin's preemption for pods does not expect it for groups.
        if (!plugin.postFilter || !plugin.podGroupPostFilter || result?.outcome === 'nominate') continue;
        result = plugin.podGroupPostFilter({ demand: { ...demand, wishes }, nodes, cycle: this, promisedNodes });
      }
      return result;
    });
  }

  /** Places a pod on one node if it fits there. */
  take(pod: Pod, row: number): Place | undefined {
    const { cycles } = this.#input;
    if (cycles.checkFor(pod)(row)) return undefined;
    const place = cycles.placeOn(pod, row);
    return this.restore(place) === undefined ? place : undefined;
  }

  /**
   * Adds a place to the node table and reserves it, without running the filters.
   * @returns the reason if a Reserve plugin rejects it
   */
  restore(place: Place): string | undefined {
    this.#input.nodes.add(place);
    const reason = this.reservations.reserve(this.placementOf(place));
    if (reason !== undefined) this.#input.nodes.remove(place);
    return reason;
  }

  drop(places: readonly Place[]): void {
    for (const place of places.toReversed()) {
      this.reservations.unreserve(this.placementOf(place));
      this.#input.nodes.remove(place);
    }
  }

  placementOf({ pod, row, devices }: Place): Placement {
    return { pod, node: this.#input.nodes.nameOf(row), devices };
  }

  #wishesOf({ pods, wishes }: GroupDemand): ReadonlyMap<string, Wish> {
    return new Map(
      pods.map(keyOf).flatMap((key) => {
        const node = this.#input.nominations.nodeOf(key);
        const wish = wishes?.get(key) ?? (node === undefined ? undefined : { node });
        return wish ? [[key, wish]] : [];
      }),
    );
  }

  /**
   * Returns the topology domains to try: first the one that the pods wish for, and then the fullest, which leaves the
   * empty ones to larger groups. Returns none if the group has no topology constraint or already has its domain.
   */
  #domainsFor({ group, wishes }: GroupDemand): readonly string[] {
    const { nodes } = this.#input;
    const label = topologyKeyOf(group);
    if (label === undefined || nodes.groups.placed(keyOf(group)).size > 0) return [];
    const [wish] = wishes?.values() ?? [];
    const wished = nodes.rowOf(wish?.node ?? '') ?? -1;
    const cpu = nodes.resource('cpu');
    const sum = (rows: readonly number[], of: (row: number) => number | undefined): number =>
      rows.reduce((total, row) => total + (of(row) ?? 0), 0);
    const fullness = (rows: readonly number[]): number =>
      rows.includes(wished)
        ? Infinity
        : sum(rows, (row) => cpu?.scoring[row]) / (1 + sum(rows, (row) => cpu?.allocatable[row]));
    return [...nodes.rowsByLabel(label)]
      .map(([domain, rows]) => ({ domain, rank: fullness(rows) }))
      .sort((a, b) => b.rank - a.rank)
      .map(({ domain }) => domain);
  }

  #placeIn(domain: string | undefined, demand: GroupDemand, { explains }: { readonly explains: boolean }): GroupResult {
    const { nodes, cycles } = this.#input;
    const { pods, needed, wishes, isStrict } = demand;
    const places: Place[] = [];
    let [miss, spare] = [undefined as Miss | undefined, pods.length - needed];
    nodes.groups.triedDomain = domain;
    for (const pod of pods) {
      const wish = wishes?.get(keyOf(pod));
      const row = cycles.find(pod, wish?.node);
      const isAllowed = row !== undefined && (!isStrict || nodes.nameOf(row) === wish?.node);
      const place = isAllowed ? cycles.placeOn(pod, row, wish?.devices) : undefined;
      const refusal = place && this.restore(place);
      if (place && refusal === undefined) {
        places.push(place);
        continue;
      }
      if (explains) miss ??= this.#explain(pod, refusal, demand.group);
      if (--spare < 0) break;
    }
    nodes.groups.triedDomain = undefined;
    const fits = places.length >= needed;
    if (!fits) this.drop(places);
    return { fits, places, miss, domain };
  }

  #explain(pod: Pod, refusal: string | undefined, group: PodGroup): Miss | undefined {
    const { nodes, cycles } = this.#input;
    if (refusal !== undefined) {
      return {
        pod,
        diagnosis: diagnosisOfAll(nodes, { plugin: 'Reserve', rejection: { reasons: [refusal], resolvable: false } }),
        hint: undefined,
      };
    }
    const result = cycles.run(pod);
    if (result.outcome === 'fits') return undefined;
    const { diagnosis } = result;
    // No change to a node in another topology domain would help.
    const label = topologyKeyOf(group) ?? '';
    const [member] = nodes.groups.placed(keyOf(group)).values();
    const domainOf = (row: number): string | undefined => nodes.node(row).metadata.labels?.[label];
    const rejections = diagnosis.rejections.map((one, row) =>
      one && member && domainOf(row) !== domainOf(member.row) ? undefined : one,
    );
    return { pod, diagnosis, hint: nearestMiss(pod, nodes, { ...diagnosis, rejections }) };
  }
}
