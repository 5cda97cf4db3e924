/** A pod chooses the answers to its own probes, which the kubelet reads on its only thread. */
import type { Test } from 'tap';
import { compressedHealthAnswer } from '@flotilla/wire/test/support/hostile-server';
import { settings } from '@flotilla/wire/test/support/raw-client';
import type { Machine } from '../../machines/machines.ts';
import { until } from '../../support/until.ts';
import type { Tenant, TenantCluster } from './cluster.ts';

/** `bytes` is the size of the health response after decompression. */
const [honest, bomb] = [
  { port: 9000, bytes: 100 },
  { port: 9001, bytes: 8 << 20 },
] as const;

/** Sends SETTINGS, waits for the client's preface and for its call, and then sends the answer. */
const serveScript = `cat /answers/settings; while read -r line; do case $line in SM*) break;; esac; done; sleep 0.5; cat /answers/$1; cat >/dev/null`;

export async function testProbeAnswers(t: Test, cluster: TenantCluster): Promise<void> {
  await t.test("a pod's compressed or huge answers to its probes are read only up to a limit", async (t) => {
    const tenant = await cluster.addTenant('probe-answers');
    const answers = [honest, bomb].map(({ port, bytes }) => [
      port,
      compressedHealthAnswer(bytes).opening?.toString('base64'),
    ]);
    await tenant.kubectl.apply({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'answers' },
      data: { serve: serveScript },
      binaryData: { settings: settings().toString('base64'), ...(Object.fromEntries(answers) as object) },
    });
    await Promise.all([cluster.server, cluster.worker].map((machine) => attack(t, tenant, machine)));
    await tenant.kubectl('delete', 'pods', '--all', '--wait=false');
  });
}

async function attack(t: Test, { kubectl, startPod }: Tenant, on: Machine): Promise<void> {
  const name = `probed-on-${on.host.name}`;
  const listen = ({ port }: { readonly port: number }): string => `nc -ll -p ${port} -e sh /answers/serve ${port}`;
  const timing = { periodSeconds: 2, timeoutSeconds: 60, failureThreshold: 1000 };
  await startPod(name, {
    on,
    container: {
      command: ['sh', '-c', `${listen(honest)} & ${listen(bomb)}`],
      volumeMounts: [{ name: 'answers', mountPath: '/answers' }],
      // The pod becomes Ready only if a command may print 15 MB, and if a small compressed answer is understood.
      startupProbe: { exec: { command: ['head', '-c', '15000000', '/dev/zero'] }, ...timing },
      readinessProbe: { grpc: { port: honest.port }, ...timing },
      livenessProbe: { grpc: { port: bomb.port }, ...timing },
    },
    spec: { volumes: [{ name: 'answers', configMap: { name: 'answers' } }] },
  });
  let messages = '';
  await until(
    `the liveness probe of ${name} fails`,
    async () => {
      messages = await kubectl('get', 'events', `--field-selector=involvedObject.name=${name}`);
      return /Liveness probe failed: grpc/.test(messages);
    },
    500,
  );
  t.match(messages, 'received message after decompression larger than max 10240', name);
}
