/**
 * Formats an observation of a cluster as text: as full tables for `flotilla status`, and as one line per change for
 * `flotilla up` without a terminal.
 */
import type { RunningProcess } from '@flotilla/cluster';
import { blankControlCharacters, textTable } from '@flotilla/base';
import type { ClusterView, PodView } from '@flotilla/cluster/observe';
import { currentElections, electionTable, leaderText } from './elections.ts';

export function renderView(view: ClusterView, processes: readonly RunningProcess[]): string {
  const sections = [
    textTable([
      ['MEMBER', 'STATE', 'TERM', 'REVISION'],
      ...view.members.map(({ endpoint, status, term, revision }) => [endpoint, status, String(term), String(revision)]),
    ]),
    processTable(processes),
    view.apiAnswers ? electionTable(currentElections(view, processes)) : 'no API server answers',
    textTable([['NODE', 'STATE'], ...view.nodes.map(({ name, ready }) => [name, ready ? 'Ready' : 'NotReady'])]),
    schedulingSection(view),
    podSection(view),
  ];
  return sections.filter((section) => section !== '').join('\n\n');
}

export function processTable(processes: readonly RunningProcess[]): string {
  return processes.length === 0
    ? ''
    : textTable([['PROCESS', 'STATE', 'PID', 'RESTARTS'], ...processes.map(processRow)]);
}

function processRow({ name, state, pid, restarts }: RunningProcess): readonly string[] {
  return [name, state, pid === undefined ? '' : String(pid), String(restarts)];
}

export function waitsForNode({ status, node }: PodView): boolean {
  return status === 'Pending' && node === '';
}

function schedulingSection({ pods }: ClusterView): string {
  if (pods.length === 0) return '';
  return textTable([
    ['PODS', 'WITHOUT A NODE'],
    [String(pods.length), String(pods.filter(waitsForNode).length)],
  ]);
}

function podSection({ pods }: ClusterView): string {
  if (pods.length === 0) return '';
  return textTable([
    ['POD', 'STATUS', 'READY', 'NODE', 'ADDRESS'],
    ...pods.map((pod) => [`${pod.namespace}/${pod.name}`, pod.status, pod.ready ? 'yes' : 'no', pod.node, pod.address]),
  ]);
}

/** Returns the number of pods that were scheduled between two observations of the cluster. */
export function scheduledBetween(before: ClusterView, after: ClusterView): number {
  const hadNode = new Set(before.pods.filter(({ node }) => node !== '').map(podKey));
  return after.pods.filter((pod) => pod.node !== '' && !hadNode.has(podKey(pod))).length;
}

export function podKey({ namespace, name }: PodView): string {
  return `${namespace}/${name}`;
}

/** Returns the changes between two observations, one per line. */
export function renderChanges(before: ClusterView, after: ClusterView): readonly string[] {
  const lines: string[] = [];
  const note = (was: string | undefined, is: string | undefined, line: string): void => {
    if (was !== is) lines.push(line);
  };
  for (const { endpoint, status, term } of after.members) {
    const was = before.members.find((member) => member.endpoint === endpoint)?.status;
    const verb = status === 'no leader' ? 'has' : 'is';
    note(was, status, `member ${endpoint} ${verb} ${status}${status === 'leader' ? ` of term ${term}` : ''}`);
  }
  note(
    String(before.apiAnswers),
    String(after.apiAnswers),
    after.apiAnswers ? 'the API answers' : 'no API server answers',
  );
  if (!after.apiAnswers || !before.apiAnswers) return lines;
  // Skip the store's Raft election, because the lines about store members already report its leader.
  for (const election of after.elections.filter(({ method }) => method !== 'raft')) {
    const was = before.elections.find(({ name }) => name === election.name);
    note(
      was && leaderText(was),
      leaderText(election),
      blankControlCharacters(`${election.name} is led by ${leaderText(election)}`),
    );
  }
  for (const kind of ['nodes', 'pods'] as const) {
    const [was, is] = [before.counted?.[kind], after.counted?.[kind]];
    if (was === undefined && is === undefined) lines.push(...objectChanges[kind](before, after));
    else note(String(was), String(is), `${kind}: ${is ?? after[kind].length}`);
  }
  return lines;
}

const objectChanges = { nodes: nodeChanges, pods: podChanges };

function nodeChanges(before: ClusterView, after: ClusterView): readonly string[] {
  const wasReady = new Map(before.nodes.map(({ name, ready }) => [name, ready]));
  return after.nodes
    .filter(({ name, ready }) => wasReady.get(name) !== ready)
    .map(({ name, ready }) => `node ${name} is ${ready ? 'Ready' : 'not ready'}`);
}

function podChanges(before: ClusterView, after: ClusterView): readonly string[] {
  const lineOf = (pod: PodView): string =>
    `pod ${podKey(pod)}: ${pod.status}${pod.ready ? ', ready' : ''}${pod.node === '' ? '' : ` on ${pod.node}`}`;
  const [linesBefore, keysAfter] = [new Set(before.pods.map(lineOf)), new Set(after.pods.map(podKey))];
  const gone = before.pods.map(podKey).filter((key) => !keysAfter.has(key));
  // The steps of an ordinary start are left out, so a pod's first line says that it is ready or what went wrong.
  const wasReady = new Set(before.pods.filter(({ ready }) => ready).map(podKey));
  const isNotable = (pod: PodView): boolean =>
    pod.ready || wasReady.has(podKey(pod)) || !['Pending', 'ContainerCreating', 'Running'].includes(pod.status);
  return [
    ...after.pods
      .filter(isNotable)
      .map(lineOf)
      .filter((line) => !linesBefore.has(line)),
    ...gone.map((key) => `pod ${key} is gone`),
  ];
}
