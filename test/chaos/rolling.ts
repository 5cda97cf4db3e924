/**
 * Rolls a Deployment repeatedly, and during each rollout kills the current leaders of the store, the scheduler and the
 * controller manager in turn. Every rollout must complete, and must create exactly the expected number of pods.
 */
import { setTimeout as pause } from 'node:timers/promises';
import type { Pod } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { type Cluster, type Teardown, exampleManifest, startCluster } from '../support/cluster.ts';
import { isReady, readLeaseHolder, leadingStore, listPods, untilReady } from '../support/objects.ts';
import { watchPods } from '../support/pod-history.ts';

export interface RollingOptions {
  readonly seed: number;
  readonly rollouts: number;
  readonly killsEach: number;
}

export interface RollingReport {
  /** The names of the components that were killed while they were the leader. */
  readonly killed: readonly string[];
  readonly podsCreated: number;
  /**
   * The duration of the longest rollout: from the change of the pod template until all new pods are ready and all old
   * pods are deleted.
   */
  readonly longestRolloutMs: number;
  readonly wrong: readonly string[];
}

const replicas = 3;

const leaders: readonly ((cluster: Cluster) => Promise<string>)[] = [
  leadingStore,
  (cluster) => readLeaseHolder(cluster, 'kube-scheduler'),
  (cluster) => readLeaseHolder(cluster, 'kube-controller-manager'),
];

export async function runRolling(t: Teardown, { seed, rollouts, killsEach }: RollingOptions): Promise<RollingReport> {
  const randomness = seededRandomness(seed);
  const cluster = await startCluster(t, { electionTtlSeconds: 2, kubelets: 2 });
  const history = await watchPods(t, cluster);
  await apply(cluster, ['apply', '-f', exampleManifest]);
  await untilReady(cluster, replicas);
  const killed: string[] = [];
  let longestRolloutMs = 0;
  for (let rollout = 1; rollout <= rollouts; rollout++) {
    const beganMs = performance.now();
    await apply(cluster, ['patch', 'deploy/web', '--type=strategic', '-p', JSON.stringify(templateOf(rollout))]);
    for (let kill = 0; kill < killsEach; kill++) {
      await pause(1500 * randomness.next());
      const leader = await leaders[killed.length % leaders.length]?.(cluster);
      if (leader !== undefined && killOne(cluster, leader)) killed.push(leader);
    }
    await until(`rollout ${rollout} is complete`, async () => isComplete(await listPods(cluster), rollout));
    longestRolloutMs = Math.max(longestRolloutMs, performance.now() - beganMs);
  }
  await history.catchUp();
  const podsCreated = history.created.length;
  const expected = replicas * (rollouts + 1);
  const wrong = podsCreated === expected ? [] : [`${podsCreated} pods were created, not ${expected}`];
  return { killed, podsCreated, longestRolloutMs, wrong };
}

/** Retries a kubectl command until it succeeds, because it may fail right after a component was killed. */
async function apply(cluster: Cluster, args: readonly string[]): Promise<void> {
  await until(`kubectl ${args[0] ?? ''} is accepted`, async () => (await cluster.kubectl(...args)).code, { equals: 0 });
}

function templateOf(rollout: number): unknown {
  return { spec: { template: { metadata: { annotations: { rollout: String(rollout) } } } } };
}

function isComplete(pods: readonly Pod[], rollout: number): boolean {
  const isNew = ({ metadata }: Pod): boolean => metadata.annotations?.['rollout'] === String(rollout);
  return pods.length === replicas && pods.every((pod) => isNew(pod) && isReady(pod));
}

/** Kills a component. Returns false if the component has no process at the moment, because it is being restarted. */
function killOne(cluster: Cluster, name: string): boolean {
  const process = cluster.running().processes.find((one) => one.name === name);
  if (process?.pid === undefined) return false;
  cluster.kill(name);
  return true;
}
