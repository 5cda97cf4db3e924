/**
 * Defines the interface of a benchmark. To add a benchmark, write a file that exports a `Benchmark` and list it in
 * `catalog.ts`.
 */

/**
 * The performance goal of a result row: a bound on the median sample, on the largest sample, or on the median ratio
 * between Flotilla and the system it is compared with.
 */
export interface Goal {
  readonly of: 'median' | 'max' | 'ratio';
  readonly is: 'at least' | 'at most';
  readonly bound: number;
}

/** The raw samples of one metric for one measured system. Statistics are computed later, by the report. */
export interface Row {
  readonly name: string;
  /**
   * The system or configuration that was measured. Rows with the same name and different sides are compared sample by
   * sample.
   */
  readonly side:
    | 'flotilla'
    | 'etcd'
    | 'etcd3'
    | 'containerd'
    | 'buildah'
    | 'kube-apiserver'
    | 'kubernetes'
    | 'nginx'
    | 'traefik'
    | 'at rest'
    | 'direct'
    | 'wg'
    | 'vxlan'
    | 'grpc-js'
    | 'node'
    | '10 services'
    | 'without the flag';
  readonly unit: 'µs' | 'ms' | 'times' | 's' | 'MiB' | '%' | '% of a core' | '/s' | 'MB/s';
  /** The performance goal that the samples should meet. Default: no goal. */
  readonly goal?: Goal;
  /** A result for the same metric that a third party has published, together with its source. */
  readonly published?: string;
  /** The measured values, in the order in which they were taken. */
  readonly samples: readonly number[];
}

export interface BenchmarkContext {
  readonly runs: number;
  /** The fraction of the full workload size to run. Benchmarks without an adjustable size ignore it. Default: 1. */
  readonly scale?: number;
  /** Prints a line of progress output. */
  readonly say: (line: string) => void;
}

export interface Benchmark {
  /** The default number of measurements. */
  readonly runs: number;
  /** True if the benchmark only passes or fails. Its results are not saved. */
  readonly isCheck?: boolean;
  run(context: BenchmarkContext): Promise<readonly Row[]>;
}
