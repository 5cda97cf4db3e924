/**
 * The answers that each node gives to pods of one signature: whether it can take them, and how good it is. They come
 * from the plugins that judge a node by itself, and are kept until the node changes. So a further replica of a
 * Deployment checks only the nodes that changed since the last replica.
 *
 * Invariant after `refresh`: a row's rejection and scores are those that the plugins would give now. The scores of a row
 * that does not fit mean nothing.
 */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';
import { type ReadyFilter, runFilters } from './filters.ts';
import { Ranking } from './ranking.ts';
import type { PluginRejection } from './rejection.ts';
import type { ReadyScorer } from './scorers.ts';

/** The raw scores of a plugin that normalizes over all nodes that fit. */
export interface RawScores extends ReadyScorer {
  readonly byRow: Float64Array;
}

interface Column extends RawScores {
  byRow: Float64Array;
  /** How many rows have a score other than 0. */
  nonZero: number;
}

export interface NodeResultCacheInput {
  /** Any pod of the signature. */
  readonly pod: Pod;
  readonly nodes: NodeTable;
  readonly filters: readonly ReadyFilter[];
  readonly scorers: readonly ReadyScorer[];
}

export class NodeResultCache {
  readonly #pod: Pod;
  readonly #nodes: NodeTable;
  readonly #filters: readonly ReadyFilter[];
  /** Scorers whose scores need no normalizing. */
  readonly #plain: readonly ReadyScorer[];
  readonly #raw: readonly Column[];
  readonly #rejections: (PluginRejection | undefined)[] = [];
  #ranking = new Ranking(0);
  /** The position in the table's changes up to which the answers are current. */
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

  /** The weighted sums of the scores that need no normalizing; -Infinity where the pod does not fit. */
  get ranking(): Ranking {
    return this.#ranking;
  }

  /** The scores that are not in the ranking. A plugin that gives 0 to every node changes no choice, and is left out. */
  get raw(): readonly RawScores[] {
    return this.#raw.filter(({ nonZero }) => nonZero > 0);
  }

  rejection(row: number): PluginRejection | undefined {
    return this.#rejections[row];
  }

  /** Updates the answers for the rows that changed since the last call. */
  refresh(): void {
    const { changes, rowsEnd } = this.#nodes;
    if (rowsEnd > this.#ranking.capacity) this.#beginAnew(rowsEnd);
    const judge = (row: number): void => this.#judge(row);
    if (!changes.since(this.#seen, judge)) for (let row = 0; row < rowsEnd; row++) judge(row);
    this.#seen = changes.position;
  }

  #judge(row: number): void {
    const candidate = this.#nodes.isCandidate(row);
    const rejection = candidate ? runFilters(this.#filters, this.#pod, this.#nodes, row) : undefined;
    this.#rejections[row] = rejection;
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
