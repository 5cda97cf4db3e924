/**
 * Renders the live view of `flotilla up`: problems, one line for each component and election, pods, and the suggested
 * next commands. If the terminal is too small, pods are dropped first, then components, then problems.
 * `flotilla status` shows everything.
 */
import { builtinElections } from '@flotilla/api';
import { textTable } from '@flotilla/base';
import type { RunningProcess } from '@flotilla/cluster';
import type { ClusterView, PodView } from '@flotilla/cluster/observe';
import { currentElections, electionProblems, leadershipText } from './elections.ts';
import { podKey, waitsForNode } from './render.ts';
import type { ScreenSize } from '../terminal/screen.ts';

/** The parts of the live view that are always visible, however small the terminal is. */
export interface Frame {
  readonly cluster: string;
  /**
   * The lines at the bottom of the view. They wrap instead of being truncated, because users copy commands from them.
   */
  readonly footer: readonly string[];
}

export interface SummaryOptions extends Frame, ScreenSize {
  readonly processes: readonly RunningProcess[];
  readonly scheduledPerSecond: number;
}

const maxProblemLines = 4;
/** Maps each component to the name of its leader election. */
const componentElections: Readonly<Record<string, string>> = {
  store: builtinElections.store,
  scheduler: builtinElections.scheduler,
  controllers: builtinElections.controllers,
};

export function renderSummary(view: ClusterView, options: SummaryOptions): readonly string[] {
  const { cluster, footer, rows, columns, processes } = options;
  const problems = problemsOf(view, processes).map((problem) => cutInTheMiddle(`! ${problem}`, columns));
  const seesAll = (view.counted?.nodes ?? view.counted?.pods) === undefined;
  const fine = seesAll ? 'all is well' : 'the components are well';
  const verdict = problems.length === 0 ? fine : counted(problems.length, 'problem');
  const table = textTable([...componentRows(view, processes), ...objectRows(view, options)]).split('\n');
  const top = [`Cluster ${cluster}: ${verdict}`, ...atMost(maxProblemLines, problems), '', ...table];
  const bottom = ['', ...footer];
  const room = rows - bottom.reduce((sum, line) => sum + Math.max(1, Math.ceil(line.length / columns)), 0);
  const body = [...top, ...podLines(view, room - top.length)].slice(0, Math.max(0, room));
  return [...body.map((line) => (line.length > columns ? `${line.slice(0, columns - 1)}…` : line)), ...bottom];
}

/** Lists the cluster's problems, ordered so that likely causes come before their effects. */
function problemsOf(view: ClusterView, processes: readonly RunningProcess[]): readonly string[] {
  const { members, apiAnswers, nodes, pods } = view;
  return [
    ...(members.some(({ status }) => status === 'leader') ? [] : ['the store has no leader']),
    ...(apiAnswers ? [] : ['no API server answers']),
    ...processes.filter((one) => !serves(one)).map(({ name, state }) => `${name} is not ready (${state})`),
    ...members.filter(({ status }) => status === 'down').map(({ endpoint }) => `member ${endpoint} does not answer`),
    ...electionProblems(view, processes),
    ...nodes.filter(({ ready }) => !ready).map(({ name }) => `node ${name} is not ready`),
    ...pods
      .filter(isTroubled)
      .map((pod) => `pod ${podKey(pod)} ${waitsForNode(pod) ? 'has no node' : `is not ready (${pod.status})`}`),
  ];
}

function serves({ state }: RunningProcess): boolean {
  return state === 'ready';
}

function isTroubled({ ready, status }: PodView): boolean {
  return !ready && !['Completed', 'Succeeded', 'Terminating'].includes(status);
}

/**
 * Returns a table row for each component, which includes the leader of the component's election. Each election of an
 * add-on or a user gets a separate row.
 */
function componentRows(view: ClusterView, processes: readonly RunningProcess[]): readonly string[][] {
  const elections = currentElections(view, processes);
  const components = [...new Set(processes.map(({ component }) => component))];
  const rows = components.map((component) => {
    const own = processes.filter((one) => one.component === component);
    const restarts = own.reduce((sum, one) => sum + one.restarts, 0);
    const election = elections.find(({ name }) => name === componentElections[component]);
    const notes = [
      ...(restarts > 0 ? [counted(restarts, 'restart')] : []),
      ...(election ? [leadershipText(election)] : []),
    ];
    return [component, `${own.filter(serves).length}/${own.length} ready`, notes.join(', ')];
  });
  const others = elections.filter(
    ({ name }) => !components.some((component) => componentElections[component] === name),
  );
  return [...rows, ...others.map((election) => ['election', '', `${election.name}: ${leadershipText(election)}`])];
}

function objectRows(
  { apiAnswers, nodes, pods, counted: counts }: ClusterView,
  { scheduledPerSecond }: SummaryOptions,
): readonly string[][] {
  if (!apiAnswers) return [];
  const share = (all: readonly { readonly ready: boolean }[]): string =>
    `${all.filter(({ ready }) => ready).length}/${all.length} ready`;
  const waiting = pods.filter(waitsForNode).length;
  const rate = Math.round(scheduledPerSecond);
  const scheduling = waiting + rate === 0 ? '' : `${waiting} without a node, ${rate} scheduled per second`;
  const tooMany = 'too many to follow; `flotilla status` lists them';
  return [
    counts?.nodes === undefined ? ['nodes', share(nodes)] : ['nodes', String(counts.nodes), tooMany],
    counts?.pods === undefined ? ['pods', share(pods), scheduling] : ['pods', String(counts.pods), tooMany],
  ];
}

function podLines({ pods }: ClusterView, room: number): readonly string[] {
  const sorted = [...pods.filter(isTroubled), ...pods.filter((pod) => !isTroubled(pod))];
  if (pods.length === 0 || room < 3) return [];
  const table = textTable(sorted.map((pod) => [podKey(pod), pod.status, pod.node, pod.address]));
  return atMost(room, ['', ...table.split('\n')]);
}

/**
 * Shortens a line to the terminal's width by cutting out its middle. The end is kept because a problem's reason comes
 * last, and a long name must not hide it.
 */
function cutInTheMiddle(line: string, columns: number): string {
  if (line.length <= columns) return line;
  const half = Math.floor(columns / 2);
  return `${line.slice(0, columns - half - 1)}…${line.slice(line.length - half)}`;
}

function atMost(count: number, lines: readonly string[]): readonly string[] {
  return lines.length <= count ? lines : [...lines.slice(0, count - 1), `… and ${lines.length - count + 1} more`];
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}
