/**
 * Caches each node's filter result and scores for all pods with the same signature (pods that look identical to the
 * plugins). Only plugins that evaluate a node independently of other nodes are cached, and a result stays valid until
 * its node changes. Scheduling another replica of a Deployment therefore re-evaluates only the nodes that changed since
 * the previous replica.
 *
 * Invariant: after `refresh`, each row's rejection and scores equal what the plugins would return now. The scores of a
 * row that was rejected are meaningless.
 */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';
import { type ReadyFilter, runFilters } from './filters.ts';
import { Ranking } from './ranking.ts';
import type { PluginRejection } from './rejection.ts';
import type { ReadyScorer } from './scorers.ts';

/** The cached raw scores of a plugin whose scores must be normalized across all feasible nodes. */
export interface RawScores extends ReadyScorer {
  readonly byRow: Float64Array;
}

interface Column extends RawScores {
  byRow: Float64Array;
  /** The number of nodes whose score is not 0. */
  nonZero: number;
}

export interface NodeResultCacheInput {
  /**
   * A representative pod. All pods with the same signature (pods that look identical to the plugins) get the same
   * results.
   */
  readonly pod: Pod;
  readonly nodes: NodeTable;
  readonly filters: readonly ReadyFilter[];
  readonly scorers: readonly ReadyScorer[];
}

export class NodeResultCache {
  readonly #pod: Pod;
  readonly #nodes: NodeTable;
  readonly #filters: readonly ReadyFilter[];
  /** The scoring plugins whose scores do not need normalizing. */
  readonly #plain: readonly ReadyScorer[];
  readonly #raw: readonly Column[];
  readonly #rejections: (PluginRejection | undefined)[] = [];
  /** The rejections that are errors, by row. */
  readonly #errors = new Map<number, PluginRejection>();
  /** The answer that `remember` has computed for each row since the row last changed. */
  readonly #remembered = new Map<number, { readonly question: string; readonly answer: unknown }>();
  #ranking = new Ranking(0);
  /** The position in the node table's change log up to which the cached results are current. */
  #seen = -Infinity;

  constructor({ pod, nodes, filters, scorers }: NodeResultCacheInput) {
    this.#pod = pod;
    this.#nodes = nodes;
    this.#filters = filters;
    this.#plain = scorers.filter(({ plugin }) => !plugin.normalizeScore);
    this.#raw = scorers
      .filter(({ plugin }) => plugin.normalizeScore)
      .map((scorer) => ({ ...scorer, byRow: new Float64Array(this.#ranking.capacity), nonZero: 0 }));
  }

  /**
   * Ranks the nodes by the weighted sum of the scores that do not need normalizing. A node on which the pod does not
   * fit has the score -Infinity.
   */
  get ranking(): Ranking {
    return this.#ranking;
  }

  /**
   * The raw scores that still need normalizing and so are not part of `ranking`. A plugin that scores every node 0 is
   * omitted, because it cannot affect which node is chosen.
   */
  get raw(): readonly RawScores[] {
    return this.#raw.filter(({ nonZero }) => nonZero > 0);
  }

  /** One of the rejections that are errors, if there are any. */
  get error(): PluginRejection | undefined {
    return this.#errors.size === 0 ? undefined : this.#errors.values().next().value;
  }

  rejection(row: number): PluginRejection | undefined {
    return this.#rejections[row];
  }

  /** Returns the result of `compute`, which is called again only if the row or the question has changed. */
  remember<T>(row: number, question: string, compute: () => T): T {
    const known = this.#remembered.get(row);
    // The cast is safe because a question always has answers of one type.
    if (known?.question === question) return known.answer as T;
    const answer = compute();
    this.#remembered.set(row, { question, answer });
    return answer;
  }

  /** Recomputes the cached results for the nodes that changed since the last call. */
  refresh(): void {
    const { changes, rowsEnd } = this.#nodes;
    if (rowsEnd > this.#ranking.capacity) this.#beginAnew(rowsEnd);
    const judge = (row: number): void => this.#judge(row);
    if (!changes.since(this.#seen, judge)) for (let row = 0; row < rowsEnd; row++) judge(row);
    this.#seen = changes.position;
  }

  #judge(row: number): void {
    if (this.#remembered.size > 0) this.#remembered.delete(row);
    const candidate = this.#nodes.isCandidate(row);
    const rejection = candidate ? runFilters(this.#filters, this.#pod, this.#nodes, row) : undefined;
    this.#rejections[row] = rejection;
    if (rejection?.rejection.isError) this.#errors.set(row, rejection);
    else if (this.#errors.size > 0) this.#errors.delete(row);
    if (!candidate || rejection) return this.#ranking.set(row, -Infinity);
    let sum = 0;
    for (const scorer of this.#plain) sum += scorer.weight * this.#score(scorer, row);
    this.#ranking.set(row, sum);
    for (const column of this.#raw) {
      const score = this.#score(column, row);
      column.nonZero += Number(score !== 0) - Number(column.byRow[row] !== 0);
      column.byRow[row] = score;
    }
  }

  #score({ plugin, state }: ReadyScorer, row: number): number {
    return plugin.score?.(this.#pod, this.#nodes, row, state) ?? 0;
  }

  #beginAnew(rows: number): void {
    this.#seen = -Infinity;
    this.#ranking = new Ranking(rows);
    for (const column of this.#raw) {
      column.byRow = new Float64Array(this.#ranking.capacity);
      column.nonZero = 0;
    }
  }
}
