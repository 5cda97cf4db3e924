/** Defines a benchmark that runs on test hosts, which need root. */
import { type Hosts, hostsMissing, openHosts } from '#support/hosts/hosts.js';
import { withScope } from '#support/scope.js';
import type { Benchmark, BenchmarkContext } from './benchmark.ts';
import { Samples } from './samples.ts';

export interface HostsContext extends Required<BenchmarkContext> {
  readonly samples: Samples;
  /** Calls `use` with a new network of hosts, and removes them afterwards. */
  readonly withHosts: (use: (hosts: Hosts) => Promise<void>) => Promise<void>;
}

/** Returns a benchmark whose rows are the samples that `measure` adds. It is skipped where hosts cannot run. */
export function benchmarkOnHosts(defaultRuns: number, measure: (context: HostsContext) => Promise<void>): Benchmark {
  return {
    runs: defaultRuns,
    async run({ runs, scale = 1, say }) {
      const missing = hostsMissing();
      if (missing !== false) {
        say(`skipped: ${missing}`);
        return [];
      }
      const samples = new Samples();
      const withHosts: HostsContext['withHosts'] = (use) => withScope(async (scope) => use(await openHosts(scope)));
      await measure({ runs, scale, say, samples, withHosts });
      return samples.rows();
    },
  };
}
