/** How a project finds its clusters, whatever has happened to its directory and to its pointer. */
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
  ['a directory without a pointer or a record is new', { projects: [gone, other] }, 'new'],
  ['a record of the path counts without a pointer', { projects: [own] }, 'own own'],
  [
    'a record of the path counts against a damaged pointer',
    { projects: [own], pointer: { type: 'damaged' } },
    'own own',
  ],
  ['a pointer cannot redirect a project to another', { projects: [other, own], pointer: to('other') }, 'own own'],
  ['a pointer cannot redirect a project to an orphan', { projects: [gone, own], pointer: to('gone') }, 'own own'],
  ['a pointer to a project that is gone means a rename', { projects: [gone], pointer: to('gone') }, 'renamed gone'],
  ['a pointer to a project that exists means a copy', { projects: [other], pointer: to('other') }, 'copied other'],
  ['a pointer to nothing is a conflict', { projects: [other], pointer: to('foreign') }, 'unknown'],
  ['a damaged pointer without a record is a conflict', { pointer: { type: 'damaged' } }, 'unknown'],
  [
    'a renamed directory that has lost its pointer is recognized',
    { projects: [{ ...gone, fingerprint: '7@1' }], fingerprint: '7@1' },
    'unmarked gone',
  ],
  ['the record of a failed first start is used again', { projects: [empty], pointer: to('empty') }, 'own empty'],
  ['a record without state does not hide a rename', { projects: [empty, gone], pointer: to('gone') }, 'renamed gone'],
  [
    'a copy of a project without clusters is new',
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
  await t.test(`a pointer that was replaced by ${what} is ignored and repaired`, async (t) => {
    const { path, outside, id, state, roots } = await setUp(t);
    writeFileSync(join(outside, 'project-id'), '0123456789abcdef');
    rmSync(pointerFile(path));
    replace(pointerFile(path), outside);
    t.same(readPointer(path), { type: 'damaged' });
    t.same(roots(), [state.root]);
    writePointer(path, id);
    t.same(readPointer(path), to(id));
    t.equal(readFileSync(join(outside, 'project-id'), 'utf8'), '0123456789abcdef');
  });
}

await t.test('nothing is written through a symlink in the place of .flotilla', async (t) => {
  const { path, outside, id, state, roots } = await setUp(t);
  rmSync(dirname(pointerFile(path)), { recursive: true });
  symlinkSync(outside, dirname(pointerFile(path)));
  t.throws(() => writePointer(path, id), /is not a directory: remove it/);
  t.same([readdirSync(outside), roots()], [[], [state.root]]);
});

await t.test("a cluster in .flotilla counts only if the user's list confirms it", async (t) => {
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
});

await t.test(
  'Git ignores the pointer, and a project that is renamed after `git clean` is not taken for new',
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
