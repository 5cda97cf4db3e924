/**
 * Measures leader failover of the controller manager after SIGTERM and after kill -9. It records the time until the
 * standby holds the Lease, and until the standby has created the default ServiceAccount in a namespace created after
 * the takeover. The goals are 100 ms for SIGTERM and the lease duration, 15 s, for kill -9.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { type KubeObject, leases, namespaces, serviceAccounts } from '@flotilla/api';
import type { WatchEvent } from '@flotilla/api-client';
import { withScope } from '#support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { Samples } from '../samples.ts';
import { startSimulatedCluster } from './simulated-cluster.ts';

const election = { namespace: 'kube-system', name: 'kube-controller-manager' };
/** How long a restarted standby is given to sync its informer caches before the leader is stopped. */
const warmUpMs = 3000;
const endings = [
  ['SIGTERM', 'SIGTERM'],
  ['SIGKILL', 'kill -9'],
] as const;

export const benchmark: Benchmark = {
  runs: 6,
  run: ({ runs, say }) =>
    withScope(async (scope) => {
      const { cluster, api } = await startSimulatedCluster(scope, { nodeCount: 3, managers: 2 });
      const samples = new Samples();
      for (let run = 0; run < runs * endings.length; run++) {
        const [signal, ending] = endings[run % endings.length] ?? endings[0];
        const leader = (await api.resource(leases).get(election)).spec?.holderIdentity ?? '';
        const pid = cluster.pidOf(leader);
        const holders = api
          .resource(leases)
          .watch({ namespace: election.namespace, fieldSelector: `metadata.name=${election.name}` });
        const replaced = untilSeen(holders, ({ spec }) => ![leader, ''].includes(spec?.holderIdentity ?? ''));
        await delay(warmUpMs);
        const startMs = performance.now();
        const note = (name: string): void =>
          samples.add({ name, side: 'flotilla', unit: 'ms' }, performance.now() - startMs);
        process.kill(pid, signal);
        await replaced;
        note(`${ending} until the standby leads`);
        const namespace = `run-${run}`;
        await api
          .resource(namespaces)
          .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace }, spec: {} });
        await untilSeen(api.resource(serviceAccounts).watch({ namespace }), () => true);
        note(`${ending} until the standby has done new work`);
        say(`${leader} is replaced after ${ending}`);
        await cluster.untilBack(leader, pid);
      }
      return samples.rows();
    }),
};

async function untilSeen<T extends KubeObject>(
  events: AsyncIterable<WatchEvent<T>>,
  isWanted: (object: T) => boolean,
): Promise<void> {
  for await (const { type, object } of events) if (type !== 'BOOKMARK' && isWanted(object)) return;
  throw new Error('the watch ended before the hand-over');
}
