/** Measures what full load through the ingress does to the cluster itself: to the API's latency, and to the readiness of its nodes. */
import { writeFileSync } from 'node:fs';
import { loadKubeconfig } from '@flotilla/api-client';
import type { Samples } from '../samples.ts';
import { summarizeSamples } from '../statistics.ts';
import { type Endpoint, measureRequestRate } from './load.ts';
import type { Site } from './site.ts';

const apiRequestsPerSecond = 20;

/**
 * Loads the ingress for `seconds`, and records the API latency and the number of nodes that turned NotReady. A node can
 * turn NotReady only if the load lasts longer than the node's Lease duration.
 */
export async function measureUnderLoad(
  site: Site,
  ingress: Endpoint,
  seconds: number,
  samples: Samples,
): Promise<void> {
  const latency = { name: `${site.name}: median latency of the API, ingress under full load`, unit: 'ms' } as const;
  const before = await readyConditions(site);
  const atRestMs = await measureApiLatency(site, seconds / 4);
  const [underLoadMs] = await Promise.all([measureApiLatency(site, seconds), measureRequestRate(ingress, seconds)]);
  samples.add({ ...latency, side: 'flotilla', goal: { of: 'ratio', is: 'at most', bound: 2 } }, underLoadMs);
  samples.add({ ...latency, side: 'at rest' }, atRestMs);
  const after = await readyConditions(site);
  samples.add(
    {
      name: `${site.name}: nodes that turned NotReady under that load`,
      side: 'flotilla',
      unit: 'times',
      goal: { of: 'max', is: 'at most', bound: 0 },
    },
    before.filter((condition) => !after.includes(condition)).length,
  );
}

/** Returns a line for each node, which changes whenever the node's readiness does. */
async function readyConditions({ kubectl }: Site): Promise<readonly string[]> {
  const ready = '.status.conditions[?(@.type=="Ready")]';
  const template = `{range .items[*]}{.metadata.name} {${ready}.status} {${ready}.lastTransitionTime}{"\\n"}{end}`;
  return (await kubectl('get', 'nodes', `--output=jsonpath=${template}`)).split('\n');
}

/** Reads the pod again and again over one connection, and returns the median time of a request in milliseconds. */
async function measureApiLatency({ host, kubeconfig, directory }: Site, seconds: number): Promise<number> {
  const { server, tls } = await loadKubeconfig(host.path(kubeconfig));
  const credential = `${directory}/admin.pem`;
  writeFileSync(credential, `${String(tls?.cert)}\n${String(tls?.key)}`);
  const times = await host.sh(
    'curl --silent --show-error --fail --insecure --output /dev/null --write-out "%{time_total} " "$@"',
    '--cert',
    credential,
    '--rate',
    `${apiRequestsPerSecond}/s`,
    `${server}/api/v1/namespaces/default/pods/web?request=[1-${Math.ceil(seconds * apiRequestsPerSecond)}]`,
  );
  return 1000 * summarizeSamples(times.split(' ').map(Number)).median;
}
