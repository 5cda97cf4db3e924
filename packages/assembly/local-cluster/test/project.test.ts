/**
 * Tests how a project directory finds its clusters after the directory was renamed or copied, or its pointer file
 * (which holds the project ID) was lost or tampered with.
 */
import { execFileSync } from 'node:child_process';
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { prepareStateDirectory, stateDirectory } from '@flotilla/cluster';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { claimProject } from '../dist/project/claim-project.js';
import { type KnownProject, type ProjectFacts, matchProject } from '../dist/project/match-project.js';
import { pointerFile, readPointer, writePointer } from '../dist/project/pointer.js';
import { findProjectClusters } from '../dist/project/project-clusters.js';
import { refreshRegistrations } from '../dist/user/registrations.js';

const record = (id: string, path: string, more: Partial<KnownProject> = {}): KnownProject => ({
  id,
  path,
  base: `/state/${id}`,
  hasState: true,
  ...more,
});
const to = (id: string) => ({ type: 'valid', id }) as const;
const [own, gone, other] = [record('own', '/here'), record('gone', '/gone'), record('other', '/other')];
const empty = record('empty', '/here', { hasState: false });

const cases: readonly (readonly [title: string, facts: Partial<ProjectFacts>, outcome: string])[] = [
  [
    'matchProject treats a directory with no pointer file and no project record as a new project',
    { projects: [gone, other] },
    'new',
  ],
  ['matchProject finds a project by its recorded path if the pointer file is missing', { projects: [own] }, 'own own'],
  [
    'matchProject finds a project by its recorded path if the pointer file is damaged',
    { projects: [own], pointer: { type: 'damaged' } },
    'own own',
  ],
  [
    'matchProject prefers the recorded path to a pointer file that refers to another project',
    { projects: [other, own], pointer: to('other') },
    'own own',
  ],
  [
    'matchProject prefers the recorded path to a pointer file that refers to an orphaned project',
    { projects: [gone, own], pointer: to('gone') },
    'own own',
  ],
  [
    'matchProject detects a rename if the pointer file refers to a project whose directory no longer exists',
    { projects: [gone], pointer: to('gone') },
    'renamed gone',
  ],
  [
    'matchProject detects a copy if the pointer file refers to a project whose directory still exists',
    { projects: [other], pointer: to('other') },
    'copied other',
  ],
  [
    'matchProject reports an unknown project if the pointer file refers to an ID that has no record',
    { projects: [other], pointer: to('foreign') },
    'unknown',
  ],
  [
    'matchProject reports an unknown project if the pointer file is damaged and the path has no record',
    { pointer: { type: 'damaged' } },
    'unknown',
  ],
  [
    'matchProject recognizes a renamed directory by its fingerprint if the pointer file is missing',
    { projects: [{ ...gone, fingerprint: '7@1' }], fingerprint: '7@1' },
    'unmarked gone',
  ],
  [
    'matchProject reuses the project record that a failed first start left behind',
    { projects: [empty], pointer: to('empty') },
    'own empty',
  ],
  [
    'matchProject detects a rename even if the new path has a project record without any state',
    { projects: [empty, gone], pointer: to('gone') },
    'renamed gone',
  ],
  [
    'matchProject treats a copy of a project that has no clusters as a new project',
    { projects: [{ ...other, hasState: false }], pointer: to('other') },
    'new',
  ],
];

for (const [title, facts, outcome] of cases) {
  await t.test(title, async (t) => {
    const exists = (path: string): boolean => path !== '/gone';
    const match = matchProject({
      path: '/here',
      fingerprint: undefined,
      pointer: { type: 'missing' },
      projects: [],
      exists,
      ...facts,
    });
    t.equal('project' in match ? `${match.type} ${match.project.id}` : match.type, outcome);
  });
}

async function setUp(t: Test) {
  const home = realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-project-')));
  t.teardown(() => rmSync(home, { recursive: true }));
  process.env['XDG_STATE_HOME'] = home;
  const [path, outside] = [join(home, 'shop'), join(home, 'outside')];
  for (const directory of [path, outside]) mkdirSync(directory);
  const { id, base } = await claimProject(path);
  const state = stateDirectory('single', base);
  prepareStateDirectory(state);
  writePointer(path, id);
  const roots = (): readonly string[] => findProjectClusters(path).clusters.map(({ root }) => root);
  return { path, outside, id, state, roots };
}

const replacements: Readonly<Record<string, (file: string, outside: string) => unknown>> = {
  'a symlink': (file, outside) => symlinkSync(join(outside, 'project-id'), file),
  'a FIFO': (file) => execFileSync('mkfifo', [file]),
  'a file of 100 GB': (file) => {
    writeFileSync(file, '');
    truncateSync(file, 100e9);
  },
  'a path': (file) => writeFileSync(file, '../../../outside\n'),
};

for (const [what, replace] of Object.entries(replacements)) {
  await t.test(
    `a project's .flotilla/project-id file that was replaced by ${what} is ignored and then repaired`,
    async (t) => {
      const { path, outside, id, state, roots } = await setUp(t);
      writeFileSync(join(outside, 'project-id'), '0123456789abcdef');
      rmSync(pointerFile(path));
      replace(pointerFile(path), outside);
      t.same(readPointer(path), { type: 'damaged' });
      t.same(roots(), [state.root]);
      writePointer(path, id);
      t.same(readPointer(path), to(id));
      t.equal(readFileSync(join(outside, 'project-id'), 'utf8'), '0123456789abcdef');
    },
  );
}

await t.test('writePointer refuses to write through a .flotilla directory that is a symlink', async (t) => {
  const { path, outside, id, state, roots } = await setUp(t);
  rmSync(dirname(pointerFile(path)), { recursive: true });
  symlinkSync(outside, dirname(pointerFile(path)));
  t.throws(() => writePointer(path, id), /is not a directory: remove it/);
  t.same([readdirSync(outside), roots()], [[], [state.root]]);
});

await t.test(
  "findProjectClusters trusts a cluster stored in a project's .flotilla directory only if that cluster is also registered in the user's own list",
  async (t) => {
    const { path, outside, state, roots } = await setUp(t);
    const marker = dirname(pointerFile(path));
    const [old, elsewhere] = [stateDirectory('old', marker), stateDirectory('elsewhere', outside)];
    for (const one of [old, elsewhere, stateDirectory('forged', marker)]) prepareStateDirectory(one);
    for (const one of [old, elsewhere]) await refreshRegistrations({ state: one, argv: [], directory: '/', env: {} });
    symlinkSync(elsewhere.root, join(marker, 'link'));
    t.same(roots(), [state.root, old.root]);
    t.same(
      findProjectClusters(path).unconfirmed.map(({ root }) => root),
      [join(marker, 'forged'), join(marker, 'link')],
    );
  },
);

await t.test(
  'Git ignores .flotilla/project-id, and a project is still recognized after `git clean` removes that file and the directory is renamed',
  needs('git'),
  async (t) => {
    const { path, state, roots } = await setUp(t);
    const git = (...args: string[]): string => execFileSync('git', args, { cwd: path, encoding: 'utf8' });
    git('init', '--quiet');
    t.equal(git('status', '--porcelain'), '');
    git('clean', '-fdx');
    t.same([readdirSync(path), roots()], [['.git'], [state.root]]);
    renameSync(path, `${path}-2`);
    t.equal(findProjectClusters(`${path}-2`).match.type, 'unmarked');
  },
);
