/** Formats the result of `flotilla simulate` for a terminal, as tables or as bar charts of the nodes' usage. */
import type { Compaction, Failure, NodeUsage, Outcome, Simulation } from '@flotilla/scheduler';
import { textTable } from '@flotilla/base';

/** The upper limit when the simulation counts how many additional pods would still fit. */
export const mostFurtherPods = 10_000;

const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;
const paragraphs = (...parts: readonly (string | false | undefined)[]): string => parts.filter(Boolean).join('\n\n');

function outcomeText(result: Outcome): string {
  if (result.outcome === 'gone') return 'gone: no controller replaces it';
  return result.outcome === 'fits' ? result.node : `waits: ${result.why}`;
}

export function simulationTables(simulation: Simulation): string {
  const { pods, evictions, failures = [] } = simulation;
  const fatal = failures.filter(({ stranded }) => stranded.length > 0);
  return paragraphs(
    pods.length > 0 && textTable([['POD', 'NODE'], ...pods.map((one) => [one.pod, outcomeText(one)])]),
    evictions.length > 0 &&
      textTable([
        ['EVICTED', 'FROM', 'BY', 'AFTERWARDS'],
        ...evictions.map(({ pod, node, by, afterwards }) => [pod, node, by, outcomeText(afterwards)]),
      ]),
    fatal.length > 0 &&
      textTable([
        ['LOSS OF', 'MOVED', 'STRANDED', 'FOR EXAMPLE'],
        ...fatal.map(({ kind, name, moved, stranded }) => [
          `${kind} ${name}`,
          String(moved),
          String(stranded.length),
          `${stranded[0]?.pod}: ${stranded[0]?.why}`,
        ]),
      ]),
    verdicts(simulation),
  );
}

export function simulationPicture(simulation: Simulation): string {
  const { usage, evictions, failures = [], compaction } = simulation;
  const notes = new Map(usage.map(({ node }) => [node, [] as string[]]));
  for (const { pod, node } of evictions) notes.get(node)?.push(`evicts ${pod}`);
  for (const { kind, name, stranded } of failures) {
    if (kind === 'node' && stranded.length > 0)
      notes.get(name)?.push(`its loss strands ${counted(stranded.length, 'pod')}`);
  }
  const bars = (heading: string, nodes: readonly NodeUsage[], noted?: typeof notes): string =>
    textTable([
      [heading, 'CPU', 'MEMORY', 'PODS'],
      ...nodes.map(({ node, cpu, memory, pods }) => [
        node,
        bar(cpu),
        bar(memory),
        String(pods),
        noted?.get(node)?.join(', ') ?? '',
      ]),
    ]);
  return paragraphs(
    bars('NODE', usage, notes),
    compaction && bars('COMPACTED', compaction.usage),
    verdicts(simulation),
  );
}

function bar({ requested, allocatable }: NodeUsage['cpu']): string {
  const width = 20;
  const share = allocatable === 0 ? 0 : requested / allocatable;
  const filled = '█'.repeat(Math.round(Math.min(1, share) * width));
  return `${filled.padEnd(width, '░')} ${String(Math.round(share * 100)).padStart(3)}%`;
}

function verdicts({ pods, evictions, more, compaction, failures }: Simulation): string {
  const waiting = pods.filter(({ outcome }) => outcome !== 'fits').length;
  const further =
    more === undefined ? '' : `, and ${more === mostFurtherPods ? 'at least ' : ''}${more} more like the last one`;
  return [
    ...(pods.length === 0
      ? []
      : [waiting === 0 ? `All ${pods.length} fit${further}.` : `${waiting} of ${pods.length} would wait.`]),
    ...(evictions.length === 0 ? [] : [`${counted(evictions.length, 'pod')} would be evicted.`]),
    ...(compaction ? compactionVerdicts(compaction) : []),
    ...(failures ? failureVerdicts(failures) : []),
  ].join('\n');
}

function compactionVerdicts(compaction: Compaction): readonly string[] {
  const { nodes, usableNodes, sumOfRequests, trials, unschedulable, pending } = compaction;
  const all = trials.map((trial) => trial.nodes);
  const range = `${Math.min(...all)} to ${Math.max(...all)} in ${all.length} trials`;
  const listed = (pods: readonly string[], text: string): readonly string[] =>
    pods.length === 0 ? [] : [`Not counted: ${counted(pods.length, 'pod')} ${text}, such as ${pods[0]}.`];
  return [
    usableNodes === 0
      ? 'There are no pods to place, so the workload needs no node.'
      : `The workload needs ${counted(nodes, 'node')} (${range}), and the cluster has ${usableNodes}. The pods' requests add up to ${counted(sumOfRequests, 'node')}.`,
    ...listed(unschedulable, 'that no node can hold'),
    ...listed(pending, 'left pending'),
  ];
}

function failureVerdicts(failures: readonly Failure[]): readonly string[] {
  return (['node', 'zone'] as const).map((kind) => {
    const all = failures.filter((failure) => failure.kind === kind);
    const fatal = all.filter(({ stranded }) => stranded.length > 0).length;
    if (all.length === 0) return `The cluster has no ${kind}s.`;
    if (fatal === 0) return `It survives the loss of any one ${kind}.`;
    return `It does not survive the loss of one ${kind}, in ${fatal} of ${counted(all.length, 'case')}.`;
  });
}
