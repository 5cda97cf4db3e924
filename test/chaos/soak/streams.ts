/**
 * Repeatedly opens exec streams, log streams and watches. Some are closed properly, and the others are abandoned by
 * their clients.
 */
import { type Pod, isTerminating, pods } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { kubectlCommand, persist } from './actions.ts';
import type { SoakCluster } from './clusters.ts';
import type { Round } from './manifests.ts';

/**
 * Runs commands in a pod that this round created and in a pod that stays for the whole run, and reads the logs of both.
 */
export async function churnStreams(cluster: SoakCluster, round: Round): Promise<void> {
  const targets = [
    { namespace: round.name, labelSelector: `app=${round.name}` },
    { namespace: 'default', labelSelector: 'app=resident' },
  ];
  for (const target of targets) {
    await persist(`a pod with the label ${target.labelSelector} has served its streams`, async () => {
      const { items } = await cluster.api.resource(pods).list(target);
      const running = items.filter((pod) => pod.status?.phase === 'Running' && !isTerminating(pod));
      const pod = running[round.number % running.length];
      if (pod === undefined) return false;
      await streamFrom(cluster, pod);
      return true;
    });
  }
}

async function streamFrom(cluster: SoakCluster, { metadata }: Pod): Promise<void> {
  const target = [`--namespace=${metadata.namespace}`, metadata.name];
  const echo = kubectlCommand(cluster, 'exec', '--stdin', ...target, '--', 'cat');
  const { stdout, stderr } = await cluster.machines[0].host.run(echo, { input: 'echo' });
  if (stdout !== 'echo') throw new Error(`kubectl exec failed: ${stderr}`);
  // This command ends when a write fails or after three seconds, because a runtime need not kill a command whose client is gone.
  const ticker = 'for i in 1 2 3; do echo started; sleep 1; done';
  await killAfterOutput(cluster, /started/, ['exec', ...target, '--', 'sh', '-ec', ticker]);
  await killAfterOutput(cluster, /started/, ['logs', '--follow', ...target]);
}

async function killAfterOutput(cluster: SoakCluster, output: RegExp, args: readonly string[]): Promise<void> {
  const kubectl = cluster.machines[0].host.start(kubectlCommand(cluster, ...args));
  try {
    await kubectl.printed(output);
  } finally {
    await kubectl.stop('SIGKILL');
  }
}

/**
 * Starts watches over REST and gRPC, and stops reading each after its first event. The returned function drops their
 * connections. A soak round calls that function after deleting its objects, so the watches of custom resources outlive
 * their CustomResourceDefinition.
 */
export async function abandonWatches(cluster: SoakCluster, round: Round): Promise<() => void> {
  const selector = `--selector=app=${round.name}`;
  await persist('kubectl has watched pods', () =>
    killAfterOutput(cluster, /^pod\//m, ['get', 'pods', '--all-namespaces', selector, '--watch', '--output=name']),
  );
  const clients = [cluster.connect('rest'), cluster.connect('grpc')];
  const close = (): void => clients.forEach((client) => client.close());
  const types: readonly ResourceType[] = [pods, round.customType];
  try {
    for (const client of clients) {
      for (const type of types) {
        await persist(`a watch of ${type.plural} has delivered an event`, async () => {
          const events = client.resource(type).watch({ namespace: round.name });
          return (await events[Symbol.asyncIterator]().next()).done !== true;
        });
      }
    }
  } catch (error) {
    close();
    throw error;
  }
  return close;
}
