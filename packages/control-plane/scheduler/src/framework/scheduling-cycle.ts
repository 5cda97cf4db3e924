/**
 * Implements the scheduling cycle, which chooses a node for a pod. A cycle is synchronous and deterministic: the same
 * pods, node table and random numbers give the same result. The chosen node always has the highest score of all
 * feasible nodes, but for most nodes the cycle only reads cached results from `NodeResultCache`.
 */
import type { Pod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type Randomness, createBoundedMap } from '@flotilla/base';
import type { DevicePlan } from '../nodes/device-table.ts';
import type { NodeTable, Place } from '../nodes/node-table.ts';
import { computePodRequests } from '../nodes/pod-requests.ts';
import { FeasibleNodes, drawBelow } from './feasible-nodes.ts';
import { diagnoseRejections, diagnosisOfAll } from './diagnosis.ts';
import { type PreparedFilters, type ReadyFilter, runFilters, prepareFilters } from './filters.ts';
import { NodeResultCache } from './node-result-cache.ts';
import type { Nominations } from './nominations.ts';
import type { AnyPlugin, UnschedulablePod } from './plugin.ts';
import type { Profile, WeightedPlugin } from './profile.ts';
import type { Ranking } from './ranking.ts';
import type { Diagnosis, PluginRejection } from './rejection.ts';
import { prepareScorers, writeScores } from './scorers.ts';
import type { Stopwatch } from './stopwatch.ts';

type CycleResult =
  | { readonly outcome: 'fits'; readonly node: string }
  | { readonly outcome: 'unschedulable'; readonly diagnosis: Diagnosis };

interface CyclesInput {
  readonly nodes: NodeTable;
  readonly profile: Profile;
  readonly nominations: Nominations;
  /** Breaks ties between nodes of equal score. */
  readonly randomness: Randomness;
}

type AskedFilters = Extract<PreparedFilters, { readonly outcome: 'ask' }>;

/** The pod and the filter state of one scheduling cycle. */
interface CycleState {
  readonly pod: Pod;
  /**
   * The cached results of the plugins that implement `signature`. Undefined if the pod's results are not cached, in
   * which case `prepared` includes those plugins too.
   */
  readonly results: NodeResultCache | undefined;
  readonly prepared: PreparedFilters;
  readonly stopwatch: Stopwatch | undefined;
}

/**
 * The maximum number of pod signatures for which node results are cached. Pods have the same signature if they look
 * identical to the plugins.
 */
const keptSignatures = 64;
/**
 * The maximum number of top-ranked nodes that are tried at random before the cycle falls back to scoring all feasible
 * nodes.
 */
const drawsMax = 16;
const noRows = new Int32Array(0);

export class SchedulingCycles {
  readonly #input: CyclesInput;
  readonly #plugins: readonly AnyPlugin[];
  readonly #signedPlugins: readonly Required<WeightedPlugin>[];
  readonly #others: readonly Required<WeightedPlugin>[];
  /** The filter plugins that do not implement `signature`, so their results are not cached. */
  readonly #otherFilters: readonly AnyPlugin[];
  readonly #results = createBoundedMap<string, NodeResultCache>(keptSignatures);
  readonly #feasibleNodes = new FeasibleNodes();

  constructor(input: CyclesInput) {
    const { plugins } = input.profile;
    this.#input = input;
    this.#plugins = plugins.map(({ plugin }) => plugin);
    this.#signedPlugins = plugins.filter(({ plugin }) => plugin.signature);
    this.#others = plugins.filter(({ plugin }) => !plugin.signature);
    this.#otherFilters = pluginsOf(this.#others).filter(({ preFilter, filter }) => preFilter ?? filter);
  }

  run(pod: Pod, stopwatch?: Stopwatch): CycleResult {
    const result = this.#runCycle(this.#beginCycle(pod, stopwatch));
    stopwatch?.turnTo(undefined);
    return result;
  }

  /**
   * Chooses a node without explaining a failure, and returns its row.
   * @param wish the node to choose if the pod fits there
   */
  find(pod: Pod, wish: string | undefined): number | undefined {
    return this.#choose(this.#beginCycle(pod, undefined), wish, new Map());
  }

  /**
   * Returns the pod's place on a node where it fits, with the devices that it takes there. Those are none of the devices
   * that nominated pods wait for.
   * @param preferred the ids of the devices to take if they suffice
   */
  placeOn(pod: Pod, row: number, preferred?: ReadonlySet<string>): Place {
    const { nodes, nominations } = this.#input;
    const nominated = nominations.placesBefore(pod, nodes, row).filter((place) => place.devices);
    const plan = (): DevicePlan | undefined => nodes.devices.plan(pod, nodes.node(row), preferred);
    const devices = nominated.length === 0 ? plan() : beside(nominated, nodes, plan);
    return { key: keyOf(pod), pod, row, requests: computePodRequests(pod), devices };
  }

