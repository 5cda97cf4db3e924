/**
 * Tests the guard of `flotilla chaos`, a separate `bin/flotilla.js` process that cleans up if the command is killed.
 */
import { namespaces } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { isPaused, processIdentity } from '@flotilla/cluster';
import t from 'tap';
import { serveApi } from '../support/api.ts';
import { startProcess } from '../support/clusters.ts';

const { startGuard } = await import('../../dist/chaos/guard.js');

void t.test(
  'the chaos watchdog resumes a paused process after a time limit or when flotilla chaos exits, and deletes the test namespace on that exit',
  async (t) => {
    const { pid = 0 } = startProcess(t);
    const paused = { pid, identity: processIdentity(pid) ?? '' };
    const pause = () => process.kill(pid, 'SIGSTOP') && until(() => isPaused(pid));
    const { put, client, kubeconfig, requests, routes } = await serveApi(t);
    await put({ kind: 'Namespace', metadata: { name: 'flotilla-chaos' } });
    const { uid = '' } = (await client.resource(namespaces).get({ name: 'flotilla-chaos' })).metadata;
    const path = '/api/v1/namespaces/flotilla-chaos';
    routes.set(`DELETE ${path}`, () => routes.set(path, { metadata: { uid: 'a later one' } }) && {});

    const guard = startGuard();
    t.teardown(() => guard.close());
    await guard.update({ namespace: { kubeconfig, uid } });
    await pause();
    await guard.update({ paused: { ...paused, limitMs: 1 } });
    await until(() => !isPaused(pid));
    await guard.update({ paused: { ...paused, limitMs: 600_000 } });
    await pause();
    t.strictSame(requests, []);
    guard.close();
    await until(() => requests.length, { equals: 3 });
    t.equal(isPaused(pid), false);
    t.hasStrict(requests[1], { method: 'DELETE', body: { preconditions: { uid } } });
  },
);
