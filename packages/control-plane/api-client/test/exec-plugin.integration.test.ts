/** Tests when a kubeconfig's exec plugin runs, and how its failures are reported. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { loadKubeconfig } from '@flotilla/api-client';
import { findCredentials } from '@flotilla/api-client/controller';
import { createManualClock } from '@flotilla/base';
import t, { type Test } from 'tap';

const apiVersion = 'client.authentication.k8s.io/v1';
const expirationTimestamp = new Date(600_000).toISOString();

function writeKubeconfig(t: Test, changes: { exec?: object; user?: object; cluster?: object } = {}) {
  const log = join(t.testdirName, 'runs');
  const output = JSON.stringify({ apiVersion, status: { token: 'issued', expirationTimestamp } });
  const args = ['-c', 'echo "$KUBERNETES_EXEC_INFO" >> "$0"; echo "$1"', log, output];
  const user = {
    exec: { apiVersion, command: 'sh', args, interactiveMode: 'Never', ...changes.exec },
    ...changes.user,
  };
  const cluster = { server: 'https://cluster', 'certificate-authority-data': 'Q0E=', ...changes.cluster };
  const named = [{ name: 'x', context: { cluster: 'x', user: 'x' }, cluster, user }];
  const config = JSON.stringify({ 'current-context': 'x', contexts: named, clusters: named, users: named });
  const path = join(t.testdir({ config }), 'config');
  const clock = createManualClock(0);
  const find = () => findCredentials({ env: { KUBECONFIG: path, PATH: process.env['PATH'] }, clock });
  return { path, clock, find, runs: () => (existsSync(log) ? readFileSync(log, 'utf8').trim().split('\n') : []) };
}

t.test('a plugin runs again, once for all callers, after a rejection and shortly before the expiry', async (t) => {
  const { clock, find, runs } = writeKubeconfig(t, { exec: { provideClusterInfo: true } });
  const { credentialPlugin: plugin } = await find();
  t.match(JSON.parse(runs()[0] ?? ''), {
    apiVersion,
    spec: { interactive: false, cluster: { server: 'https://cluster' } },
  });
  const runsAfter = async (ms: number): Promise<number> => {
    await clock.advance(ms);
    await Promise.all([plugin?.refresh(), plugin?.refresh()]);
    return runs().length;
  };
  t.equal(await runsAfter(5000), 1);
  plugin?.invalidate();
  t.same([await runsAfter(0), await runsAfter(580_000), await runsAfter(6000), await runsAfter(0)], [2, 2, 3, 3]);
});

t.test('loadKubeconfig, which components and webhooks use, never runs a plugin', async (t) => {
  const { path, runs } = writeKubeconfig(t);
  await t.rejects(loadKubeconfig(path), { code: 'INVALID_KUBECONFIG' });
  t.same(runs(), []);
});

t.test('a plugin does not run if the user has a token, or if the server has no TLS', async (t) => {
  for (const changes of [{ user: { token: 'own' } }, { cluster: { server: 'http://cluster' } }]) {
    const { find, runs } = writeKubeconfig(t, changes);
    await find();
    t.same(runs(), []);
  }
});

t.test("a plugin's failure is explained without quoting its output", async (t) => {
  for (const [exec, message] of [
    [{ command: 'no-such-plugin', installHint: 'Install it.' }, /ENOENT\nInstall it\.$/],
    [{ command: 'false' }, /exited with 1$/],
    [{ command: 'echo', args: ['secret'] }, /failed: invalid character 's' in JSON$/],
    [{ apiVersion: `${apiVersion}beta1` }, /did not print an ExecCredential/],
    [{ command: 'echo', args: [JSON.stringify({ apiVersion, status: {} })] }, /neither a token nor/],
  ] as const)
    await t.rejects(writeKubeconfig(t, { exec }).find(), { code: 'EXEC_PLUGIN_FAILED', message });
});
