/**
 * Measures how many connections fail for a client that opens 1,000 connections per second to a Service while the
 * Service's pods are rolled, deleted or killed. It also measures the latency of `kubectl exec`.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { exampleManifest, startCluster } from '#support/cluster.js';
import { listPods, untilReady } from '#support/objects.js';
import { withScope } from '#support/scope.js';
import type { Benchmark, Goal } from './benchmark.ts';
import type { Counts } from './rollout-client.ts';
import { Samples } from './samples.ts';

const client = readFileSync(new URL('./rollout-client.js', import.meta.url), 'utf8');
/**
 * A Deployment patch that adds a one-second preStop sleep. As in any Kubernetes cluster, a terminating pod must keep
 * serving until the proxies have removed its endpoint.
 */
const lingering = {
  spec: { template: { spec: { containers: [{ name: 'web', lifecycle: { preStop: { sleep: { seconds: 1 } } } }] } } },
};

const goals = {
  /**
   * The goal for new connections per second. The client opens 1,000 per second, but its measured rate is slightly lower
   * because the elapsed time includes its final sleep.
   */
  rate: { of: 'median', is: 'at least', bound: 990 },
  lost: { of: 'max', is: 'at most', bound: 0 },
  resets: { of: 'median', is: 'at most', bound: 0 },
} as const satisfies Record<string, Goal>;

/**
 * Sends SIGKILL to the server process of one of the example's pods. The process is found by the `POD_NAME` variable in
 * its environment.
 */
function killServer(podName: string): void {
  const environmentOf = (pid: string): readonly string[] => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0');
    } catch (error) {
      // Skip a process that has exited or that belongs to another user.
      if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes(errorCodeOf(error) ?? '')) return [];
      throw error;
    }
  };
  const pids = readdirSync('/proc').filter(
    (pid) => /^\d+$/.test(pid) && environmentOf(pid).includes(`POD_NAME=${podName}`),
  );
  const [pid] = pids;
  if (pid === undefined) throw new Error(`no process belongs to ${podName}`);
  process.kill(Number(pid), 'SIGKILL');
}

function record(samples: Samples, change: string, counts: Counts): void {
  const { perSecond, busyPercent, lost, unanswered, late, resets } = counts;
  const count = (what: string) => ({ name: `${change}: ${what}`, side: 'flotilla', unit: 'times' }) as const;
  samples.add({ ...count('new connections'), unit: '/s', goal: goals.rate }, perSecond);
  samples.add({ ...count('CPU of the client'), unit: '% of a core' }, busyPercent);
  samples.add({ ...count('new connections lost'), goal: goals.lost }, lost.length);
  samples.add({ ...count('taken by a pod and not answered'), goal: goals.lost }, unanswered.length);
  samples.add(count('made after a second or more'), late);
  for (const side of ['flotilla', 'direct'] as const) {
    samples.add({ ...count('kept connections reset'), side }, resets[side]);
  }
  samples.add(
    { ...count('more resets than without the service'), goal: goals.resets },
    resets.flotilla - resets.direct,
  );
}

/**
 * The kubectl commands whose latency is measured. The last is the baseline: the time that kubectl takes without
 * contacting a server. It gets an empty kubeconfig because some kubectl builds would otherwise request the server's
 * version.
 */
const commands = [
  { argv: 'exec client -- true', goal: { of: 'median', is: 'at most', bound: 100 } },
  { argv: 'get pod client' },
  { argv: 'version --client --kubeconfig=/dev/null' },
] as const;

export const benchmark: Benchmark = {
  runs: 3,
  run: ({ runs, say }) =>
    withScope(async (scope) => {
      const cluster = await startCluster(scope, { runtime: 'sandbox' });
      const kubectl = async (argv: string, ...more: string[]): Promise<string> => {
        const { code, stdout, stderr } = await cluster.kubectl(...argv.split(' '), ...more);
        if (code !== 0) throw new Error(`kubectl ${argv}: ${stderr}`);
        return stdout;
      };
      await kubectl('apply -f', exampleManifest);
      await kubectl('patch deployment web -p', JSON.stringify(lingering));
      await kubectl(
        'run client --image=none --image-pull-policy=Never --command -- node -e',
        "process.on('SIGTERM', process.exit); setInterval(Date, 1e6)",
      );
      await untilReady(cluster, 1, 'run=client');
      await kubectl('rollout status deployment/web');
      const service = await kubectl('get service web -o jsonpath={.spec.clusterIP}');
      const samples = new Samples();
      const changes: Readonly<Record<string, (podName: string) => Promise<unknown>>> = {
        rolled: () => kubectl('rollout restart deployment/web'),
        deleted: (podName) => kubectl(`delete pod ${podName}`),
        'deleted by force': (podName) => kubectl(`delete pod ${podName} --force --grace-period=0`),
        async killed(podName) {
          killServer(podName);
          await until(`${podName} is started again`, async () => {
            const pod = (await listPods(cluster)).find(({ metadata }) => metadata.name === podName);
            return (pod?.status?.containerStatuses?.[0]?.restartCount ?? 0) > 0;
          });
        },
      };

      for (let run = 0; run < runs; run++) {
        for (const [what, change] of Object.entries(changes)) {
          const pods = await untilReady(cluster, 3);
          const load = kubectl(
            'exec client -- node --input-type=module -e',
            client,
            service,
            ...pods.map(({ status }) => status?.podIP ?? ''),
          );
          await kubectl('exec client -- sh -c', 'until [ -e /tmp/started ]; do sleep 0.1; done');
          await change(pods[0]?.metadata.name ?? '');
          await kubectl('rollout status deployment/web');
          await untilReady(cluster, 3);
          await kubectl('exec client -- touch /tmp/stop');
          const counts = JSON.parse(await load) as Counts;
          record(samples, `pods ${what}`, counts);
          const errors = [...new Set([...counts.lost, ...counts.unanswered])].join(', ');
          say(`pods ${what}: ${counts.lost.length} lost, ${counts.unanswered.length} unanswered ${errors}`.trim());
        }
      }
      for (let run = 0; run < 3 * runs; run++) {
        for (const { argv, ...judged } of commands) {
          const startMs = performance.now();
          await kubectl(argv);
          samples.add(
            { name: `kubectl ${argv}`, side: 'flotilla', unit: 'ms', ...judged },
            performance.now() - startMs,
          );
        }
      }
      return samples.rows();
    }),
};
