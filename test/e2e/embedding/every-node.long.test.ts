/**
 * Tests the packed npm package on each Node.js release that `make` has installed in `.node`: the oldest supported
 * release, and every even-numbered release since. A small test run, as in CI, covers only the newest.
 */
import { readdirSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { missingTools, nodeBinaryPath } from '../../support/tools.ts';
import { doorsWork, moduleSystems, runDoors } from './entry-points.ts';
import { installPackage, repository, upAndDown } from './installed-package.ts';

const { directory, remove } = await installPackage([]);
t.teardown(remove);

const askKubelets =
  'file=$(npx flotilla kubeconfig --path); printf "kubelets: "; for n in 1 2 3; do kubectl --kubeconfig "$file" get --raw /api/v1/nodes/node-$n/proxy/healthz; done';

const releases = readdirSync(join(repository, '.node')).toSorted();
t.ok(releases.length >= 4, `releases: ${releases.join(', ')}`);

// The newest Node release is always tested. CI does not need the others here, because `oldest-node.test.ts` starts a
// cluster on the oldest one.
await testRelease(t, releases.at(-1) ?? '');
await t.test('the packed npm package works on all older supported releases of Node', fullSizeOnly, async (t) => {
  for (const release of releases.slice(0, -1)) await testRelease(t, release);
});

async function testRelease(t: Test, release: string): Promise<void> {
  const node = nodeBinaryPath(release);
  await t.test(`programs start a store and a cluster on Node ${release}`, async (t) => {
    for (const system of moduleSystems) t.equal(await runDoors({ directory, system, node }), doorsWork, system);
  });

  await t.test(
    `flotilla up starts a cluster on Node ${release}`,
    { skip: missingTools('unshare', 'kubectl') },
    async (t) => {
      const empty = join(directory, release);
      await mkdir(empty);
      const env = { ...process.env, PATH: `${dirname(node)}:${process.env['PATH']}` };
      const printed = await upAndDown({ cwd: empty, env }, { flags: '--config local', meanwhile: askKubelets });
      t.equal(printed.match(/^node-\d +Ready /gm)?.length, 3);
      t.match(printed, 'kubelets: okokok', 'the API server reaches each kubelet at the first try');
    },
  );
}
