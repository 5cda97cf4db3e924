/** `flotilla destroy`: stops a local cluster, and removes its state. */
import { existsSync, realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorMessageOf, shellWord, systemClock, textTable } from '@flotilla/base';
import { type PodWait, type StateDirectory, readRunning, saveForeignEntries } from '@flotilla/cluster';
import {
  isSharedCluster,
  lockCluster,
  projectOfCluster,
  readComposeRecords,
  releaseProject,
  removeRegistrations,
} from '@flotilla/local-cluster';
import { destroyState } from '@flotilla/local-cluster/destroy';
import { confirmLoss } from '../terminal/ask.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { ownCommand, pathWord, stateFlag } from '../cluster-choice/hints.ts';
import { refuseConflict } from '../cluster-choice/project-conflicts.ts';
import { clusterName, describePlace, localClusters, projectPath, shellDirectory } from '../cluster-choice/project.ts';
import { chooseMachine, otherProjectsHint } from '../cluster-choice/choose-cluster.ts';
import { runDown } from './down.ts';

export interface DestroyOptions {
  /** The name of the cluster to destroy. Default: the only cluster in `stateDir`. */
  readonly name: string | undefined;
  readonly stateDir: string;
  /** True if the user has given `--state-dir`, which names the cluster's place. */
  readonly isPlaceNamed: boolean;
  readonly yes?: boolean;
}

/**
 * Stops a local cluster and deletes its state, after asking for confirmation. Returns the cluster's name.
 * @throws OperatingError `NO_CLUSTER`, `AMBIGUOUS_CLUSTER` or `PROJECT_CONFLICT` if the options do not identify exactly
 *   one cluster of this project
 * @throws OperatingError `NOT_CONFIRMED` if the user does not confirm
 * @throws OperatingError `STILL_UP` if the cluster does not stop
 */
export async function runDestroy(
  options: DestroyOptions,
  createPodWait: () => PodWait,
  context: Pick<ProgramContext, 'screen' | 'signal' | 'waits'>,
): Promise<string> {
  const { stateDir, yes } = options;
  const state = chooseState(options);
  const cluster = clusterName(state);
  refuseIfNotAdopted(state, stateDir);
  if (isSharedCluster(state)) {
    if (options.name === undefined) {
      const text = `all your Compose projects share this cluster, so name it: ${ownCommand} destroy ${shellWord(cluster)}`;
      throw new OperatingError('AMBIGUOUS_CLUSTER', text);
    }
    context.screen.write(`${describeProjects(state)}\n`);
  }
  const owner = projectPath(stateDir) === undefined ? '' : ` of ${describePlace(stateDir)}`;
  const action = `remove cluster ${cluster}${owner}, with all its objects and volumes (${pathWord(realpathSync(state.root))})`;
  await confirmLoss({ action, yes, doubt: describeDoubt(options, cluster) });
  const lock = await lockCluster(state, 'destroy', { ...context, clock: systemClock });
  try {
    // A concurrent `destroy` may have removed the cluster while this command waited for the lock.
    if (!existsSync(state.root)) return cluster;
    if (readRunning(state.running)) await runDown({ stateDir, cluster }, createPodWait());
    await removeRegistrations(state).catch((error: unknown) =>
      process.stderr.write(
        `Warning: a kubeconfig or a service may still name this cluster: ${errorMessageOf(error)}\n`,
      ),
    );
    const saved = await saveForeignEntries(state);
    if (saved !== undefined)
      context.screen.write(`The entries that other tools added to its kubeconfig are kept in ${saved}.\n`);
    await destroyState(state, systemClock);
    return cluster;
  } finally {
    lock.release();
    const project = projectOfCluster(state);
    if (project) releaseProject(project);
  }
}

/**
 * Throws if the cluster is recorded under another project path, for example because the project was renamed. The only
 * evidence that the cluster belongs to this project is then a file in the project that holds the project's ID, and that
 * file is not trusted enough to destroy a cluster.
 */
function refuseIfNotAdopted(state: StateDirectory, stateDir: string): void {
  const [path, recorded] = [projectPath(stateDir), projectOfCluster(state)?.path];
  if (path === undefined || recorded === undefined || recorded === path) return;
  const name = clusterName(state);
  const text =
    `cluster ${name} belongs to ${recorded}, which is gone. If this project was renamed from that, \`${ownCommand} up\` adopts ` +
    `the cluster. To destroy it as it is: ${ownCommand} destroy ${shellWord(name)}${stateFlag(dirname(state.root))}`;
  throw new OperatingError('PROJECT_CONFLICT', text);
}

function describeProjects(state: StateDirectory): string {
  const rows = readComposeRecords(state).map(({ name, directory, volumes }) => [
    name,
    directory,
    volumes.join(', ') || '-',
  ]);
  if (rows.length === 0) return 'The shared cluster has no Compose projects.';
  return `The shared cluster has these Compose projects:\n${textTable([['PROJECT', 'DIRECTORY', 'NAMED VOLUMES'], ...rows])}`;
}

function chooseState({ name, stateDir }: DestroyOptions): StateDirectory {
  const all = localClusters(stateDir);
  const [first, second] = all.filter((one) => name === undefined || clusterName(one) === name);
  if (first !== undefined && second === undefined) return first;
  refuseConflict(stateDir);
  const names = all.map(clusterName).join(', ');
  if (first !== undefined) {
    throw new OperatingError('AMBIGUOUS_CLUSTER', `there are several clusters (${names}): name the one to destroy`);
  }
  const others = names === '' ? '' : `, only ${names}`;
  const machine = chooseMachine({ stateDir }) ? '; `flotilla leave` takes this machine out of its cluster' : '';
  const which = name === undefined ? 'local cluster' : `cluster ${name}`;
  throw new OperatingError(
    'NO_CLUSTER',
    `there is no ${which} in ${describePlace(stateDir)}${others}${machine}${otherProjectsHint(stateDir, name)}`,
  );
}

/** Returns a doubt if the cluster was found only by searching the parent directories. */
function describeDoubt({ name, stateDir, isPlaceNamed }: DestroyOptions, cluster: string): string | undefined {
  const project = projectPath(stateDir);
  if (name !== undefined || isPlaceNamed || project === undefined || project === shellDirectory) return undefined;
  return `it belongs to a parent directory, so name it: ${ownCommand} destroy ${shellWord(cluster)} --yes`;
}
