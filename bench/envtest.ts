/**
 * Measures how long a Go operator's test suite waits for envtest's `Environment.Start`, including the installation of
 * its CustomResourceDefinition. If `KUBEBUILDER_ASSETS` names a directory with the real `kube-apiserver`, `etcd` and
 * `kubectl`, those binaries are measured too, in alternating rounds.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { flotillaCommand } from '#support/cluster.js';
import { programPath, toolSources } from '#support/programs.js';
import type { Benchmark } from './benchmark.ts';
import { Samples } from './samples.ts';

const run = promisify(execFile);

async function startMs(assets: string): Promise<number> {
  const place = { cwd: join(toolSources, 'envtest'), env: { ...process.env, KUBEBUILDER_ASSETS: assets } };
  const { stdout } = await run(programPath('envtest'), ['-test.run=TestInvalidIsRefused'], place);
  return Number(/started after (\d+) ms/.exec(stdout)?.[1]);
}

export const benchmark: Benchmark = {
  runs: 7,
  async run({ runs, say }) {
    const ours = (await run(process.execPath, [flotillaCommand, 'envtest'])).stdout.trim();
    const sides = [
      { side: 'flotilla', assets: ours },
      { side: 'kube-apiserver', assets: process.env['KUBEBUILDER_ASSETS'] },
    ] as const;
    const samples = new Samples();
    for (let round = 0; round < runs; round++) {
      for (const { side, assets } of sides) {
        if (assets === undefined) continue;
        const tookMs = await startMs(assets);
        samples.add({ name: 'envtest: start', side, unit: 'ms' }, tookMs);
        say(`${side}: started after ${tookMs} ms`);
      }
    }
    return samples.rows();
  },
};
