/**
 * Tests that the default cluster of `flotilla up` keeps its leaders and makes progress on a machine that gives it
 * almost no CPU time.
 */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { sized } from '@flotilla/base/test/support/test-run';
import { stateDirectoryAt } from '@flotilla/cluster';
import t from 'tap';
import { exampleManifest, startCluster } from '../support/cluster.ts';
import { kubectlOutput, untilReady } from '../support/objects.ts';
import { isAlive } from '../support/processes.ts';
import { until } from '../support/until.ts';
import { limitCpu, skipWithoutCpuLimit } from './cpu-limit.ts';

/** The length of each pause, which exceeds the lease TTL of a component that has several replicas. */
const pauseMs = 5800;
const pauses = sized({ small: 2, full: 20 });

const cluster = await startCluster(t, { isDefault: true });
const state = stateDirectoryAt(dirname(cluster.kubeconfig));
const logLines = (pattern: RegExp): readonly string[] =>
  ['controllers-1', 'scheduler-1'].flatMap((name) =>
    readFileSync(state.log(name), 'utf8')
      .split('\n')
      .filter((line) => pattern.test(line)),
  );
const lostLeases = () => logLines(/no longer leading|leadership was interrupted/);

/**
 * Waits for the rollout, and returns the output of `kubectl rollout status`. It retries on a TLS handshake timeout,
 * because kubectl allows only 10 s for the handshake, which the throttled cluster may exceed.
 */
async function awaitRollout(): Promise<string> {
  let output = '';
  await until('the API server accepts a connection', async () => {
    const { code, stdout, stderr } = await cluster.kubectl('rollout', 'status', 'deploy/web', '--timeout=10m');
    output = code === 0 ? stdout : stderr;
    return !output.includes('TLS handshake timeout');
  });
  return output;
}

await kubectlOutput(cluster, 'apply', '-f', exampleManifest);
await untilReady(cluster, 3);

await t.test(
  'a rollout finishes and no leader loses its lease while the whole cluster is limited to 5 % of a core',
  { skip: skipWithoutCpuLimit() },
  async (t) => {
    const limit = limitCpu(cluster.running().pid, 0.05);
    t.teardown(() => limit.lift());
    const startedMs = performance.now();
    await kubectlOutput(cluster, 'rollout', 'restart', 'deploy/web');
    t.match(await awaitRollout(), 'successfully rolled out');
    t.ok(limit.throttledPeriods() > 10, `it took ${((performance.now() - startedMs) / 1000).toFixed(0)} s`);
    t.same(lostLeases(), []);
  },
);

await t.test(
  'the scheduler and the controller manager keep their leases when the whole cluster process is paused repeatedly',
  async (t) => {
    const { pid } = cluster.running();
    for (let pause = 0; pause < pauses; pause++) {
      process.kill(pid, 'SIGSTOP');
      await delay(pauseMs);
      process.kill(pid, 'SIGCONT');
      await delay(200);
    }
    await kubectlOutput(cluster, 'scale', 'deploy/web', '--replicas=4');
    await untilReady(cluster, 4);
    t.same(lostLeases(), []);
  },
);

await t.test(
  'after the cluster is killed and restarted, the new leaders revoke the old leases instead of waiting for them to expire',
  async (t) => {
    const { pid } = cluster.running();
    process.kill(pid, 'SIGKILL');
    await until('the cluster is dead', () => !isAlive(pid));
    await cluster.start();
    await kubectlOutput(cluster, 'scale', 'deploy/web', '--replicas=5');
    await untilReady(cluster, 5);
    t.equal(logLines(/revoking an earlier lease/).length, 2);
  },
);
