/**
 * Measures the edit-build-run cycle after one source file of a small project changes: the rebuild time, alternating
 * with buildah for comparison, and the time from the edit until the new pod responds. It uses the default cluster of
 * `flotilla up`. Measuring buildah requires root and `make tools`.
 */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { writeFiles } from '@flotilla/oci/test/support/build-files';
import { openBuildah } from '#differential/build/buildah.js';
import { startCluster } from '#support/cluster.js';
import { untilReady } from '#support/objects.js';
import { withScope } from '#support/scope.js';
import { deployFromSource } from '#e2e/workloads/built-images.js';
import { skipWithout } from '#support/programs.js';
import type { Benchmark, Row } from './benchmark.ts';
import { Samples } from './samples.ts';

const rebuild = { name: 'rebuild after one changed file', unit: 'ms' } as const;
const rows = {
  ours: { ...rebuild, side: 'flotilla', goal: { of: 'ratio', is: 'at most', bound: 0.5 } },
  theirs: { ...rebuild, side: 'buildah' },
  answer: {
    name: 'from the edit to the answer of the new pod',
    side: 'flotilla',
    unit: 'ms',
    goal: { of: 'median', is: 'at most', bound: 3000 },
  },
} satisfies Record<string, Omit<Row, 'samples'>>;

/** Returns a function that changes the source, and builds a copy of the project with buildah's layer cache. */
async function prepareBuildah(directory: string, project: string): Promise<(source: string) => Promise<void>> {
  const [buildah, context] = [openBuildah(join(directory, 'buildah')), join(directory, 'buildah-web')];
  cpSync(project, context, { recursive: true });
  await buildah('pull', `docker-archive:${join(directory, 'base.tar')}`);
  const build = async (source: string): Promise<void> => {
    writeFiles(context, { source });
    await buildah('build', '--layers', '--network=host', '--tag=web', context);
  };
  await build('first');
  return build;
}

export const benchmark: Benchmark = {
  runs: 7,
  run: ({ runs, say }) =>
    withScope(async (scope) => {
      const cluster = await startCluster(scope, { isDefault: true });
      const { context, build, untilAnswer } = await deployFromSource(cluster);
      const noBuildah = process.getuid?.() === 0 ? skipWithout('buildah') : 'buildah is measured only as root';
      if (noBuildah !== false) say(noBuildah);
      const byBuildah = noBuildah === false ? await prepareBuildah(cluster.directory, context) : undefined;
      const samples = new Samples();
      for (let run = 0; run < runs; run++) {
        const source = `version ${run}`;
        let startMs = performance.now();
        await build(source);
        samples.add(rows.ours, performance.now() - startMs);
        await untilAnswer(source, 10);
        samples.add(rows.answer, performance.now() - startMs);
        await untilReady(cluster, 1);
        startMs = performance.now();
        await byBuildah?.(source);
        if (byBuildah) samples.add(rows.theirs, performance.now() - startMs);
      }
      return samples.rows();
    }),
};
