/** Pods that run into their limits on cgroup v2, and what must happen to them on every runtime. */
import type { Test } from 'tap';
import type { Cluster } from '../e2e/support/cluster.ts';
import { apply, kubectlOutput } from '../e2e/support/objects.ts';
import { untilTerminated } from './guest-node.ts';

/** The kubelet's `--pod-max-pids` that {@link checkLimits} expects. */
export const podMaxPids = 100;

interface LimitCase {
  readonly title: string;
  readonly limits: object;
  readonly command: readonly string[];
  readonly log: RegExp;
  /** The container's reason and exit code. */
  readonly ending: string;
}

const forkUntilRefused = `my $count = 0;
  while ($count < ${2 * podMaxPids} && defined(my $pid = fork)) { $pid or sleep, exit; $count++ }
  print "$count children: $!\\n"`;

/** Container → its case. */
const cases: Readonly<Record<string, LimitCase>> = {
  memory: {
    title: 'one process that exceeds the memory limit ends the whole container as OOMKilled',
    limits: { memory: '32Mi' },
    command: [
      'sh',
      '-c',
      'cd /sys/fs/cgroup; cat memory.max memory.oom.group; busybox dd if=/dev/zero of=/dev/null bs=100M count=1; echo survived',
    ],
    log: /^33554432\n1\n$/,
    ending: 'OOMKilled 137',
  },
  cpu: {
    title: 'a busy container is throttled at its CPU limit',
    limits: { cpu: '200m' },
    command: [
      'sh',
      '-c',
      `cd /sys/fs/cgroup; cat cpu.max
      throttled() { while read -r key value; do [ $key != nr_throttled ] || echo $value; done < cpu.stat; }
      goal=$(throttled); let goal+=10
      for round in $(busybox seq 5000); do [ $(throttled) -lt $goal ] || exec echo throttled; done`,
    ],
    log: /^20000 100000\nthrottled\n$/,
    ending: 'Completed 0',
  },
  pids: {
    title: 'fork fails when the pod has reached its limit on processes',
    limits: {},
    command: ['perl', '-e', forkUntilRefused],
    // The runtime's own processes in the pod count too.
    log: /^9\d children: Resource temporarily unavailable\n$/,
    ending: 'Completed 0',
  },
};

/** @param image has busybox and Perl */
export async function checkLimits(t: Test, cluster: Cluster, image: string): Promise<void> {
  for (const [name, { title, limits, command, log, ending }] of Object.entries(cases)) {
    await t.test(title, async (t) => {
      const containers = [{ name, image, command, resources: { limits } }];
      const metadata = { name, labels: { limit: name } };
      await apply(cluster, { apiVersion: 'v1', kind: 'Pod', metadata, spec: { restartPolicy: 'Never', containers } });
      t.equal(await untilTerminated(cluster, `limit=${name}`), ending);
      t.match(await kubectlOutput(cluster, 'logs', name), log);
    });
  }
}
