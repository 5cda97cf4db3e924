/** Tests `flotilla status` on a worker, which asks an API server to check the cluster. */
import { statusPath } from '@flotilla/api';
import t from 'tap';
import { machineStatus } from '../../dist/maintenance/status.js';
import { serveScriptedApi } from '../support/scripted-api.ts';

t.test("a worker adds its own check to the server's, and shows a Node that has no status yet", async (t) => {
  const { context, answers } = await serveScriptedApi(t);
  const full = { code: 'disk-full', subject: 'node/one', cause: 'the kubelet says so', remedy: 'delete files' };
  answers.set(statusPath, { findings: [full], checked: ['the nodes'] });
  answers.set('/api/v1/nodes', { metadata: {}, items: [{ metadata: { name: 'new' } }] });
  const { findings, checked, nodes, members, elections, lastBackupMs } = await machineStatus(context, 600_000);
  t.strictSame(
    findings.filter(({ code }) => code !== 'not-running'),
    [full],
  );
  t.strictSame([checked, members, elections, lastBackupMs], [['this machine', 'the nodes'], [], [], undefined]);
  const unreported = { isEncrypted: false, certificatesExpireMs: undefined, lastSnapshotMs: undefined };
  t.strictSame(nodes, [{ name: 'new', role: 'worker', address: '', version: '', isReady: false, ...unreported }]);
});

t.test('a worker reports an API server that fails to check the cluster, but not its own interruption', async (t) => {
  const { context, answers, server } = await serveScriptedApi(t);
  answers.set(statusPath, 500);
  const { findings, nodes } = await machineStatus(context, 600_000);
  t.match(
    findings.find(({ code }) => code === 'api-unavailable'),
    { subject: 'cluster', cause: `the API server at ${server} did not check the cluster: 500` },
  );
  t.strictSame(nodes, []);
  const interrupt = new AbortController();
  answers.set(statusPath, () => {
    interrupt.abort(new Error('interrupted'));
    return 500;
  });
  await t.rejects(machineStatus({ ...context, signal: interrupt.signal }, 600_000), { message: 'interrupted' });
});

t.test('a worker whose Node was deleted says how to join again', async (t) => {
  const { context, answers } = await serveScriptedApi(t);
  for (const path of [statusPath, '/api/v1/nodes', '/api/v1/nodes/one']) answers.set(path, 401);
  const { findings } = await machineStatus(context, 600_000);
  t.match(
    findings.find(({ code }) => code === 'node-revoked'),
    { subject: 'node/one', remedy: /^run `flotilla join`/ },
  );
});
