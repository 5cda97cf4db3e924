/**
 * Tests that the default cluster of `flotilla up` keeps its leaders and makes progress on a machine that gives it
 * almost no CPU time.
 */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type Deployment, deployments } from '@flotilla/api';
import { timeoutSignal } from '@flotilla/base';
import { sized } from '@flotilla/base/test/support/test-run';
import { extendWaits, until } from '@flotilla/base/test/support/until';
import { stateDirectoryAt } from '@flotilla/cluster';
import t from 'tap';
import { exampleManifest, startCluster } from '../../support/cluster.ts';
import { adminClient, kubectlOutput, untilReady } from '../../support/objects.ts';
import { isAlive } from '../../support/processes.ts';
import { limitCpu, skipWithoutCpuLimit } from './cpu-limit.ts';

/** The length of each pause, which exceeds the lease TTL of a component that has several replicas. */
const pauseMs = 5800;
const pauses = sized({ small: 2, full: 20 });

/** With 5 % of a core, a rollout takes minutes. */
const maxWaitMs = 600_000;

extendWaits(maxWaitMs);
const cluster = await startCluster(t, { isDefault: true });
const state = stateDirectoryAt(dirname(cluster.kubeconfig));
const logLines = (pattern: RegExp): readonly string[] =>
  ['controllers-1', 'scheduler-1'].flatMap((name) =>
    readFileSync(state.log(name), 'utf8')
      .split('\n')
      .filter((line) => pattern.test(line)),
  );
const lostLeases = () => logLines(/no longer leading|leadership was interrupted/);

/** Returns true if all three replicas of a Deployment are up to date and available. */
function isRolledOut({ metadata, status = {} }: Deployment): boolean {
  const counts = [status.replicas, status.updatedReplicas, status.availableReplicas];
  return status.observedGeneration === metadata.generation && counts.every((count) => count === 3);
}

/**
 * Opens a watch of the Deployment `web`, and returns a function that waits until its next rollout has finished.
 *
 * An open watch is the only way to follow the rollout that has no short time limit. kubectl allows 10 s for the TLS
 * handshake of each new connection, and the API server answers a read with 504 if the store needs more than 10 s. The
 * throttled cluster may exceed both limits while it starts pods.
 */
async function watchNextRollout(): Promise<() => Promise<void>> {
  const watch = (await adminClient(cluster)).resource(deployments).watch({
    namespace: cluster.namespace,
    fieldSelector: 'metadata.name=web',
    signal: timeoutSignal(maxWaitMs),
  });
  const events = watch[Symbol.asyncIterator]();
  const nextVersion = async (): Promise<Deployment> => {
    const next = await events.next();
    if (next.done) throw new Error('the watch ended before the rollout had finished');
    return next.value.object;
  };
  const { generation } = (await nextVersion()).metadata;
  return async () => {
    let web = await nextVersion();
    while (web.metadata.generation === generation || !isRolledOut(web)) web = await nextVersion();
    await events.return?.();
  };
}

await kubectlOutput(cluster, 'apply', '-f', exampleManifest);
await untilReady(cluster, 3);

await t.test(
  'a rollout finishes and no leader loses its lease while the whole cluster is limited to 5 % of a core',
  { skip: skipWithoutCpuLimit() },
  async (t) => {
    const untilRolledOut = await watchNextRollout();
    const limit = limitCpu(cluster.running().pid, 0.05);
    t.teardown(() => limit.lift());
    const startedMs = performance.now();
    await kubectlOutput(cluster, 'rollout', 'restart', 'deploy/web');
    await t.resolves(untilRolledOut());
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
