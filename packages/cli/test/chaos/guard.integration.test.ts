/**
 * Tests the guard of `flotilla chaos`, a separate `bin/flotilla.js` process that cleans up if the command is killed.
 */
import { namespaces } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { isPaused, processIdentity } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import { startStore } from '@flotilla/store-server/embedded';
import t from 'tap';
import { serveApi } from '../support/api.ts';
import { startProcess } from '../support/clusters.ts';

const { startGuard } = await import('../../dist/chaos/guard.js');
const { startCommand } = await import('../../dist/chaos/user-command.js');

void t.test(
  'the chaos watchdog resumes a paused process after a time limit or when flotilla chaos exits, and stops the command and deletes the test data on that exit',
  async (t) => {
    const { pid = 0 } = startProcess(t);
    const paused = { pid, identity: processIdentity(pid) ?? '' };
    const pause = () => process.kill(pid, 'SIGSTOP') && until(() => isPaused(pid));
    const { put, client, kubeconfig, requests, routes } = await serveApi(t);
    await put({ kind: 'Namespace', metadata: { name: 'flotilla-chaos' } });
    const { uid = '' } = (await client.resource(namespaces).get({ name: 'flotilla-chaos' })).metadata;
    const path = '/api/v1/namespaces/flotilla-chaos';
    routes.set(`DELETE ${path}`, () => routes.set(path, { metadata: { uid: 'a later one' } }) && {});

    const server = await startStore();
    t.teardown(() => server.close());
    const store = { endpoints: server.endpoints, tls: undefined };
    const etcd = openStoreClient(store);
    t.teardown(() => etcd.close());
    const key = `/flotilla-chaos/${uid}/99`;
    await etcd.kv.put({ key, value: '' });
    const command = await startCommand({ argv: ['sleep', '600'], env: process.env, outputFd: 2 });
    t.teardown(() => command.stop());

    const guard = startGuard();
    t.teardown(() => guard.close());
    await guard.update({ namespace: { kubeconfig, uid, store }, command: command.process });
    await pause();
    await guard.update({ paused: { ...paused, limitMs: 1 } });
    await until(() => !isPaused(pid));
    await guard.update({ paused: { ...paused, limitMs: 600_000 } });
    await pause();
    t.strictSame(requests, []);
    guard.close();
    await until(() => requests.length, { equals: 3 });
    await until(async () => (await etcd.kv.range({ key })).kvs.length, { equals: 0 });
    t.equal(await command.exited, 'SIGTERM');
    t.equal(isPaused(pid), false);
    t.hasStrict(requests[1], { method: 'DELETE', body: { preconditions: { uid } } });
  },
);
