/**
 * Tests that the default cluster of `flotilla up` keeps its leaders and makes progress on a machine that gives it
 * almost no CPU time.
 */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { deployments } from '@flotilla/api';
import { sized } from '@flotilla/base/test/support/test-run';
import { stateDirectoryAt } from '@flotilla/cluster';
import t from 'tap';
import { exampleManifest, startCluster } from '../support/cluster.ts';
import { adminClient, kubectlOutput, untilReady } from '../support/objects.ts';
import { isAlive } from '../support/processes.ts';
import { extendWaits, until } from '../support/until.ts';
import { limitCpu, skipWithoutCpuLimit } from './cpu-limit.ts';

/** The length of each pause, which exceeds the lease TTL of a component that has several replicas. */
const pauseMs = 5800;
const pauses = sized({ small: 2, full: 20 });

// With 5 % of a core, a rollout takes minutes.
extendWaits(600_000);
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
 * Returns true if all replicas of the Deployment `web` are up to date and available. It does not use kubectl, which needs a new
 * connection and allows only 10 s for its TLS handshake. The throttled cluster may take longer than that during a rollout.
 */
async function isRolledOut(): Promise<boolean> {
  const api = await adminClient(cluster);
  const { metadata, status = {} } = await api.resource(deployments).get({ namespace: cluster.namespace, name: 'web' });
  const counts = [status.replicas, status.updatedReplicas, status.availableReplicas];
  return status.observedGeneration === metadata.generation && counts.every((count) => count === 3);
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
    await t.resolves(until('the rollout has finished', isRolledOut, 2_000));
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
