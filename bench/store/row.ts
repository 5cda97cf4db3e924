/** One measured row of the store: raw samples of both sides, round by round, and what they cost. */
import type { Row } from '../benchmark.ts';
import type { Commands } from './sides.ts';
import type { Usage } from './usage.ts';

export type SideName = Extract<Row['side'], 'flotilla' | 'etcd'>;

export interface StoreRow {
  readonly name: string;
  readonly unit: string;
  /** In the order of the rounds; those of one index were taken after each other. */
  readonly samples: Readonly<Record<SideName, readonly number[]>>;
  /** The cost in each round, for each member, the leader first. */
  readonly usage?: Readonly<Record<SideName, readonly (readonly Usage[])[]>>;
  /** CPU seconds of the generator in each round. */
  readonly generatorCpuSeconds?: Readonly<Record<SideName, readonly number[]>>;
  readonly offered?: Offered;
  /** A remark for the reader. */
  readonly note?: string;
}

/** The rate of a row of latencies, and how many rounds of each side kept up with it. */
export interface Offered {
  readonly perSecond: number;
  readonly keptRounds: Readonly<Record<SideName, number>>;
}

/** The interface of a benchmark of the store: it measures one or more rows. */
export interface StoreBenchmark {
  run(context: StoreContext): Promise<readonly StoreRow[]>;
}

export interface StoreContext {
  /** Rounds of each side. */
  readonly runs: number;
  /** Seconds of load in a round. */
  readonly seconds: number;
  readonly commands: Commands;
  readonly say: (line: string) => void;
}
