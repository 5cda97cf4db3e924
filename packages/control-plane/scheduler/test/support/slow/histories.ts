/**
 * Generates random cluster histories (sequences of pod and node changes), replays them on the real scheduler, and
 * checks each decision against the simple reference model.
 */
import type { Namespace, Node, Pod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { seededRandomness } from '@flotilla/base';
import { NodeTable } from '@flotilla/scheduler';
import fc from 'fast-check';
import { cyclesOver, standardProfile } from '../cycles.ts';
import { arbitraryNode, podDraft, podFrom } from './arbitrary.ts';
import { type Placed, SlowModel } from './model.ts';
import { storage } from './storage.ts';

const nodeNames = ['n0', 'n1', 'n2', 'n3', 'n4'];
const namespace = (name: string, labels: Readonly<Record<string, string>>): Namespace =>
  ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels } }) as Namespace;
const namespaces = [namespace('default', {}), namespace('other', { team: 'x' })];
/** The default profile. All histories can share it, because the plugins keep no state between them. */
const profile = standardProfile([
  ...namespaces,
  ...storage.claims,
  ...storage.volumes,
  ...storage.classes,
  ...storage.csiNodes,
]);

const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ op: fc.constant('schedule' as const), draft: podDraft }) },
  // The `again` step schedules a copy of the previous pod, which exercises the cache of per-node results.
  { weight: 3, arbitrary: fc.record({ op: fc.constant('again' as const) }) },
  { weight: 1, arbitrary: fc.record({ op: fc.constant('end' as const), which: fc.nat() }) },
  {
    weight: 1,
    arbitrary: fc.record({
      op: fc.constant('node' as const),
      node: fc.constantFrom(...nodeNames).chain(arbitraryNode),
    }),
  },
  { weight: 1, arbitrary: fc.record({ op: fc.constant('lose' as const), name: fc.constantFrom(...nodeNames) }) },
);

/** Generates a cluster with a few nodes, and up to `steps` changes to it. */
export const history = (steps: number) =>
  fc.record({
    seed: fc.nat(),
    nodes: fc.tuple(...nodeNames.slice(0, 4).map(arbitraryNode)),
    steps: fc.array(step, { minLength: 1, maxLength: steps, size: 'max' }),
  });
export type History = ReturnType<typeof history> extends fc.Arbitrary<infer T> ? T : never;

/**
 * Replays a history and compares each scheduling decision with the reference model.
 * @returns the number of decisions that were compared
 * @throws Error if a decision differs; the message names the pod and both results
 */
export function replay({ seed, nodes: first, steps }: History): number {
  const table = new NodeTable();
  const nodes = new Map<string, Node>();
  const placed = new Map<string, Placed>();
  const putNode = (node: Node): void => {
    nodes.set(node.metadata.name, node);
    table.putNode(node);
  };
  first.forEach(putNode);
  const cycles = cyclesOver(table, { profile, randomness: seededRandomness(seed) });
  let draft: typeof podDraft extends fc.Arbitrary<infer T> ? T | undefined : never;

  let decisions = 0;
  steps.forEach((now, i) => {
    if (now.op === 'node') return putNode(now.node);
    if (now.op === 'lose') {
      nodes.delete(now.name);
      return table.removeNode(now.name);
    }
    if (now.op === 'end') {
      const key = [...placed.keys()][now.which % Math.max(1, placed.size)];
      if (key === undefined) return;
      placed.delete(key);
      return void table.removePod(key);
    }
    if (now.op === 'schedule') draft = now.draft;
    if (!draft) return;
    const pod = podFrom(`p${i}`, draft);
    const result = cycles.run(pod);
    const cluster = { nodes: [...nodes.values()], placed: [...placed.values()], namespaces };
    const chosen = result.outcome === 'fits' ? result.node : undefined;
    judge(pod, chosen, new SlowModel(cluster), cluster.nodes);
    decisions++;
    if (chosen === undefined) return;
    placed.set(keyOf(pod), { pod, node: chosen });
    table.putPod(keyOf(pod), pod, chosen);
  });
  return decisions;
}

function judge(pod: Pod, chosen: string | undefined, model: SlowModel, nodes: readonly Node[]): void {
  const fitting = nodes.filter((node) => model.fits(pod, node));
  const totals = model.totals(pod, fitting);
  const best = fitting.filter((_node, i) => totals[i] === Math.max(...totals)).map(({ metadata }) => metadata.name);
  if (chosen === undefined ? best.length === 0 : best.includes(chosen)) return;
  const all = fitting.map(({ metadata }, i) => `${metadata.name}=${totals[i]}`).join(' ');
  throw new Error(`${pod.metadata.name} went to ${chosen ?? 'no node'}, not to one of [${best.join(' ')}] (${all})`);
}
