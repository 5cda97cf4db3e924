/**
 * Measures the CPU time that each API server spends on a Go client that speaks protobuf, as operators, Helm and
 * Kubernetes' components do. The client is tools/programs/client-go.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { programPath } from '#support/programs.js';
import { readCpuMs } from '../proc.ts';
import { pairwiseRatios, summarizeSamples } from '../statistics.ts';
import { checked } from './load.ts';
import { printResult } from './printed-results.ts';
import type { ApiSide } from './sides.ts';

/** The operations of one round, in order. `objects` is the number of times that each pod is sent to the client. */
const operations = [
  { name: 'create', objects: 1, goal: 0.5 },
  { name: 'get', objects: 5, goal: 0.5 },
  { name: 'patch', objects: 1, goal: 0.5 },
  { name: 'list', objects: 5, goal: 1 },
  { name: 'watch-start', objects: 20, goal: 1 },
  { name: 'watch-changes', objects: 20, goal: 1 },
] as const;

const sizes = [
  { name: 'small', containers: 1, pods: 1_000 },
  { name: 'large', containers: 10, pods: 200 },
] as const;

async function makeNamespace(side: ApiSide, name: string): Promise<void> {
  const connection = await side.connect();
  const post = (path: string, named: string) =>
    checked(connection.send('POST', `/api/v1/${path}`, JSON.stringify({ metadata: { name: named } })));
  await post('namespaces', name);
  await post(`namespaces/${name}/serviceaccounts`, 'default');
  connection.close();
}

/** Returns the server's microseconds of CPU time per pod sent, for each operation. */
async function measureRound(side: ApiSide, size: (typeof sizes)[number], round: number): Promise<readonly number[]> {
  const namespace = `${size.name}-${round}`;
  await makeNamespace(side, namespace);
  const costs: number[] = [];
  for (const { name, objects } of operations) {
    const beforeMs = readCpuMs(side.pid);
    const words = [side.kubeconfig, name, namespace, size.containers, size.pods].map(String);
    await promisify(execFile)(programPath('client-go'), words);
    costs.push((1_000 * (readCpuMs(side.pid) - beforeMs)) / (objects * size.pods));
  }
  return costs;
}

export async function measureClientGo(sides: readonly [ApiSide, ApiSide], runs: number): Promise<void> {
  for (const size of sizes) {
    const rounds = sides.map((): (readonly number[])[] => []);
    // The first round is not counted, because V8 compiles the code during it.
    for (let round = 0; round <= runs; round++)
      for (const [index, side] of sides.entries()) rounds[index]?.push(await measureRound(side, size, round));
    for (const [index, { name, goal }] of operations.entries()) {
      const [ours = [], theirs = []] = rounds.map((all) => all.slice(1).map((costs) => costs[index] ?? Number.NaN));
      const { median, min, max } = summarizeSamples(pairwiseRatios(ours, theirs));
      const costs = [ours, theirs].map((samples) => `${summarizeSamples(samples).median.toFixed(0)} µs`).join(' | ');
      const ratio = `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
      const verdict = `${goal} ${median <= goal ? 'PASS' : 'short'}`;
      printResult(`| client-go, ${name}, ${size.name} pods: CPU time per pod | ${costs} | ${ratio} | ${verdict} |\n`);
    }
  }
}
