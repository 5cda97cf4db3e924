/** Tests the `volume` subcommands that work on a claim's files, against fake kubelets. */
import { failure, flotilla, output, rows } from '../support/flotilla.ts';
import { readFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { namespaces, persistentVolumeClaims, pods, resumeClaimAnnotation } from '@flotilla/api';
import { patchStatus } from '@flotilla/api-client/test/support/objects';
import { until } from '@flotilla/base/test/support/until';
import { createVolumeCluster, data } from '@flotilla/volumes/test/support/volume-cluster';
import type { ServerResponse } from 'node:http';
import t, { type Test } from 'tap';
import { type Sent, serveApi } from '../support/api.ts';
import { write } from '../support/home.ts';

const { formatClaims } = await import('../../dist/volume/volume.js');

/** Serves a cluster whose claim `data` has the content `old` on node `a`. */
async function serveVolumes(t: Test) {
  const cluster = await createVolumeCluster('a');
  const { routes } = await serveApi(t, { memory: cluster.server });
  const askKubelet = async ({ path, query, body }: Sent, response: ServerResponse) => {
    const url = `${path}?${new URLSearchParams(query).toString()}`;
    response.end(await buffer(cluster.kubelets.post(url, Buffer.from(JSON.stringify(body) ?? ''), {})));
  };
  const operations = 'list usage users trash measure discard recover remove read write checksum finish'.split(' ');
  for (const node of ['a', 'b'])
    for (const operation of operations) routes.set(`/api/v1/nodes/${node}/proxy/volumes/${operation}`, askKubelet);
  return { ...cluster, routes };
}

void t.test(
  "volume list only counts other namespaces' directories, and volume purge deletes one by its ID",
  async (t) => {
    const { kubelets, files } = await serveVolumes(t);
    for (const name of ['pv-1_default_db', 'pv-2_shop_db', 'backups']) kubelets.disk.set(`a/${name}`, 'lost');
    const lines = rows(await output('volume list'));
    const id = lines[5]?.slice(0, 8);
    t.match(lines[1], /^default \| data \| a \| \w+ \| 3 B \| never$/);
    t.strictSame(lines.slice(5), [
      `${id} | default | db | a | unreferenced | 4 B | never`,
      '',
      'Trashed or unreferenced directories outside this namespace: 2; -A lists them.',
    ]);
    t.match(rows(await output('volume list -A')).slice(6), { length: 2, 0: 'shop | db', 1: '/disk/backups' });
    t.match(await failure(`volume purge ${id}`), /claim default\/db .* the cluster at http:.*confirm with --yes$/);
    t.strictSame(await flotilla(`volume purge ${id} --yes`), { code: 0, stdout: '', stderr: `purged ${id}\n` });
    t.strictSame(files(), ['a/backups: lost', 'a/pv-2_shop_db: lost', 'a/pv-data_1: old']);
  },
);

void t.test("volume list gives the trash's times in JSON, and marks a claim that awaits its data", async (t) => {
  const common = { id: 'a1', claim: data, state: 'deleted', path: '/old', usedBytes: 3 } as const;
  const shared = { ...common, node: 'a', directory: 'old', isShared: true };
  const detached = [shared, { ...shared, isShared: false, trashedAtMs: 1000, expiresAtMs: 2000 }];
  t.strictSame(JSON.parse(formatClaims([], { output: 'json', detached })), [
    common,
    { ...common, node: 'a', trashedAt: '1970-01-01T00:00:01.000Z', expiresAt: '1970-01-01T00:00:02.000Z' },
  ]);
  t.strictSame(rows(formatClaims([{ ...data, state: 'unused', awaitsData: true } as never], {})).slice(1), [
    'default | data | - | unused, awaits its data | - | never',
  ]);
});

void t.test('volume undelete needs --replace or --as if the claim has files', async (t) => {
  const { api, kubelets, files } = await serveVolumes(t);
  await api.resource(namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'default' } });
  kubelets.disk.set('a/pv-1_default_data', 'lost');
  t.match(await failure('volume undelete data'), /has files.*--as NAME/);
  t.match(await flotilla('volume undelete data --replace'), {
    code: 0,
    stderr: /the files are back in claim default\/data\n$/,
  });
  t.strictSame(files(), ['a/pv-data_new: lost']);
  kubelets.before['recover'] = () =>
    patchStatus(api, persistentVolumeClaims, { ...data, name: 'copy' }, { phase: 'Bound' });
  t.match(await flotilla('volume undelete data --as copy'), { code: 0, stderr: /back in claim default\/copy\n$/ });
  t.match(files(), ['a/pv-data_new: lost', /_default_copy: old$/]);
});

