/**
 * Tests the status of pods whose images cannot be pulled, and checks that `examples/web.yaml` runs without pulling any
 * image.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Cluster, exampleManifest } from '../../support/cluster.ts';
import { kubectlOutput, untilReady } from '../../support/objects.ts';

interface RefusingProxy {
  readonly url: string;
  /** The `host:port` targets of the CONNECT requests that the proxy has received. */
  readonly asked: ReadonlySet<string>;
}

export async function startRefusingProxy(t: Test): Promise<RefusingProxy> {
  const asked = new Set<string>();
  const server = createServer().on('connect', ({ url = '' }, socket) => {
    asked.add(url);
    socket.on('error', () => socket.destroy()).end('HTTP/1.1 403 Forbidden\r\n\r\n');
  });
  t.teardown(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, asked };
}

/**
 * Checks that failed image pulls are reported with their cause.
 * @param proxy the proxy that the cluster's HTTPS_PROXY points to. It refuses every request.
 */
export async function testFailedPulls(t: Test, cluster: Cluster, proxy: RefusingProxy): Promise<void> {
  const untilBackOff = async (job: string): Promise<string> => {
    const path = 'jsonpath={.items[*].status.containerStatuses[0].state.waiting}';
    let state = '';
    await until(`${job} backs off`, async () => {
      state = await kubectlOutput(cluster, 'get', 'pods', `--selector=job-name=${job}`, '-o', path);
      return state.includes('ImagePullBackOff');
    });
    return state;
  };
  await kubectlOutput(cluster, 'create', 'job', 'misspelt', '--image=reg.invalid/bussybox:1', '--', 'sh', '-c', 'true');
  await kubectlOutput(cluster, 'create', 'job', 'curious', '--image=127.0.0.2:9/app:1');
  await kubectlOutput(cluster, 'apply', '-f', exampleManifest);
  await untilReady(cluster, 3, 'app=web');
  t.match(await untilBackOff('misspelt'), /the proxy responded with 403/);
  t.same([...proxy.asked], ['reg.invalid:443']);
  t.match(await untilBackOff('curious'), /127.0.0.2 is a loopback or link-local address; to allow/);
  // Ignore `Unhealthy` warnings, because on an overloaded machine a pod may fail its first probes.
  const warnings = await kubectlOutput(cluster, 'get', 'events', '--field-selector=type=Warning,reason!=Unhealthy');
  t.notMatch(warnings, /\/web/, 'the example raises no warning');
  await kubectlOutput(cluster, 'delete', 'deployments,services,jobs', '--all', '--wait=false');
}
