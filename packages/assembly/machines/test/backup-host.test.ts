/** Tests what a server adds to a backup run: the snapshot of its store member, the status report and the schedule. */
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { configMaps } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { changeSettings, describeSubject, listOwnBackups, runManualBackup } from '@flotilla/backup';
import { readRecords } from '@flotilla/backup/schedule';
import { installRestic } from '@flotilla/backup/test/support/restic';
import { startStore } from '@flotilla/backup/test/support/store';
import { createSteppedClock, hour, noon } from '@flotilla/base/test/support/clocks';
import { until } from '@flotilla/base/test/support/until';
import { writeMachineRecord } from '@flotilla/cluster';
import type { EtcdClient } from '@flotilla/store-client';
import t, { type Test } from 'tap';
import { createBackupHost } from '../dist/snapshots/backup-host.js';
import { createContext, createPki, serverRecord, startKind } from './support/bench.ts';

const etcd = await startStore(t);
const context = createContext(t);
const { state } = context;
await createPki(state.pki);
writeMachineRecord(state, serverRecord);
const statusPlace = { namespace: 'kube-system', name: 'flotilla-status' };
const records = () => readRecords(etcd, context);
const putRecord = (name: string, value: object) =>
  etcd.kv.put({ key: `/flotilla/backups/${name}`, value: JSON.stringify(value) });

const server = createServer((_, response) => response.writeHead(403).end());
await once(server.listen(0, '127.0.0.1'), 'listening');
t.teardown(() => server.close().closeAllConnections());
const apiAccess = { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };

async function openCluster(t: Test) {
  await etcd.kv.deleteRange({ key: '/', rangeEnd: '0' });
  const [{ env, access }, api] = [installRestic(t), createMemoryServer().client()];
  const clock = { ...context.clock, wallMs: () => noon - hour };
  const host = createBackupHost({ state, isDatastore: false });
  const session = { ...context, clock, env, api, apiAccess, etcd, host, server: 'one' };
  await create(api, configMaps, { metadata: statusPlace });
  await changeSettings(session, { access, interval: '1h', keep: 1 });
  const backups = async () =>
    (await listOwnBackups(session)).backups.map(({ run, subject }) => `${run} ${describeSubject(subject)}`);
  return { session, backups };
}

t.test('a backup run does not store the snapshot of a lagging store member in the repository', async (t) => {
  const [{ session, backups }, behind] = [await openCluster(t), await startStore(t)];
  const lagging = { ...etcd, endpoints: behind.endpoints, maintenance: behind.maintenance };
  t.match((await runManualBackup({ ...session, etcd: lagging })).failures, [
    /^the store and the keys: this server's member lags behind/,
  ]);
  t.strictSame(await backups(), []);
  t.match((await session.api.resource(configMaps).get(statusPlace)).data, { backups: /lags behind/ });
});

t.test(
  'the backup-schedule component takes a backup when one is due, and otherwise only watches the backup records',
  async (t) => {
    const [{ session, backups }, clock] = [await openCluster(t), createSteppedClock()];
    let watches = 0;
    const watch: EtcdClient['watch'] = (options) => {
      watches++;
      return etcd.watch(options);
    };
    const [clusters, users] = [[{ name: 'a', cluster: apiAccess }], [{ name: 'a', user: {} }]];
    const kubeconfig = JSON.stringify({
      clusters,
      users,
      contexts: [{ name: 'a', context: { cluster: 'a', user: 'a' } }],
      'current-context': 'a',
    });
    const complete = readFileSync(state.machine);
    writeMachineRecord(state, { ...serverRecord, isComplete: false });
    const options = { nodeName: 'one', stateDirectory: state.root, isDatastore: false };
    const { logger, close } = await startKind(t, 'backup-schedule', options, {
      clock,
      env: session.env,
      admin: { etcd: { ...etcd, watch } },
    });
    t.strictSame([await clock.asleep(), logger.take()], [10_000, []], 'a restore that is not complete takes no backup');
    writeFileSync(state.machine, complete);
    await clock.step();
    await clock.step();
    t.match(logger.lines, [['warn', 'failed to follow the backup schedule', { reason: /kubeconfig/ }]]);
    t.equal(logger.take().length, 1, 'the same failure is logged once');
    writeFileSync(state.kubeconfig, kubeconfig);
    t.teardown(() => rmSync(state.kubeconfig));
    await clock.step();
    t.strictSame(await backups(), ['1 the store and the keys']);
    t.match(logger.lines[0], ['info', 'scheduled backup', { progress: /./ }]);
    await clock.wake();
    await until(() => watches, { equals: 1 });

    // The other server's clock is a day behind, but its backup must still count as recent.
    await putRecord('history', {
      lastRun: { server: 'two', startedMs: noon - 24 * hour, state: 'finished', failures: [] },
    });
    await until(() => watches, { equals: 2 });
    await putRecord('history', { lastRun: { server: 'two', startedMs: noon, state: 'running', failures: [] } });
    await clock.asleep();
    t.hasStrict((await records()).history.lastRun, { server: 'two', state: 'interrupted' });
    await close();
    t.strictSame(
      logger.lines.filter(([level]) => level !== 'info'),
      [],
    );
  },
);
