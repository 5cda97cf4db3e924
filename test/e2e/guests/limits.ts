/**
 * Tests of pods that exceed their memory, CPU and process limits on cgroup v2. Every runtime must behave in the same
 * way.
 */
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { apply, kubectlOutput } from '../../support/objects.ts';
import { untilTerminated } from './guest-node.ts';

/** The value that the kubelet's `--pod-max-pids` must have for {@link checkLimits}. */
export const podMaxPids = 100;

interface LimitCase {
  readonly title: string;
  readonly limits: object;
  readonly command: readonly string[];
  readonly log: RegExp;
  /** The expected termination reason and exit code of the container, such as `OOMKilled 137`. */
  readonly ending: string;
}

const forkUntilRefused = `my $count = 0;
  while ($count < ${2 * podMaxPids} && defined(my $pid = fork)) { $pid or sleep, exit; $count++ }
  print "$count children: $!\\n"`;

/** The test cases, by the name of the pod and container that each one runs. */
const cases: Readonly<Record<string, LimitCase>> = {
  memory: {
    title: 'when one process exceeds the memory limit, the whole container is terminated as OOMKilled',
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
    // The count is slightly below 100, because the runtime's own processes in the pod count toward the limit.
    log: /^9\d children: Resource temporarily unavailable\n$/,
    ending: 'Completed 0',
  },
};

/**
 * Runs a pod for each limit case, and checks its log and how it terminates.
 * @param image an image that contains BusyBox and Perl
 */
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
