/**
 * SIGTERM and kill -9 of the leading controller manager: the time until the standby has written its name into the Lease, and until it has
 * given a namespace that was created after that its service account. The goals are 100 ms, and the 15 s of the lease.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { type KubeObject, leases, namespaces, serviceAccounts } from '@flotilla/api';
import type { WatchEvent } from '@flotilla/api-client';
import { withScope } from '#e2e/support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { Samples } from '../samples.ts';
import { startSimulatedCluster } from './simulated-cluster.ts';

const election = { namespace: 'kube-system', name: 'kube-controller-manager' };
/** The time that a new standby gets to fill its caches. */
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
