/**
 * Tests migrating the state of a cluster from an older version, also to another file system. An interrupted migration
 * must not lose data.
 */
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type RunningCluster,
  isCopy,
  markAsOriginal,
  prepareStateDirectory,
  processIdentity,
  stateDirectory,
  writeRunning,
} from '@flotilla/cluster';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { claimProject } from '../dist/project/claim-project.js';
import { migrateClusters, migrationObstacle } from '../dist/project/migration.js';

const otherDisk = '/dev/shm';
const skip =
  needs('Linux', 'GNU tar').skip ||
  ((!existsSync(otherDisk) || statSync(otherDisk).dev === statSync(tmpdir()).dev) && 'needs two file systems');
const { signal } = new AbortController();

async function setUp(t: Test, disk: string) {
  const [path, home] = [
    realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-old-'))),
    mkdtempSync(join(disk, 'state-home-')),
  ];
  t.teardown(() => [path, home].map((directory) => rmSync(directory, { recursive: true })));
  process.env['XDG_STATE_HOME'] = home;
  const original = stateDirectory('single', join(path, '.flotilla'));
  prepareStateDirectory(original);
  markAsOriginal(original);
  mkdirSync(original.volumes);
  const rows = join(original.volumes, 'rows');
  writeFileSync(rows, 'old');
  const project = await claimProject(path);
  const target = stateDirectory('single', project.base);
  const migrate = (onStep: (name: string, step: string) => void = () => undefined) =>
    migrateClusters(project, existsSync(original.root) ? [original] : [], { signal, onStep });
  const checkMoved = (content: string): void => {
    t.equal(readFileSync(join(target.volumes, 'rows'), 'utf8'), content);
    t.same([readdirSync(join(path, '.flotilla')), readdirSync(project.base)], [[], ['project.json', 'single']]);
    t.notOk(isCopy(target), 'it keeps its addresses');
  };
  return { project, original, target, rows, migrate, checkMoved };
}

await t.test(
  'migrateClusters moves a state directory without copying it if the target is on the same file system',
  async (t) => {
    const { migrate, checkMoved } = await setUp(t, tmpdir());
    await migrate((_, step) => t.fail(step));
    checkMoved('old');
  },
);

await t.test('migrationObstacle prevents the migration of a running cluster', async (t) => {
  const { original } = await setUp(t, tmpdir());
  t.equal(migrationObstacle(original), undefined);
  const { pid } = process;
  writeRunning(original.running, { pid, identity: processIdentity(pid) } as RunningCluster);
  t.match(migrationObstacle(original), 'it is running');
});

for (const step of ['copy', 'verify', 'retire', 'commit', 'remove']) {
  await t.test(
    `a state migration that is killed before its "${step}" step is completed by the next migration`,
    { skip },
    async (t) => {
      const { project, original, rows, migrate, checkMoved } = await setUp(t, otherDisk);
      const program = `
      import { migrateClusters } from '${new URL('../dist/project/migration.js', import.meta.url).href}';
      const [project, original, fatal] = JSON.parse(process.argv[1]);
      const onStep = (_, step) => step === fatal && process.kill(process.pid, 'SIGKILL');
      await migrateClusters(project, [original], { signal: new AbortController().signal, onStep });`;
      const args = ['--input-type=module', '-e', program, JSON.stringify([project, original, step])];
      t.has(spawnSync(process.execPath, args, { encoding: 'utf8' }), { signal: 'SIGKILL', stderr: '' });
      // As long as the original directory is still in place, an older version could run the cluster again and change its
      // data.
      const hasRunAgain = existsSync(rows);
      if (hasRunAgain) writeFileSync(rows, 'new');
      await migrate();
      checkMoved(hasRunAgain ? 'new' : 'old');
    },
  );
}

await t.test(
  'migrateClusters discards a copy that differs from the original, and keeps the original',
  { skip },
  async (t) => {
    const { target, rows, migrate, checkMoved } = await setUp(t, otherDisk);
    const changing = migrate((_, step) => (step === 'verify' ? writeFileSync(rows, 'new') : undefined));
    await t.rejects(changing, { code: 'MIGRATION_FAILED', message: /the copy differs from the original/ });
    t.same([existsSync(rows), existsSync(target.root)], [true, false]);
    await migrate();
    checkMoved('new');
  },
);
