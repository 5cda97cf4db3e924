/**
 * Tests that the kubelet limits the size of probe responses. A pod controls the responses to its own probes, and the
 * kubelet reads them on its only thread.
 */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { compressedHealthAnswer } from '@flotilla/wire/test/support/hostile-server';
import { settings } from '@flotilla/wire/test/support/raw-client';
import type { Machine } from '../../machines/machines.ts';
import type { Tenant, TenantCluster } from './cluster.ts';

/**
 * Two gRPC health servers: one with a small response, and one with a decompression bomb. `bytes` is the size of the
 * response after decompression.
 */
const [honest, bomb] = [
  { port: 9000, bytes: 100 },
  { port: 9001, bytes: 8 << 20 },
] as const;

/**
 * A shell script that imitates a gRPC server. It sends HTTP/2 SETTINGS, waits for the client's preface and request, and
 * then sends a prepared response.
 */
const serveScript = `cat /answers/settings; while read -r line; do case $line in SM*) break;; esac; done; sleep 0.5; cat /answers/$1; cat >/dev/null`;

export async function testProbeAnswers(t: Test, cluster: TenantCluster): Promise<void> {
  await t.test("the kubelet reads a pod's compressed or huge probe responses only up to a size limit", async (t) => {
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
      // The pod becomes Ready only if the kubelet tolerates an exec probe that prints 15 MB, and decodes a small
      // compressed gRPC response.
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
    { pauseMs: 500 },
  );
  t.match(messages, 'received message after decompression larger than max 10240', name);
}
