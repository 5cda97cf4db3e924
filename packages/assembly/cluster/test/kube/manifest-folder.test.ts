/** Tests how manifest files are found, and how a folder of them is kept applied. */
import { rmSync, symlinkSync, utimesSync } from 'node:fs';
import { relative } from 'node:path';
import { createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { manifestFiles } from '../../dist/kube/manifest-files.js';
import { followManifestFolder } from '../../dist/kube/manifest-folder.js';
import { readManifests } from '../../dist/kube/manifests.js';
import { createKubeBench, manifestText } from '../support/kube.ts';

void t.test('manifestFiles expands directories and glob patterns', async (t) => {
  const names = ['a.yaml', 'a.yaml.bak', 'b+.yml', 'cc.json', 'one/a.yaml', 'two/b.yaml', '.hidden/a.yaml', 'empty/'];
  const root = createDirectory(t, Object.fromEntries(names.map((name) => [name, ''])));
  for (const [path, expected] of [
    ['', 'a.yaml b+.yml cc.json'],
    ['a.yaml.bak', 'a.yaml.bak'],
    ['*.yaml', 'a.yaml'],
    ['??.*', 'b+.yml cc.json'],
    ['b+.*', 'b+.yml'],
    ['t*', 'two/b.yaml'],
    ['*/a.yaml', 'one/a.yaml'],
    ['*/*', 'one/a.yaml two/b.yaml'],
  ])
    for (const base of [root, relative('.', root)])
      t.equal(
        manifestFiles(`${base}/${path}`)
          .map((file) => relative(root, file))
          .join(' '),
        expected,
        `${base}/${path}`,
      );
  for (const path of [`${root}/empty`, `${root}/none/*`, '*.none'])
    t.equal(await describeFailure(() => manifestFiles(path)), `MANIFEST_INVALID: there is no manifest at ${path}`);
  t.match(await describeFailure(() => manifestFiles('**/a.yaml')), 'MANIFEST_INVALID: **: `**` is not supported');
});

void t.test('readManifests names the file and gives one line for each problem', async (t) => {
  const root = createDirectory(t, { alias: '*none', syntax: 'a: [1', two: 'apiVersion: v1\n---\n1' });
  for (const [name, expected] of [
    ['none', /^cannot read \S+none: ENOENT/],
    ['alias', /^\S+alias:1: unidentified alias/],
    ['syntax', /^\S+syntax:1: unexpected end of the stream within a flow collection$/],
    ['two', /^\S+two:1: an object has no apiVersion or no kind\n\S+two:3: a document is not an object$/],
  ] as const)
    t.throws(() => readManifests(`${root}/${name}`), { code: 'MANIFEST_INVALID', message: expected });
});

/** Follows a folder that is empty at first. `poll` runs one round, and returns its writes, messages and problem. */
async function follow(t: Test, more: { server?: string } = {}) {
  const [folder, bench, clock, ending] = [
    createDirectory(t),
    await createKubeBench(t),
    createManualClock(),
    new AbortController(),
  ];
  const lines: string[] = [];
  const connections = { opened: 0, closed: 0 };
  const following = followManifestFolder({
    folder,
    connect() {
      connections.opened++;
      const client = bench.connect();
      return { ...client, close: () => (connections.closed++, client.close()) };
    },
    showPath: (path) => path.replace(folder, '.'),
    tell: (line) => void lines.push(line),
    onProblem: (problem) => void (problem !== undefined && lines.push(`problem: ${problem}`)),
    clock,
    signal: ending.signal,
    ...more,
  });
  t.teardown(() => {
    ending.abort();
    return following;
  });
  await until(() => clock.pending);
  async function poll(): Promise<readonly string[]> {
    await clock.advance(1_000);
    await until(() => clock.pending);
    const written = bench.writes
      .splice(0)
      .map(({ path }) => path.replace(/^.*namespaces\/(.*)\?fieldManager=flotilla-manifests&.*/, '$1'));
    return [...written, ...lines.splice(0)];
  }
  return { ...bench, folder, connections, poll };
}

void t.test('followManifestFolder applies each visible manifest file once, and again when it changes', async (t) => {
  const { folder, connections, poll } = await follow(t);
  createFiles(folder, {
    'b/c.yml': manifestText('c', 'Namespace'),
    'a.yaml': manifestText('a'),
    '.draft.yaml': manifestText('draft'),
    'notes.txt': manifestText('notes'),
  });
  symlinkSync(folder, `${folder}/no-file.yaml`);
  t.strictSame(await poll(), ['c', 'default/pods/a', 'applied ./a.yaml', 'applied ./b/c.yml']);
  t.strictSame(await poll(), []);
  createFiles(folder, { 'a.yaml': manifestText('edited') });
  t.strictSame(await poll(), ['default/pods/edited', 'applied ./a.yaml']);
  t.strictSame(connections, { opened: 2, closed: 2 });
  rmSync(folder, { recursive: true });
  t.match(await poll(), ["problem: the manifests in . can't be applied: ENOENT"]);
});

void t.test('followManifestFolder retries only the rejected objects, with a backoff of up to 30 s', async (t) => {
  const { folder, failures, poll } = await follow(t);
  failures.set('/api/v1/namespaces/default/pods/bad', 422);
  createFiles(folder, { 'a.yaml': manifestText('bad') + manifestText('good') });
  t.strictSame(await poll(), ['default/pods/bad', 'default/pods/good'], 'a first failure is not reported');
  t.strictSame(await poll(), ['default/pods/bad', 'problem: ./a.yaml: Pod bad: refused']);
  const retries = [];
  for (let second = 2; second <= 60; second++) if ((await poll()).includes('default/pods/bad')) retries.push(second);
  t.strictSame(retries, [3, 7, 15, 31]);
  failures.clear();
  t.strictSame(await poll(), ['default/pods/bad', 'applied ./a.yaml']);
});

void t.test('followManifestFolder reports unreadable files in one line, and applies the others', async (t) => {
  const { folder, poll } = await follow(t);
  createFiles(folder, { 'a.yaml': '1\n---\n2', 'c.yaml': manifestText('c') });
  symlinkSync('none', `${folder}/b.yaml`);
  t.strictSame(await poll(), ['default/pods/c', 'applied ./c.yaml']);
  t.strictSame(await poll(), [`problem: ${folder}/a.yaml:1: a document is not an object (and 1 more)`]);
});

void t.test("followManifestFolder records a file's server and time only if the server has a name", async (t) => {
  for (const [more, expected] of [
    [{}, '"metadata":{"name":"a"}'],
    [{ server: 'one' }, '"one 1970-01-01T00:00:05.000Z '],
  ] as const) {
    const { folder, bodies, poll } = await follow(t, more);
    createFiles(folder, { 'a.yaml': manifestText('a') });
    utimesSync(`${folder}/a.yaml`, 1, 5);
    await poll();
    t.match(JSON.stringify(bodies.get('/api/v1/namespaces/default/pods/a')), expected);
  }
});