void t.test("volume clean prints its command's output, reports a failure, and deletes its pod", async (t) => {
  const { api, routes } = await serveVolumes(t);
  const listPods = async () => (await api.resource(pods).list()).items;
  t.match(await failure('volume clean data -- true'), 'give --image');
  for (const [phase, exitCode, expected] of [
    ['Succeeded', 0, { code: 0 }],
    ['Failed', 3, { code: 1, stderr: 'the command exited with 3' }],
  ] as const) {
    const cleaning = flotilla('volume clean data --image tools -- rm -v é');
    const { metadata, spec } = await until(async () => (await listPods())[0]);
    t.hasStrict(spec.containers, [{ image: 'tools', command: ['rm', '-v', 'é'] }]);
    routes.set(`GET /api/v1/namespaces/default/pods/${metadata.name}/log`, 'removed é\n');
    await patchStatus(api, pods, metadata, {
      phase,
      containerStatuses: [{ name: 'clean', state: { terminated: { exitCode } } }],
    });
    t.match(await cleaning, { ...expected, stdout: /^removed é\n$/ });
    t.strictSame(await listPods(), []);
  }
});

void t.test('volume resume annotates the claim, so that its pods may start again', async (t) => {
  const { claims } = await serveVolumes(t);
  t.match(await failure('volume resume data -n shop'), 'shop/data does not exist');
  t.match(await flotilla('volume resume data'), { code: 0, stderr: /^the pods of claim data may start again/ });
  t.ok((await claims.get(data)).metadata.annotations?.[resumeClaimAnnotation]);
});

void t.test('volume create makes a claim only once', async (t) => {
  const { keys } = await serveApi(t);
  for (const said of ['created volume media', 'volume media exists already,'])
    t.hasStrict(await flotilla('volume create media -n shop'), {
      code: 0,
      stderr: `${said} as the claim media in namespace shop\n`,
    });
  t.strictSame(await keys('PersistentVolumeClaim'), ['shop/media']);
});

void t.test("volume export writes a claim's archive to the file that -o names", async (t) => {
  await serveVolumes(t);
  const file = write('data.tar');
  t.strictSame(await flotilla(`volume export data -o ${file}`), {
    code: 0,
    stdout: '',
    stderr: `exported claim data to ${file}\n`,
  });
  t.equal(readFileSync(file, 'utf8'), 'old');
});

// The archives of the next tests are numbers, because the test API server parses every request body as JSON.
void t.test('volume import replaces files only with --replace, and reads a file or standard input', async (t) => {
  const { files } = await serveVolumes(t);
  const file = write('data.tar', '1');
  t.match(await failure(`volume import data ${file}`, { typed: '' }), '--replace');
  t.strictSame(files(), ['a/pv-data_1: old']);
  for (const [source, content] of [
    [file, '1'],
    ['-', '2'],
  ]) {
    const { code, stderr } = await flotilla(`volume import data ${source} --replace`, { piped: '2' });
    t.strictSame([code, rows(stderr).at(-1)], [0, 'imported the archive into claim data on node a']);
    t.strictSame(files(), [`a/pv-data_new: ${content}`]);
  }
});

void t.test('volume move copies the files to the node that --to names, and reports that node', async (t) => {
  const { kubelets, files } = await serveVolumes(t);
  kubelets.disk.set('a/pv-data_1', '1');
  const { code, stderr } = await flotilla('volume move data --to b');
  t.strictSame([code, rows(stderr).at(-1)], [0, 'claim data is on node b']);
  t.strictSame(files(), ['b/pv-data_new: 1']);
});

void t.test('volume reset refuses a claim that still has its data', async (t) => {
  const { files } = await serveVolumes(t);
  t.match(await failure('volume reset data'), 'has not lost its data, so there is nothing to reset');
  t.strictSame(files(), ['a/pv-data_1: old']);
});
