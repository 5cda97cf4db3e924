/** Tests when the background loops of a server run, what they log, and when they stay silent. */
import { existsSync, mkdirSync } from 'node:fs';
import { configMaps, nodes } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { allRecords } from '@flotilla/backup/schedule';
import { createManualClock } from '@flotilla/base';
import { createSteppedClock, day } from '@flotilla/base/test/support/clocks';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { openImageLibrary } from '@flotilla/oci';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import type { EtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { syncImages } from '../../dist/components/image-sync.js';
import { addNode, createContext, signal, startKind } from '../support/bench.ts';

/** Returns a request that hangs until its signal is aborted, and then fails. */
const hang = (limit: AbortSignal): Promise<never> =>
  new Promise((_, reject) => limit.addEventListener('abort', () => reject(new Error('aborted'))));

t.test('the member-upkeep component ends once its member is a voter, and is silent when it is stopped', async (t) => {
  const [clock, peerUrl] = [createManualClock(), 'https://192.0.2.1:2380'];
  const start = (memberList: (options: { signal: AbortSignal }) => Promise<unknown>) => {
    const admin = { etcd: { cluster: { memberList } } as unknown as EtcdClient };
    return startKind(t, 'member-upkeep', { name: 'one', peerUrl, stateDirectory: '/s' }, { clock, admin });
  };
  const voter = await start(() => Promise.resolve([{ name: 'one', peerUrls: [peerUrl], isLearner: false }]));
  const stopped = await start((options) => hang(options.signal));
  await clock.advance(0);
  await stopped.close();
  t.strictSame([clock.pending, voter.logger.lines, stopped.logger.lines], [0, [], []]);
});

t.test('without a schedule, the backup-schedule component reads its records again only after a change', async (t) => {
  const [clock, calls] = [createManualClock(), [] as unknown[]];
  const scripts = [['created', 'progress', 'events'], ['created', 'fails'], ['progress']];
  let revision = 0;
  async function* watch({ signal: limit, ...range }: { readonly signal: AbortSignal }) {
    calls.push(range);
    for (const type of scripts.shift() ?? []) {
      if (type === 'fails') throw new Error('compacted');
      yield { type };
    }
    await hang(limit);
  }
  const range = () => Promise.resolve({ header: { revision: (revision += 10) }, kvs: [] });
  const options = { nodeName: 'one', stateDirectory: '/s', isDatastore: false };
  const admin = { etcd: { kv: { range }, watch } as unknown as EtcdClient };
  const { logger, close } = await startKind(t, 'backup-schedule', options, { clock, admin });
  const watchesFrom = (...revisions: number[]) => revisions.map((startRevision) => ({ ...allRecords, startRevision }));
  await clock.advance(9_999);
  t.strictSame(calls.splice(0), watchesFrom(11, 21));
  await clock.advance(day);
  await close();
  t.strictSame(calls, watchesFrom(31));
  t.strictSame(logger.lines, [['warn', 'failed to follow the backup schedule', { reason: 'compacted' }]]);
});

t.test('the manifests component waits for its default folder, and reports a missing configured one once', async (t) => {
  const [api, root] = [createMemoryServer().client(), createDirectory(t)];
  await addNode(api, 'one');
  const start = async (folder: string, isRequired: boolean) => {
    const [clock, options] = [createSteppedClock(), { nodeName: 'one', folder, isRequired }];
    return { clock, ...(await startKind(t, 'manifests', options, { clock, admin: { api } })) };
  };
  const optional = await start(`${root}/default`, false);
  t.strictSame([await optional.clock.asleep(), await optional.clock.step()], [5_000, 5_000]);
  mkdirSync(`${root}/default`);
  t.strictSame([await optional.clock.step(), optional.logger.lines], [1_000, []]);

  const folder = root + '/long'.repeat(120);
  const { clock, logger } = await start(folder, true);
  const readProblem = async () =>
    (await api.resource(nodes).get({ name: 'one' })).metadata.annotations?.['flotilla.dev/manifests-problem'];
  const reason = await until(readProblem);
  await clock.step();
  t.strictSame([reason.length, logger.lines], [1_000, [['warn', 'failed to apply the manifests', { reason }]]]);
});

t.test('the image-sync component sleeps for 10 minutes, and retries sooner only after a failure', async (t) => {
  const [api, clock, { state }] = [createMemoryServer().client(), createSteppedClock(), createContext(t)];
  const options = { directory: state.sharedImages, kubeconfig: state.kubeconfig, serversFile: state.apiServers };
  const delays: number[] = [];
  const after: typeof clock.after = (delayMs, callback) => (delays.push(delayMs), clock.after(delayMs, callback));
  const { logger } = await startKind(t, 'image-sync', options, { clock: { ...clock, after }, admin: { api } });
  await until(() => delays.includes(600_000));
  t.notOk(existsSync(state.sharedImages), 'no image store is created without a shared image');
  const [metadata, digest] = [{ namespace: 'kube-system', name: 'flotilla-images' }, `sha256:${'1'.repeat(64)}`];
  await create(api, configMaps, { metadata, data: { a: JSON.stringify({ name: 'a', digest, id: digest, size: 1 }) } });
  await until(() => logger.lines.some(([level]) => level === 'warn'));
  t.ok((delays.splice(0).at(-1) ?? Infinity) <= 2_000);
  await api.resource(configMaps).delete(metadata);
  await until(() => delays.includes(600_000));
});

t.test('syncImages names each image that it fails to copy, and keeps one that is shared again', async (t) => {
  const user = { name: 'a', user: {} };
  const [cluster, place] = [{ server: 'https://a' }, { cluster: 'a', user: 'a' }];
  const config = { clusters: [{ name: 'a', cluster }], users: [user], contexts: [{ name: 'a', context: place }] };
  const { state } = createContext(t, { kubeconfig: JSON.stringify({ ...config, 'current-context': 'a' }) });
  const [clock, directory, archive] = [createManualClock(), state.sharedImages, `${state.root}/image.tar`];
  const library = openImageLibrary({ directory, clock });
  t.teardown(() => library.close());
  await writeImageArchive(archive, [{ name: 'app:1', layers: [await packTar([{ name: 'file', text: 'app' }])] }]);
  await library.load(archive);
  const digest = library.store.list()[0]?.manifest ?? '';
  const sync = (listed: readonly (readonly [string, string])[], afterMs: number) =>
    syncImages(
      { listed: listed.map(([name, id]) => ({ name, digest: id, id, size: 1 })), withdrawn: new Set([digest]) },
      {
        directory,
        kubeconfig: state.kubeconfig,
        serversFile: state.apiServers,
        signal,
        clock: { ...clock, wallMs: () => clock.wallMs() + afterMs },
      },
    );
  const isKept = (): boolean => library.store.list().some(({ name }) => name.endsWith('app:1'));
  t.match((await sync([['absent:1', `sha256:${'1'.repeat(64)}`]], 0)).join('\n'), /^absent:1: [^\n]+$/);
  await sync([['app:1', digest]], day);
  t.ok(isKept());
  await sync([], 600_000);
  t.ok(isKept(), 'a copy is kept for its first 10 minutes');
  await sync([], 600_001);
  t.notOk(isKept());
});
