/**
 * Decides which components' leaders `flotilla chaos` may disrupt, and whether the cluster is healthy enough for
 * the test.
 */
import { electionProblem } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { RunningCluster } from '@flotilla/cluster';
import type { ClusterView } from '@flotilla/cluster/observe';
import { type LeaderRole, componentKinds, findHeldElection, leaderRoles } from '@flotilla/local-cluster/leaders';
import { ownCommand } from '../cluster-choice/hints.ts';
import { type Fault, canInject } from './schedule.ts';

type ClusterShape = Pick<RunningCluster, 'cluster' | 'pid' | 'processes' | 'config'>;

/**
 * The minimum number of replicas that each component needs to survive the loss of its leader. The store needs three,
 * because two members lose their quorum when one fails.
 */
const minReplicas: Readonly<Record<LeaderRole, number>> = { store: 3, scheduler: 2, controllers: 2 };

export const howToStartReplicas =
  `\`${ownCommand} up --detach --config local\` starts a cluster that has replicas of everything, ` +
  `and \`${ownCommand} chaos --cluster local\` tests it`;

export interface Targets {
  readonly targets: readonly LeaderRole[];
  /** The components that are skipped because they have too few replicas. Empty if the user named the components. */
  readonly skipped: readonly LeaderRole[];
}

/**
 * Chooses the components whose leaders get the faults.
 * @param named the components that the user named. If it is empty, all components with enough replicas are chosen.
 * @throws OperatingError `CLUSTER_UNSUITABLE` if the cluster's configuration does not allow the test
 */
export function chooseTargets(running: ClusterShape, named: readonly LeaderRole[], faults: readonly Fault[]): Targets {
  const refusal = (reason: string): OperatingError =>
    new OperatingError('CLUSTER_UNSUITABLE', `cluster ${running.cluster} ${reason}. ${howToStartReplicas}`);
  const replicas = (role: LeaderRole) =>
    running.processes.filter(({ component }) => component === componentKinds[role]);
  const hasStandby = (role: LeaderRole): boolean => replicas(role).length >= minReplicas[role];
  const eligible = leaderRoles.filter((role) => faults.some((fault) => canInject(fault, role)));
  if (named.some((role) => !eligible.includes(role)))
    throw new OperatingError(
      'INVALID_OPTIONS',
      'only the store can be partitioned: add --kill or --pause for the other components',
    );
  const targets = named.length > 0 ? named : eligible.filter(hasStandby);
  const single = targets.find((role) => !hasStandby(role));
  if (targets.length === 0) throw refusal('has no replicas, so nothing could take over from a leader');
  if (single)
    throw refusal(`needs ${minReplicas[single]} replicas of the ${single}, and has ${replicas(single).length}`);
  if (targets.flatMap(replicas).some(({ pid }) => pid === running.pid))
    throw refusal('runs all its components in one process, so none of them can fail alone');
  const absent = leaderRoles.find((role) => replicas(role).length === 0);
  if (absent) throw refusal(`runs without the ${absent}`);
  if (faults.includes('kill') && running.config && 'restart' in running.config && running.config.restart === 'never')
    throw refusal('has `restart: never`, so a killed process would stay dead; --pause would work');
  return { targets, skipped: named.length > 0 ? [] : eligible.filter((role) => !hasStandby(role)) };
}

export interface Health {
  readonly running: Pick<RunningCluster, 'ready' | 'processes'>;
  readonly view: ClusterView;
  /** The names of the processes that are paused, for example by SIGSTOP. */
  readonly paused: readonly string[];
}

/**
 * Returns a description of each problem with the cluster's own processes, store members, leader elections and nodes.
 * Users' pods and leader elections are ignored.
 */
export function findDegradations({ running, view, paused }: Health): readonly string[] {
  const { ready, processes } = running;
  return [
    ...(ready ? [] : ['it is still starting']),
    ...processes.filter(({ state }) => state !== 'ready').map(({ name, state }) => `${name} is not ready (${state})`),
    ...paused.map((name) => `${name} is paused`),
    ...view.members.flatMap(({ endpoint, status }) => {
      if (status === 'down') return `member ${endpoint} does not answer`;
      return status === 'no leader' ? `member ${endpoint} has no leader` : [];
    }),
    ...(view.apiAnswers ? electionDegradations(running, view) : ['no API server answers']),
    ...view.nodes.filter((node) => !node.ready).map(({ name }) => `node ${name} is not ready`),
  ];
}

function electionDegradations({ processes }: Health['running'], { elections }: ClusterView): readonly string[] {
  return (['scheduler', 'controllers'] as const).flatMap((role) => {
    const names = processes.filter(({ component }) => component === componentKinds[role]).map(({ name }) => name);
    const election = findHeldElection(role, names, elections);
    if (!election) return `no replica of the ${role} leads`;
    const { name, candidates = names.length } = election;
    const lacksStandby = candidates < names.length;
    return electionProblem(election) ?? (lacksStandby ? `${name} has ${candidates} of ${names.length} candidates` : []);
  });
}
