/**
 * Runs the cell compaction benchmark, which finds the fewest nodes on which a scheduler can fit a workload, on
 * Alibaba's 2023 cluster trace. Usage: `node bench/dist/scheduler/compaction.js DIRECTORY [SIDE]…`, where the directory
 * contains the `openb_*.csv` files. Every fifth pod of the trace is packed, by CPU and memory, onto two copies of the
 * trace's nodes. All schedulers get the same random shuffles.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Node, Pod } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { type Packer, compact, createSchedulerPacker, loadProfiles, buildSnapshot } from '@flotilla/scheduler';
import { parse } from 'yaml';
import { realPacker } from './real-packer.ts';
import { endWithScopes } from '#support/scope.js';

const packingFile = fileURLToPath(new URL('../../../cluster-configs/schedulers/packing.yaml', import.meta.url));
const say = (line: string): void => void process.stdout.write(`${line}\n`);

/**
 * Reads the trace's node list or pod list. In both CSV files, the first columns are name, CPU in millicores and memory
 * in MiB.
 */
function rowsOf(file: string) {
  const [, ...lines] = readFileSync(file, 'utf8').trim().split('\n');
  return lines.map((line) => {
    const [name = '', cpu, memory] = line.split(',');
    return { name, resources: { cpu: `${cpu}m`, memory: `${memory}Mi` } };
  });
}

function readTrace(directory: string): { readonly nodes: readonly Node[]; readonly pods: readonly Pod[] } {
  const nodes = rowsOf(join(directory, 'openb_node_list_all_node.csv')).flatMap(({ name, resources }) =>
    ['a', 'b'].map((copy): Node => {
      const status = { allocatable: { ...resources, pods: '110' } };
      return { apiVersion: 'v1', kind: 'Node', metadata: { name: `${name}-${copy}` }, spec: {}, status };
    }),
  );
  const pods = rowsOf(join(directory, 'openb_pod_list_default.csv'))
    .filter((_, i) => i % 5 === 0)
    .map(({ name, resources: requests }): Pod => {
      const containers = [{ name: 'main', image: 'none', resources: { requests } }];
      const metadata = { name, namespace: 'default', uid: name };
      return { apiVersion: 'v1', kind: 'Pod', metadata, spec: { schedulerName: 'default-scheduler', containers } };
    });
  return { nodes, pods };
}

async function setupOf(file?: string) {
  return { profiles: await loadProfiles(buildSnapshot([]), file), randomness: seededRandomness(1) };
}

const sides: Readonly<Record<string, Packer>> = {
  'flotilla-packing': createSchedulerPacker(await setupOf(packingFile)),
  'flotilla-default': createSchedulerPacker(await setupOf()),
  'real-default': realPacker(),
  'real-packing': realPacker((parse(readFileSync(packingFile, 'utf8')) as { profiles: unknown }).profiles),
};

const [directory, ...chosen] = process.argv.slice(2);
if (directory === undefined || chosen.some((side) => !(side in sides))) {
  say(`usage: compaction.js DIRECTORY [${Object.keys(sides).join('|')}]…`);
  process.exit(1);
}
endWithScopes(say);
const trace = readTrace(directory);
const needs = new Map<string, number>();
for (const [side, pack] of Object.entries(sides).filter(([name]) => chosen.length === 0 || chosen.includes(name))) {
  const signal = new AbortController().signal;
  const { nodes, sumOfRequests, trials } = await compact({ ...trace, ...(await setupOf()), pack, signal });
  say(`${side}: ${nodes} nodes at the 90th percentile; trials: ${trials.map((trial) => trial.nodes).join(' ')}`);
  needs.set(side, nodes).set('the sum of requests', sumOfRequests);
}
for (const [other, goal] of Object.entries({ 'real-default': 0.6, 'the sum of requests': 1.05 })) {
  const [ours, theirs] = [needs.get('flotilla-packing'), needs.get(other)];
  if (ours === undefined || theirs === undefined) continue;
  const verdict = ours / theirs <= goal ? 'PASS' : 'short';
  say(`flotilla-packing by ${other} (${theirs}): ${(ours / theirs).toFixed(3)}; at most ${goal}: ${verdict}`);
}
