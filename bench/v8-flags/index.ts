/**
 * Measures the benefit of each V8 flag that Flotilla sets, on the Node.js version that runs this benchmark. Each
 * workload runs once with all flags and once without each flag. These variants run concurrently, because the speed of a
 * shared machine varies more between consecutive runs than most flags gain. A ratio below 1 means that the flag helps.
 * The environment variables `FLAGS` and `WORKLOADS` are regular expressions that select a subset.
 */
import { fileURLToPath } from 'node:url';
import { withScope } from '#support/scope.js';
import type { Benchmark, Row } from '../benchmark.ts';
import { Samples } from '../samples.ts';
import { type Figure, type Workload, controlPlaneRollout, kubeletBurst, puts } from './workloads.ts';

/**
 * The workloads to run. Each has a list of regular expressions, which match V8 flags that its processes set. For each
 * expression in turn, the workload runs without the matching flags.
 */
const experiments: Readonly<Record<string, { readonly workload: Workload; readonly flags: readonly string[] }>> = {
  'first puts': {
    workload: puts({ count: 2000, valueBytes: 256 }),
    flags: ['interrupt-budget', 'parallel-scavenge'],
  },
  'large puts': { workload: puts({ count: 500, valueBytes: 100_000 }), flags: ['heap-growing'] },
  rollout: {
    workload: controlPlaneRollout,
    flags: ['maglev-destroy', 'heap-growing', 'semi-space-growth'],
  },
  kubelet: {
    workload: kubeletBurst,
    flags: ['optimize-for-size', 'semi-space-growth', 'soft-trigger'],
  },
};

const preload = fileURLToPath(new URL('../../v8-flags/drop-flags.cjs', import.meta.url));
const isChosen = (variable: string, text: string): boolean => new RegExp(process.env[variable] ?? '').test(text);

function runWithout(droppedFlags: string, workload: Workload): Promise<readonly Figure[]> {
  const options = `--require ${JSON.stringify(preload)}`;
  const env = { NODE_OPTIONS: options, FLOTILLA_NODE_OPTIONS: options, DROPPED_V8_FLAGS: droppedFlags };
  return withScope((scope) => workload(scope, env));
}

export const benchmark: Benchmark = {
  runs: 3,
  async run({ runs, say }) {
    const samples = new Samples();
    const record = (experiment: string, side: Row['side'], figures: readonly Figure[]): void => {
      for (const { name, unit, value } of figures) samples.add({ name: `${experiment}: ${name}`, side, unit }, value);
    };
    for (const [title, { workload, flags }] of Object.entries(experiments)) {
      const chosen = flags.filter((flag) => isChosen('WORKLOADS', title) && isChosen('FLAGS', flag));
      for (let run = 0; run < runs && chosen.length > 0; run++) {
        const [withAll = [], ...without] = await Promise.all(['', ...chosen].map((flag) => runWithout(flag, workload)));
        for (const [index, flag] of chosen.entries()) {
          record(`${title}, ${flag}`, 'flotilla', withAll);
          record(`${title}, ${flag}`, 'without the flag', without[index] ?? []);
        }
        say(`${title}: run ${run + 1}`);
      }
    }
    return samples.rows();
  },
};
