/** Tests the commands that run on a server, with a fake API server, a fake restic and an in-memory datastore. */
import { failure, flotilla, output, rows } from '../support/flotilla.ts';
import { copyFileSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { syncBuiltinESMExports } from 'node:module';
import v8 from 'node:v8';
import { installRestic } from '@flotilla/backup/test/support/restic';
import { startStore } from '@flotilla/backup/test/support/store';
import { addClaim, answerVolumeCall, directoryName } from '@flotilla/backup/test/support/volumes';
import { createReadyNode } from '@flotilla/api-client/test/support/objects';
import { ensureClusterCertificates } from '@flotilla/cluster';
import { onLinux, override } from '@flotilla/base/test/support/bench';
import { keeper } from '@flotilla/volumes/test/support/volume-cluster';
import t, { type Test } from 'tap';
import { type Sent, type TestApi, serveApi } from '../support/api.ts';
import { addMachine, useOwnImageStore } from '../support/clusters.ts';
import { emptyHome, write } from '../support/home.ts';

t.afterEach(emptyHome);
const { endpoints } = await startStore(t);

async function serveMachine(t: Test) {
  const [api, state] = [await serveApi(t, { hasTls: true }), addMachine('server')];
  const specs = [{ id: 'admin', subject: { commonName: 'admin' }, purpose: { type: 'client' } }] as const;
  await ensureClusterCertificates({ directory: state.pki, clusterName: 'test', specs, nowMs: Date.now() });
  writeFileSync(`${state.pki}/ca.crt`, api.authority);
  copyFileSync(api.kubeconfig, state.kubeconfig);
  write(`${state.pki}/datastore.json`, { endpoints });
  write(state.apiServers, [`127.0.0.1:${api.port}`]);
  api.routes.set('/readyz', 'ok');
  return { api, onServer: (line: string) => [...line.split(' '), '--state-dir', state.root] };
}

/** Adds the claim `shop/log`, whose files change while they are read, and returns the directories of its node. */
async function addBusyClaim({ client, routes }: TestApi): Promise<Map<string, Buffer>> {
  // The archive is a number, because the test API server parses every request body as JSON.
  const archives = new Map([[directoryName('log'), Buffer.from('1')]]);
  const answer = ({ path, query, body }: Sent, response: ServerResponse): void => {
    const url = `${path}?${new URLSearchParams(query).toString()}`;
    const extra = { changes: 'log changed', entries: [] };
    response.end(answerVolumeCall(archives, url, Buffer.from(JSON.stringify(body) ?? ''), extra));
  };
  for (const operation of 'list usage users trash measure read write finish discard remove'.split(' '))
    routes.set(`/api/v1/nodes/own/proxy/volumes/${operation}`, answer);
  await createReadyNode(client, 'own', keeper);
  await addClaim(client, 'log', { node: 'own', namespace: 'shop' });
  return archives;
}

void t.test(
  'the backup subcommands set up a schedule, take backups, mark claims and restore them',
  onLinux,
  async (t) => {
    const [{ api, onServer }, { env }] = [await serveMachine(t), installRestic(t)];
    override(t, process, 'getuid', () => 0);
    // `backup now` would tune V8 for size, which slows down the other tests of this process.
    t.teardown(syncBuiltinESMExports);
    override(t, v8, 'setFlagsFromString', () => undefined);
    syncBuiltinESMExports();
    const backup = (words: string) => output(onServer(`backup ${words}`), { env });
    await api.put({ kind: 'ConfigMap', metadata: { namespace: 'kube-system', name: 'flotilla-status' } });
    write('password', 'secret');
    t.match(
      await backup(
        'schedule --repository repository --password-file password --at 03:00 --keep 2 --keep-weekly 3 --keep-monthly 4 --max-wait 5m',
      ),
      /every 24h from 03:00 UTC, and keeps the last 2 and 3 weekly and 4 monthly\.\nA backup waits up to 5m [^]*Store the password/,
    );
    t.notMatch(await backup('schedule'), 'password');
    t.match(await failure(onServer('backup schedule --keep-weekly=')), 'weekly');
    t.equal(await backup('cancel'), 'No backup is running.\n');

    await addClaim(api.client, 'db', { node: 'gone' });
    t.match(await flotilla(onServer('backup now'), { env }), {
      code: 1,
      stderr: 'the backup is not complete:\n  claim default/db',
    });
    t.match(await backup('accept db'), 'Claim default/db is backed up without warnings');
    t.match(await backup('accept db --undo'), 'is backed up as usual');
    t.match(await backup('exclude db'), 'is excluded from backups');
    t.match(await backup('now'), /\nThe backup is complete\.\n$/);
    t.match(await backup('list'), /the store and the keys \(manual\)\n[^]*excluded +claim default\/db/);

    const archives = await addBusyClaim(api);
    t.match(await flotilla(onServer('backup now'), { env }), {
      code: 1,
      stderr: 'the backup is not complete:\n  the backup of claim shop/log may be inconsistent',
    });
    const restore = 'volume restore log -n shop';
    t.match(await failure(onServer(restore), { env }), 'has no consistent backup');
    await backup('accept log -n shop');
    t.match(await failure(onServer(restore), { env }), '--replace');
    t.match(await failure(onServer(`${restore} --backup ffff`), { env }), 'ffff');
    archives.set(directoryName('log'), Buffer.from('2'));
    await output(onServer(`${restore} --replace`), { env });
    t.strictSame([...archives.values()].map(String), ['1']);

    const [id = ''] = /^\w{8}(?= .*\(manual\))/m.exec(await backup('list')) ?? [];
    t.match(await flotilla(onServer(`backup delete ${id}`), { env }), { code: 1, stderr: 'nothing was deleted' });
    t.match(await backup(`delete ${id} --yes`), /: the store and the keys\nThe backups are deleted/);

    t.match(await failure(onServer('backup schedule --off'), { env }), /--interval 0[^]*password.*confirm with --yes/);
    t.match(await backup('schedule'), /^The cluster is backed up to/);
    t.match(await backup('schedule --off --yes'), /^Backups are off/);
    t.match(await failure(onServer('backup restore-namespace shop')), 'has no backup repository');
  },
);

void t.test('on a server, images that are built, loaded or tagged are shared with all machines', async (t) => {
  const [{ onServer }, worker] = [await serveMachine(t), addMachine('worker')];
  useOwnImageStore(t);
  const image = async (words: string) =>
    (await output(onServer(`image ${words}`))).replaceAll('docker.io/library/', '');
  const list = async () => rows(await image('ls')).map((row) => row.replace(/ \|.*\|/, ''));
  write('Dockerfile', 'FROM scratch\nLABEL a=b');
  t.match(await image('build . -t built'), /\nbuilt built:latest for all machines\n$/);
  for (const words of ['build . -t loaded:1', 'save loaded:1 -o image.tar']) await image(`${words} --image-dir other`);
  t.equal(await image('load image.tar'), 'loaded loaded:1 for all machines\n');
  t.equal(await image('tag loaded:1 copy:1'), 'tagged copy:1 for all machines\n');
  await image('rm loaded:1');
  t.strictSame(await list(), ['IMAGE SHARED', 'built:latest yes', 'copy:1 yes']);
  t.match(await output(['image', 'load', 'image.tar', '--state-dir', worker.root]), 'for this machine only');
  t.equal((await list()).at(-1), 'loaded:1 no');
});