  /** @param nominated receives the rejections of the nodes that are infeasible only because of nominated pods */
  #choose(cycle: CycleState, wish: string | undefined, nominated: Map<number, PluginRejection>): number | undefined {
    const { nodes, nominations } = this.#input;
    const { pod } = cycle;
    let check: ReturnType<SchedulingCycles['checkFor']> | undefined;
    const isFree = (row: number): boolean => {
      const places = nominations.placesBefore(pod, nodes, row);
      const rejection = places.length === 0 ? undefined : (check ??= this.checkFor(pod))(row);
      if (rejection) nominated.set(row, rejection);
      return !rejection;
    };
    const own = nodes.rowOf(wish ?? '');
    return own !== undefined && fits(cycle, nodes, own) && isFree(own) ? own : this.#best(cycle, isFree);
  }

  #runCycle(cycle: CycleState): CycleResult {
    const { nodes, nominations } = this.#input;
    const { pod, results, prepared, stopwatch } = cycle;
    const nominated = new Map<number, PluginRejection>();
    const row = this.#choose(cycle, nominations.nodeOf(keyOf(pod)), nominated);
    if (row !== undefined) return { outcome: 'fits', node: nodes.nameOf(row) };
    if (prepared.outcome === 'ask') stopwatch?.turnTo('Filter');
    const diagnosis =
      prepared.outcome === 'rejected'
        ? diagnosisOfAll(nodes, prepared.rejection)
        : diagnoseRejections(
            nodes,
            (at) => nominated.get(at) ?? results?.rejection(at) ?? runFilters(prepared.filters, pod, nodes, at),
          );
    return { outcome: 'unschedulable', diagnosis };
  }

  /**
   * Returns a function that checks whether the pod fits on one node, counting the pods nominated there. The function
   * caches nothing, so the table may change between calls.
   */
  checkFor(pod: Pod): (row: number) => PluginRejection | undefined {
    const { nodes, nominations } = this.#input;
    const own = prepareFilters(pod, nodes, pluginsOf(this.#signedPlugins));
    const check = (row: number): PluginRejection | undefined => {
      const rejection = askPrepared(own, pod, nodes, row);
      // The uncached plugins compute their preFilter state from the whole node table, which may have changed, so
      // prepare them again for each check.
      return rejection ?? askPrepared(prepareFilters(pod, nodes, this.#otherFilters), pod, nodes, row);
    };
    return (row) => {
      const places = nominations.placesBefore(pod, nodes, row);
      if (places.length === 0) return check(row);
      // The pods nominated to this node may never be bound to it, so the pod must also fit without them.
      return beside(places, nodes, () => check(row)) ?? check(row);
    };
  }

  /** Returns the input of the postFilter plugins for a pod that `run` has just found unschedulable. */
  unschedulable(pod: Pod, diagnosis: Diagnosis): UnschedulablePod {
    const { nodes, nominations } = this.#input;
    const promisedNode = nominations.nodeOf(keyOf(pod));
    // The allocator's answers also depend on how much of its work budget is left.
    const cycle = nodes.devices.needsOf(pod) === undefined ? this.#beginCycle(pod, undefined) : undefined;
    const results =
      cycle?.prepared.outcome === 'ask' && cycle.prepared.filters.length === 0 ? cycle.results : undefined;
    const remember: UnschedulablePod['remember'] = (row, question, compute) =>
      results && !nominations.hasAnyOn(nodes.nameOf(row)) ? results.remember(row, question, compute) : compute();
    return { pod, nodes, diagnosis, promisedNode, check: this.checkFor(pod), remember };
  }

  #beginCycle(pod: Pod, stopwatch: Stopwatch | undefined): CycleState {
    stopwatch?.turnTo('PreFilter');
    const results = this.#cachedResultsFor(pod);
    const prepared = prepareFilters(pod, this.#input.nodes, results ? this.#otherFilters : this.#plugins);
    if (prepared.outcome === 'ask') stopwatch?.turnTo('Filter');
    results?.refresh();
    const error = results?.error;
    return { pod, results, prepared: error ? { outcome: 'rejected', rejection: error } : prepared, stopwatch };
  }

  #cachedResultsFor(pod: Pod): NodeResultCache | undefined {
    const { nodes } = this.#input;
    let signature = '';
    for (const { plugin } of this.#signedPlugins) {
      const part = plugin.signature?.(pod, nodes);
      if (part === undefined) return undefined;
      signature += `${part}\n`;
    }
    const known = this.#results.get(signature);
    if (known) return known;
    const prepared = prepareFilters(pod, nodes, pluginsOf(this.#signedPlugins));
    if (prepared.outcome === 'rejected' || prepared.rows) return undefined;
    const scorers = prepareScorers(pod, nodes, this.#signedPlugins, () => noRows);
    const made = new NodeResultCache({ pod, nodes, filters: prepared.filters, scorers });
    this.#results.set(signature, made);
    return made;
  }

  /**
   * Returns the row of the highest-scoring node that passes the filters and `isFree` (the check against nominated
   * pods), or undefined if there is no such node.
   */
  #best(cycle: CycleState, isFree: (row: number) => boolean): number | undefined {
    const { nodes, profile, randomness } = this.#input;
    const { pod, results, prepared, stopwatch } = cycle;
    if (prepared.outcome === 'rejected') return undefined;
    const feasibleNodes = this.#feasibleNodes;
    let fitting: Int32Array | undefined;
    const rows = (): Int32Array => (fitting ??= this.#enterFitting(cycle, prepared));
    stopwatch?.turnTo('PreScore');
    const scorers = prepareScorers(pod, nodes, results ? this.#others : profile.plugins, rows);
    stopwatch?.turnTo('Score');
    const raw = results?.raw ?? [];
    // Fast path: a top node of the cached ranking is a best node overall if it also passes the uncached filters and no
    // uncached scorer prefers another node.
    if (results && raw.length === 0 && scorers.every(({ plugin }) => plugin.isUnbeaten)) {
      const isUnbeaten = (row: number): boolean =>
        scorers.every(({ plugin, state }) => plugin.isUnbeaten?.(row, state));
      const topRow = this.#topRow(results.ranking, (row) => fits(cycle, nodes, row) && isUnbeaten(row) && isFree(row));
      if (topRow !== undefined) return topRow;
    }
    if (rows().length === 0) return undefined;
    for (const column of raw) feasibleNodes.add(column, (all, scores) => pick(column.byRow, all, scores));
    for (const scorer of scorers)
      feasibleNodes.add(scorer, (all, scores) => writeScores(scorer, { pod, nodes }, all, scores));
    for (;;) {
      const row = feasibleNodes.takeBest(randomness);
      if (row === undefined || isFree(row)) return row;
    }
  }

  /**
   * Picks top-ranked nodes at random until `willDo` accepts one, and returns its row. Every acceptable node is equally
   * likely. Returns undefined if none was accepted within a limited number of picks.
   */
  #topRow(ranking: Ranking, willDo: (row: number) => boolean): number | undefined {
    const { topCount } = ranking;
    for (let draws = Math.min(topCount, drawsMax); draws > 0; draws--) {
      const row = ranking.topRow(drawBelow(topCount, this.#input.randomness));
      if (willDo(row)) return row;
    }
    return undefined;
  }

  /**
   * Fills `#feasibleNodes` with the nodes that pass the filters. Each node's total score is initialized with its cached
   * score.
   * @returns the rows of the feasible nodes
   */
  #enterFitting({ pod, results, stopwatch }: CycleState, { filters, rows }: AskedFilters): Int32Array {
    const interrupted = stopwatch?.turnTo('Filter');
    const { nodes } = this.#input;
    const feasibleNodes = this.#feasibleNodes;
    const kept = results?.ranking.scores;
    const named = rows && Int32Array.from(rows).sort();
    const count = named?.length ?? nodes.rowsEnd;
    feasibleNodes.begin(count);
    for (let i = 0; i < count; i++) {
      const row = named ? (named[i] ?? -1) : i;
      const total = kept ? (kept[row] ?? -Infinity) : nodes.isCandidate(row) ? 0 : -Infinity;
      if (total > -Infinity && (filters.length === 0 || passes(filters, pod, nodes, row)))
        feasibleNodes.enter(row, total);
    }
    stopwatch?.turnTo(interrupted);
    return feasibleNodes.rows;
  }
}

const pluginsOf = (weighted: readonly WeightedPlugin[]): readonly AnyPlugin[] => weighted.map(({ plugin }) => plugin);

/** Calls `run` as if the nominated pods were on their nodes. */
function beside<T>(nominated: readonly Place[], nodes: NodeTable, run: () => T): T {
  return nodes.tryOut((trial) => {
    nominated.forEach(trial.add);
    const result = run();
    nominated.forEach(trial.remove);
    return result;
  });
}

function askPrepared(prepared: PreparedFilters, pod: Pod, nodes: NodeTable, row: number): PluginRejection | undefined {
  return prepared.outcome === 'rejected' ? prepared.rejection : runFilters(prepared.filters, pod, nodes, row);
}

/**
 * Returns true if the pod passes both the cached and the uncached filters on a node.
 * @param row a row that has a Node object
 */
function fits({ pod, results, prepared }: CycleState, nodes: NodeTable, row: number): boolean {
  if (prepared.outcome === 'rejected' || results?.rejection(row)) return false;
  return passes(prepared.filters, pod, nodes, row);
}

function passes(filters: readonly ReadyFilter[], pod: Pod, nodes: NodeTable, row: number): boolean {
  for (const { plugin, state } of filters) if (plugin.filter?.(pod, nodes, row, state)) return false;
  return true;
}

function pick(byRow: Float64Array, rows: Int32Array, scores: Float64Array): void {
  for (let i = 0; i < rows.length; i++) scores[i] = byRow[rows[i] ?? -1] ?? 0;
}
