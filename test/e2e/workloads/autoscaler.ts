/** Tests that `kubectl autoscale` works on a fresh cluster without installing a metrics server or anything else. */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { apply, kubectlOutput, untilReady } from '../../support/objects.ts';

/** A shell loop that alternates between computing and sleeping. It uses more than 10m of CPU on any machine. */
const work = 'while :; do i=0; while [ $i -lt 8000 ]; do i=$((i+1)); done; sleep 0.2; done';

const labels = { app: 'web' };
const deployment = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web' },
  spec: {
    selector: { matchLabels: labels },
    template: {
      metadata: { labels },
      spec: {
        terminationGracePeriodSeconds: 0,
        containers: [
          { name: 'web', image: 'none', command: ['sh', '-c', work], resources: { requests: { cpu: '10m' } } },
        ],
      },
    },
  },
};

export async function testAutoscaler(t: Test, cluster: Cluster): Promise<void> {
  await apply(cluster, deployment);
  await kubectlOutput(cluster, 'autoscale', 'deployment', 'web', '--cpu-percent=50', '--min=1', '--max=3');
  await untilReady(cluster, 3);
  const describe = () => kubectlOutput(cluster, 'describe', 'hpa', 'web');
  await until(describe, { includes: 'New size: 3' });
  t.match(
    await describe(),
    /SuccessfulRescale .*New size: 3; reason: cpu resource utilization \(percentage of request\) above target/,
  );
  await kubectlOutput(cluster, 'delete', 'hpa,deployment', 'web');
}
