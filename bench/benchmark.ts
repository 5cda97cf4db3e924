/** The interface of a benchmark: a file that exports one of these, and a line in `catalog.ts`. */

/** A bound for the median, for the largest sample, or for the median of the ratios to the other side. */
export interface Goal {
  readonly of: 'median' | 'max' | 'ratio';
  readonly is: 'at least' | 'at most';
  readonly bound: number;
}

/** One measured quantity of one side. Raw samples only: what they amount to is the report's business. */
export interface Row {
  readonly name: string;
  /** Which side was measured. Rows of the same name and different sides are compared, sample by sample. */
  readonly side:
    | 'flotilla'
    | 'etcd'
    | 'containerd'
    | 'buildah'
    | 'kube-apiserver'
    | 'kubernetes'
    | 'nginx'
    | 'traefik'
    | 'at rest'
    | 'direct'
    | 'grpc-js'
    | '10 services'
    | 'without the flag';
  readonly unit: 'µs' | 'ms' | 'times' | 's' | 'MiB' | '%' | '% of a core' | '/s' | 'MB/s';
  /** The goal of the row. Default: nothing. */
  readonly goal?: Goal;
  /** A figure that others have published for the same, with its source. */
  readonly published?: string;
  /** In the order in which they were taken. */
  readonly samples: readonly number[];
}

export interface BenchmarkContext {
  readonly runs: number;
  /** The part of the full size to measure, for benchmarks that have a size. Default: 1. */
  readonly scale?: number;
  /** A line for whoever waits. */
  readonly say: (line: string) => void;
}

export interface Benchmark {
  /** The default number of measurements. */
  readonly runs: number;
  run(context: BenchmarkContext): Promise<readonly Row[]>;
}
