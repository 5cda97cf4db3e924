/**
 * The client process that `grpc-engines.ts` spawns and measures. Usage: `grpc-client.js ENGINE KUBECONFIG CALLS`. It
 * prints its measurements as JSON.
 */
import type { Row } from '../benchmark.ts';

export interface Figure extends Pick<Row, 'name' | 'unit'> {
  readonly value: number;
}

const [engine, kubeconfig = '', callsText] = process.argv.slice(2);
const calls = Number(callsText);
const residentMiB = (): number => process.memoryUsage.rss() / 2 ** 20;

const importedAtMs = performance.now();
const { configMaps, createApiClient, loadKubeconfig } = await import('flotilla/client');
const grpcEngine = engine === 'builtin' ? 'builtin' : 'grpc-js';
const client = createApiClient({ ...(await loadKubeconfig(kubeconfig)), transport: 'grpc', grpcEngine });
const get = (): Promise<unknown> => client.resource(configMaps).get({ namespace: 'default', name: 'kube-root-ca.crt' });
await get();
const figures: Figure[] = [
  { name: 'import until first response', unit: 'ms', value: performance.now() - importedAtMs },
  { name: 'resident after first response', unit: 'MiB', value: residentMiB() },
];

async function load(inFlight: number): Promise<void> {
  let left = calls;
  const caller = async (): Promise<void> => {
    while (left-- > 0) await get();
  };
  await Promise.all(Array.from({ length: inFlight }, caller));
}

// Run one unmeasured round first to warm up the JIT compiler.
await load(20);
for (const inFlight of [1, 20]) {
  const [startMs, startCpu] = [performance.now(), process.cpuUsage()];
  await load(inFlight);
  const { user, system } = process.cpuUsage(startCpu);
  figures.push(
    { name: `gets, ${inFlight} in flight`, unit: '/s', value: (calls * 1000) / (performance.now() - startMs) },
    { name: `client CPU per get, ${inFlight} in flight`, unit: 'µs', value: (user + system) / calls },
  );
}
figures.push({ name: 'resident after the load', unit: 'MiB', value: residentMiB() });
client.close();
process.stdout.write(JSON.stringify(figures));
