/**
 * Checks the limits on time and memory that a busy machine would break in a test. It runs the tests that report these
 * quantities, and makes the command fail if one exceeds its limit. `make release` runs it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { parseMeasurements } from '@flotilla/base/test/support/measurements';
import { testEnvironment, withStateHome } from '#support/runner/test-environment.js';
import type { Benchmark, BenchmarkContext, Row } from './benchmark.ts';
import { summarizeSamples } from './statistics.ts';

interface Limit extends Pick<Row, 'name' | 'unit'> {
  readonly of: 'median' | 'max';
  readonly bound: number;
}

const repository = fileURLToPath(new URL('../..', import.meta.url));
/** The default of the end-to-end tests' clusters. */
const electionTtlMs = 5000;

/** The limits, by the program that calls `reportMeasurement` for them. */
const limitsByFile: Readonly<Record<string, readonly Limit[]>> = {
  'packages/control-plane/cel/test/expressions.test.ts': [
    { name: 'CPU time until CEL reaches its cost limit', unit: 'ms', of: 'max', bound: 5000 },
  ],
  'packages/control-plane/scheduler/test/support/many-pods-process.ts': [
    { name: 'peak memory of a scheduler with 150,000 pods', unit: 'MiB', of: 'max', bound: 1e9 / 2 ** 20 },
  ],
  'packages/node/runtime/test/image-layers.long.test.ts': [
    { name: 'peak memory with hostile images', unit: 'MiB', of: 'max', bound: 1024 },
  ],
  'test/integration/growth/consumers/other-tenants.long.test.ts': [
    { name: 'share of the longest turn in writing a large volume', unit: '%', of: 'max', bound: 50 },
  ],
  'test/integration/hostile/floods.test.ts': [
    { name: 'resident memory of a flooded member', unit: 'MiB', of: 'max', bound: 700 },
  ],
  'test/e2e/default-cluster.long.test.ts': [
    { name: 'gap in writes after the leader is killed', unit: 'ms', of: 'median', bound: 1000 },
    { name: 'failover of kube-scheduler', unit: 'ms', of: 'median', bound: electionTtlMs + 2000 },
    { name: 'failover of kube-controller-manager', unit: 'ms', of: 'median', bound: electionTtlMs + 2000 },
  ],
  'test/e2e/multicluster/fleet.long.test.ts': [
    { name: 'failover of a child cluster', unit: 's', of: 'max', bound: 30 },
  ],
  'test/e2e/machines/addresses.long.test.ts': [
    { name: 'failover of the virtual address', unit: 's', of: 'max', bound: 15 },
  ],
  'test/e2e/machines/failover.long.test.ts': [
    { name: 'errors of a Service after a power loss', unit: 's', of: 'max', bound: 5 },
    { name: 'move of pods after a power loss', unit: 's', of: 'max', bound: 30 },
  ],
};

export const benchmark: Benchmark = {
  runs: 1,
  isCheck: true,
  async run(context) {
    const rows: Row[] = [];
    for (const [file, limits] of Object.entries(limitsByFile)) {
      if (file.includes(process.env['ONLY'] ?? '')) rows.push(...(await checkFile(file, limits, context)));
    }
    return rows;
  },
};

async function checkFile(
  file: string,
  limits: readonly Limit[],
  { runs, scale = 1, say }: BenchmarkContext,
): Promise<readonly Row[]> {
  const fail = (problem: string): void => {
    say(`FAILED: ${problem}`);
    process.exitCode = 1;
  };
  say(file);
  const compiled = file.replace(/\btest\/(.*)\.ts$/, 'dist-test/$1.js');
  const environment = { ...testEnvironment({ SIZE: scale < 1 ? 'small' : 'full', SEED: '1' }), TAP_TIMEOUT: '3600' };
  let output = '';
  for (let run = 0; run < runs; run++) {
    output += await withStateHome(environment, async (env) => {
      const child = spawn(process.execPath, [compiled], { cwd: repository, env, stdio: ['ignore', 'pipe', 'inherit'] });
      const [printed] = await Promise.all([text(child.stdout), once(child, 'exit')]);
      if (child.exitCode !== 0) fail(`${file} printed:\n${printed}`);
      return printed;
    });
  }
  return limits.flatMap(({ name, unit, of, bound }): Row[] => {
    const samples = parseMeasurements(output, name);
    if (samples.length === 0) {
      const skip = /# SKIP (.*)/.exec(output)?.[1];
      if (skip === undefined) fail(`${file} no longer reports "${name}"`);
      else say(`${name}: not measured: ${skip}`);
      return [];
    }
    const value = summarizeSamples(samples)[of];
    if (!(value <= bound)) fail(`${name} is ${value} ${unit}, and the limit is ${bound}`);
    return [{ name, unit, side: 'flotilla', goal: { of, is: 'at most', bound }, samples }];
  });
}
