/** Turns the decision of `findComposeCluster` into flags, or into an error that lists the flags to choose from. */
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { isLocalCluster, projectMarker } from '@flotilla/cluster';
import { type ComposeDoubt, type ComposeRecord, findComposeCluster, sharedCluster } from '@flotilla/local-cluster';
import {
  type ClusterChoice,
  type KubeconfigChoice,
  choiceOf,
  chooseMachine,
  flagsToName,
  hasClusterFlag,
  kubeconfigOfEnvironment,
  refuseIfMachineIsHidden,
  stateOfKubeconfig,
} from './choose-cluster.ts';
import { ownCommand } from './hints.ts';
import { refuseConflict } from './project-conflicts.ts';
import { findStateBase, shellDirectory, statesIn } from './project.ts';

/** The facts that identify a Compose project. The name is undefined for a command that concerns all projects. */
export type ProjectIdentity = Partial<Pick<ComposeRecord, 'name' | 'directory'>>;

/**
 * Returns the flags that select the project's cluster, which may be stopped.
 * @throws OperatingError `PROJECT_CONFLICT` if it is unclear which cluster has the project's volumes
 * @throws OperatingError `MACHINE_HIDDEN` if this machine is a server or worker whose state the command cannot see
 */
export function chooseComposeCluster(given: KubeconfigChoice, project: ProjectIdentity): ClusterChoice {
  if (given.kubeconfig !== undefined || hasClusterFlag(given)) return given;
  const ofVariable = kubeconfigOfEnvironment(given.env);
  const exported = ofVariable === undefined ? undefined : stateOfKubeconfig(ofVariable);
  if (exported && !isLocalCluster(exported)) return given;
  const { name, directory = shellDirectory } = project;
  const bases = [shellDirectory, directory].flatMap((start) => findStateBase(start) ?? []);
  const own = bases.flatMap(statesIn);
  const found = findComposeCluster({
    name,
    directory,
    hasFile: project.directory !== undefined,
    hasOwnCluster: bases.length > 0,
    own,
    exported,
    isMachine: chooseMachine(given) !== undefined,
  });
  if (found.type === 'recorded') return choiceOf(found.state);
  if (found.type === 'exported' || found.type === 'machine') return given;
  if (found.type === 'not-in-exported' || found.type === 'in-several') throw doubtError(found, name);
  if (own.length === 0) for (const base of [...bases, join(directory, projectMarker)]) refuseConflict(base);
  if (found.type === 'unclear') throw doubtError(found, name);
  if (bases[0] !== undefined) return { stateDir: bases[0] };
  refuseIfMachineIsHidden(given);
  return choiceOf(sharedCluster());
}

const problems = {
  'not-in-exported': '$KUBECONFIG names a cluster that does not have',
  'in-several': 'several clusters have',
  unclear: 'it is unclear which cluster has the volumes of',
};

function doubtError({ type, holders, empty }: ComposeDoubt, name: string | undefined): OperatingError {
  const lines = [
    `${problems[type]} project ${name}. Nothing was changed. To choose, add one of these after the subcommand:`,
    ...holders.map(
      (one) => `    ${'state' in one ? flagsToName(one.state) : one.flags}    # has it from ${one.directory}`,
    ),
    ...empty.map((state) => `    ${flagsToName(state)}    # starts with empty volumes`),
    `A cluster has a project until \`${ownCommand} compose down --volumes\` deletes its data there.`,
  ];
  return new OperatingError('PROJECT_CONFLICT', lines.join('\n'));
}
