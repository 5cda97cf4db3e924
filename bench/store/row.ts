/**
 * Defines the result of a store benchmark (the raw per-round samples and resource use of Flotilla and etcd), and the
 * interface that such a benchmark implements.
 */
import type { Row } from '../benchmark.ts';
import type { Commands } from './sides.ts';
import type { Usage } from './usage.ts';

export type SideName = Extract<Row['side'], 'flotilla' | 'etcd'>;

export interface StoreRow {
  readonly name: string;
  readonly unit: string;
  /**
   * The samples of each store, in round order. Flotilla's and etcd's samples with the same index were taken back to
   * back.
   */
  readonly samples: Readonly<Record<SideName, readonly number[]>>;
  /** The resource use of each store, indexed by round and then by member, with the leader first. */
  readonly usage?: Readonly<Record<SideName, readonly (readonly Usage[])[]>>;
  /** The CPU seconds that the load generator used in each round. */
  readonly generatorCpuSeconds?: Readonly<Record<SideName, readonly number[]>>;
  readonly offered?: Offered;
  /** A remark that is printed next to the row in the result table. */
  readonly note?: string;
}

/**
 * The fixed request rate at which a latency row was measured, and the number of rounds in which each store sustained
 * that rate.
 */
export interface Offered {
  readonly perSecond: number;
  readonly keptRounds: Readonly<Record<SideName, number>>;
}

/** A store benchmark, which measures one or more result rows. */
export interface StoreBenchmark {
  run(context: StoreContext): Promise<readonly StoreRow[]>;
}

export interface StoreContext {
  /** The number of rounds to run against each store. */
  readonly runs: number;
  /** The duration of the load in each round, in seconds. */
  readonly seconds: number;
  readonly commands: Commands;
  readonly say: (line: string) => void;
}
