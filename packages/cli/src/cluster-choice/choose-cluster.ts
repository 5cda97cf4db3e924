/**
 * Chooses the cluster that a command works on: the cluster named by `--cluster` or `--config`, or else the only one
 * that is running. Also chooses the kubeconfig for it.
 */
import { existsSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { OperatingError, shellWord } from '@flotilla/base';
import { readTextFile } from '@flotilla/base/text-file';
import {
  type RunningCluster,
  type StateDirectory,
  resolveConfigFile,
  defaultMachineState,
  machineRunDirectory,
  projectMarker,
  readMachineRecord,
  readRunning,
  shippedConfig,
  stateDirectoryAt,
  checkStateFormat,
  adminKubeconfig,
  currentContextIn,
  leadsElsewhere,
} from '@flotilla/cluster';
import {
  isSharedCluster,
  kubeconfigContextName,
  listedClusters,
  loadClusterConfig,
  projectOfCluster,
  readComposeRecords,
  sharedCluster,
} from '@flotilla/local-cluster';
import { ownCommand, pathWord, stateFlag } from './hints.ts';
import { refuseConflict } from './project-conflicts.ts';
import {
  clusterName,
  describePlace,
  findState,
  findStateBase,
  localClusters,
  namesSharedCluster,
  nearestStateBase,
  shellDirectory,
  statesIn,
} from './project.ts';

export interface ClusterChoice {
  readonly stateDir: string;
  readonly config?: string | undefined;
  readonly cluster?: string | undefined;
}

/**
 * Like `chooseRunningToStop`, for every command that uses the cluster.
 * @throws OperatingError also the errors of `checkStateFormat`
 */
export function chooseRunning(choice: ClusterChoice): RunningCluster {
  return checkRunningFormat(chooseRunningToStop(choice));
}

function checkRunningFormat(running: RunningCluster): RunningCluster {
  checkStateFormat(stateDirectoryAt(dirname(running.kubeconfig)));
  return running;
}

/**
 * Returns the running local cluster that the flags select, or the only running one if they select none. Its state
 * may have any format.
 * @throws OperatingError `NOT_UP` if the cluster is not running
 * @throws OperatingError `AMBIGUOUS_CLUSTER` if several clusters are running and none is selected
 * @throws OperatingError `MACHINE_HIDDEN` if this machine is a server or worker whose state the command cannot see
 * @throws OperatingError `PROJECT_CONFLICT` if it is unclear which clusters belong to the project
 */
export function chooseRunningToStop(choice: ClusterChoice): RunningCluster {
  const name = namedCluster(choice);
  const up = `${ownCommand} up${name === undefined ? '' : flagToStart(name, choice)}${stateFlag(choice.stateDir, name)}`;
  if (name !== undefined) {
    const state = findState(choice.stateDir, name);
    const running = state && readRunning(state.running);
    if (running) return running;
    refuseConflict(choice.stateDir);
    const elsewhere = otherProjectsHint(choice.stateDir, name);
    const where = elsewhere === '' ? '' : ` in ${describePlace(choice.stateDir)}`;
    throw new OperatingError('NOT_UP', `cluster ${name} is not up${where}: \`${up}\` starts it${elsewhere}`);
  }
  refuseIfMachineIsHidden(choice);
  const all = allRunning(choice.stateDir);
  const [only] = all;
  if (!only) {
    refuseConflict(choice.stateDir);
    if (usesSharedCluster(choice))
      throw new OperatingError(
        'NOT_UP',
        "this directory's Compose project is in the cluster that all your projects share. " +
          'To apply the command to that cluster, add:\n    --cluster shared',
      );
    const elsewhere = otherProjectsHint(choice.stateDir);
    throw new OperatingError(
      'NOT_UP',
      `no cluster is up in ${describePlace(choice.stateDir)}: \`${up}\` starts one${elsewhere}`,
    );
  }
  if (all.length === 1) return only;
  const names = all.map(({ cluster }) => cluster).join(', ');
  throw new OperatingError('AMBIGUOUS_CLUSTER', `several clusters are up (${names}): choose one with --cluster NAME`);
}

/**
 * Returns extra lines for an error message, with the flags that select the user's clusters in other projects. Returns
 * an empty string if this project has a cluster (with that name, if `name` is given).
 */
export function otherProjectsHint(stateDir: string, name?: string): string {
  const isMeant = (state: StateDirectory): boolean => name === undefined || clusterName(state) === name;
  if (stateDir !== nearestStateBase || localClusters(stateDir).some(isMeant)) return '';
  const lines = listedClusters()
    .filter(isMeant)
    .map(
      (state) =>
        `\n    ${flagsToName(state)}${isSharedCluster(state) ? '    # the cluster that Compose projects share' : ''}`,
    );
  return lines.length === 0 ? '' : `\nFor a cluster of another project, add:${lines.join('')}`;
}

/** Returns the choice that selects this cluster from any working directory. */
export function choiceOf(state: StateDirectory): ClusterChoice {
  return { stateDir: stateDirFor(state), cluster: clusterName(state) };
}

/** Returns the flags with which the user selects this cluster. */
export function flagsToName(state: StateDirectory): string {
  const name = clusterName(state);
  return `${stateFlag(stateDirFor(state), name)} --cluster ${shellWord(name)}`.trimStart();
}

export function hasClusterFlag({ cluster, config, stateDir }: ClusterChoice): boolean {
  return cluster !== undefined || config !== undefined || stateDir !== nearestStateBase;
}

const leavesChoiceOpen = (choice: ClusterChoice): boolean =>
  !hasClusterFlag(choice) && findStateBase(shellDirectory) === undefined;

const usesSharedCluster = (choice: ClusterChoice): boolean =>
  leavesChoiceOpen(choice) && readComposeRecords(sharedCluster()).some(({ directory }) => directory === shellDirectory);

/**
 * Selects the shared cluster if no flag selects a cluster, the working directory has none, and its Compose project is in
 * the shared cluster. Commands that stop or disturb a cluster must not use this, because that affects other projects.
 */
export function orSharedCluster(choice: ClusterChoice): ClusterChoice {
  return usesSharedCluster(choice) ? choiceOf(sharedCluster()) : choice;
}

/**
 * Returns a `--state-dir` value that selects this cluster from any working directory: `PROJECT/.flotilla` if the
 * cluster's project still exists, or else the parent of the cluster's state directory.
 */
function stateDirFor(state: StateDirectory): string {
  const path = projectOfCluster(state)?.path;
  return path !== undefined && existsSync(path) ? join(path, projectMarker) : dirname(state.root);
}

/**
 * Returns the state directory of the selected local cluster. Unlike `chooseRunning`, it also finds a stopped cluster,
 * if that cluster is named or is the only one.
 */
export function chooseLocalState(choice: ClusterChoice): StateDirectory {
  const name = namedCluster(choice);
  const [first, second] = localClusters(choice.stateDir).filter(
    (one) => name === undefined || clusterName(one) === name,
  );
  if (first !== undefined && second === undefined) return first;
  const { cluster, kubeconfig } = chooseRunningToStop(choice);
  return findState(choice.stateDir, cluster) ?? stateDirectoryAt(dirname(kubeconfig));
}

export function namedCluster({ cluster, config }: ClusterChoice): string | undefined {
  return cluster ?? (config === undefined ? undefined : loadClusterConfig(config).name);
}

function flagToStart(name: string, { config, stateDir }: ClusterChoice): string {
  const state = findState(stateDir, name);
  if (config === undefined && state && (existsSync(state.lastStart) || isSharedCluster(state)))
    return ` --name ${shellWord(name)}`;
  if ((config ?? resolveConfigFile(name)) === shippedConfig(name)) return ` --config ${shellWord(name)}`;
  if (config !== undefined) return ` --config ${pathWord(config)}`;
  // A cluster whose first start has failed has no record of its config.
  return state ? ' --config FILE' : ` --name ${shellWord(name)}`;
}

/**
 * Returns the flags that a suggested command needs in order to select this cluster. Each flag is preceded by a space.
 */
export function flagsToChoose({ cluster, stateDir, env }: KubeconfigChoice & { readonly cluster: string }): string {
  if (namesSharedCluster({ stateDir, cluster })) return ` --cluster ${shellWord(cluster)}`;
  const flag = stateFlag(stateDir);
  const isHiddenByVariable = flag === '' && (env['KUBECONFIG'] ?? '') !== '';
  const hasNeighbours = statesIn(stateDir).some((one) => clusterName(one) !== cluster && existsSync(one.running));
  return isHiddenByVariable || hasNeighbours ? `${flag} --cluster ${shellWord(cluster)}` : flag;
}

/**
 * Returns the clusters that are running on this machine: the cluster of the named kubeconfig, the cluster that this
 * machine is a server or worker of, and the clusters in the state directory, or else the shared cluster.
 */
export function runningClusters(choice: KubeconfigChoice): readonly RunningCluster[] {
  const named = namedKubeconfig(choice);
  const shared = named === undefined && leavesChoiceOpen(choice) ? sharedCluster() : undefined;
  const states = [named === undefined ? undefined : stateOfKubeconfig(named), chooseMachine(choice) ?? shared];
  const all = [
    ...states.flatMap((state) => (state && readRunning(state.running)) ?? []),
    ...allRunning(choice.stateDir),
  ];
  return [...new Map(all.map((one) => [one.kubeconfig, one])).values()];
}

function allRunning(stateDir: string): readonly RunningCluster[] {
  return statesIn(stateDir).flatMap((state) => readRunning(state.running) ?? []);
}

export interface KubeconfigChoice extends ClusterChoice {
  readonly kubeconfig?: string | undefined;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/**
 * Returns this machine's state directory if `flotilla init` or `join` has set the machine up. Looks in `--state-dir`,
 * or else in the default location. Returns undefined if the flags name a local cluster, or if `--state-dir` is not
 * given and a local cluster is running.
 */
export function chooseMachine({ stateDir, cluster, config }: ClusterChoice): StateDirectory | undefined {
  if (cluster !== undefined || config !== undefined) return undefined;
  const isDefault = stateDir === nearestStateBase;
  const state = stateDirectoryAt(isDefault ? defaultMachineState : resolve(stateDir));
  return existsSync(state.machine) && !(isDefault && allRunning(stateDir).length > 0) ? state : undefined;
}

/**
 * Prevents a command from falling back to a local cluster on a machine that `flotilla init` or `join` has set up.
 * @throws OperatingError `MACHINE_HIDDEN` if the command cannot see that machine's state, unless `--state-dir` is given
 *   or a local cluster is running
 */
export function refuseIfMachineIsHidden(choice: ClusterChoice): void {
  const { stateDir } = choice;
  if (stateDir !== nearestStateBase || !existsSync(machineRunDirectory)) return;
  if (chooseMachine(choice) !== undefined || allRunning(stateDir).length > 0) return;
  const remedy =
    process.getuid?.() === 0
      ? 'give the --state-dir with which it was set up'
      : 'only root can read its state, so run the command with sudo';
  throw new OperatingError(
    'MACHINE_HIDDEN',
    `this machine was set up with \`flotilla init\` or \`flotilla join\`: ${remedy}`,
  );
}

/**
 * Returns the path of the kubeconfig to use: the file from `--kubeconfig` or `$KUBECONFIG`, or else the kubeconfig of
 * this server or of the running local cluster.
 */
export function chooseKubeconfig(choice: KubeconfigChoice): string {
  return namedKubeconfig(choice) ?? machineKubeconfig(choice) ?? chooseRunning(orSharedCluster(choice)).kubeconfig;
}

/**
 * Returns the name of this machine's node, or undefined if the machine was not set up with `flotilla init` or `join`.
 */
export function chooseNode(choice: ClusterChoice): string | undefined {
  const state = chooseMachine(choice);
  return state && readMachineRecord(state)?.nodeName;
}

/**
 * Returns the state directory of the cluster that a kubeconfig belongs to. That is the directory that contains the file
 * or, for a merged or edited kubeconfig, the state of the local cluster that the current context names. The returned directory
 * may not exist.
 */
export function stateOfKubeconfig(kubeconfig: string): StateDirectory {
  const beside = stateDirectoryAt(dirname(resolve(kubeconfig)));
  if (!existsSync(kubeconfig) || !statSync(kubeconfig).isFile()) return beside;
  const isDiverted = resolve(kubeconfig) === beside.kubeconfig && leadsElsewhere(beside);
  if (existsSync(beside.storePki) && !isDiverted) return beside;
  const context = currentContextIn(kubeconfig);
  const unknown = isDiverted ? stateDirectoryAt(join(beside.root, 'another-cluster')) : beside;
  return listedClusters().find((state) => kubeconfigContextName(state) === context) ?? unknown;
}

/**
 * Returns the kubeconfig that users know, and the name of its context, that correspond to a result of
 * `chooseKubeconfig`. The context is undefined if it is the current one.
 */
export function publishedKubeconfig(chosen: string): { readonly file: string; readonly context: string | undefined } {
  const state = stateDirectoryAt(dirname(chosen));
  if (chosen !== state.privateKubeconfig || !existsSync(state.kubeconfig)) return { file: chosen, context: undefined };
  return { file: state.kubeconfig, context: leadsElsewhere(state) ? currentContextIn(chosen) : undefined };
}

/**
 * Returns the KubeSchedulerConfiguration of the local cluster that a kubeconfig belongs to, or undefined if there is
 * none.
 */
export function findLocalSchedulerConfig(kubeconfig: string): string | undefined {
  return readRunning(stateOfKubeconfig(kubeconfig).running)?.schedulerConfig;
}

/**
 * Returns the running local cluster that the kubeconfig from `--kubeconfig` or `$KUBECONFIG` belongs to, if there is
 * one.
 */
export function localClusterOfKubeconfig(choice: KubeconfigChoice): RunningCluster | undefined {
  const named = namedKubeconfig(choice);
  const state = named === undefined ? undefined : stateOfKubeconfig(named);
  const running = state && !existsSync(state.machine) ? readRunning(state.running) : undefined;
  return running && checkRunningFormat(running);
}

/**
 * Returns the kubeconfig path from `--kubeconfig`, or else from `$KUBECONFIG`. The variable is ignored if `--cluster`,
 * `--config` or `--state-dir` selects a cluster.
 */
export function namedKubeconfig(choice: KubeconfigChoice): string | undefined {
  return choice.kubeconfig ?? (hasClusterFlag(choice) ? undefined : kubeconfigOfEnvironment(choice.env));
}

/**
 * Returns the file of `$KUBECONFIG` to use. As in kubectl, the first file that sets a current context takes precedence.
 * The files are not merged, so that file must also define the context.
 */
export function kubeconfigOfEnvironment(env: KubeconfigChoice['env']): string | undefined {
  const files = (env['KUBECONFIG'] ?? '').split(':').filter((file) => file !== '');
  const setsContext = (file: string): boolean =>
    statSync(file, { throwIfNoEntry: false })?.isFile() === true &&
    /(?:^current-context|"current-context"): *["']?[^\s"']/m.test(readTextFile(file));
  return (files.length > 1 ? files.find(setsContext) : undefined) ?? files[0];
}

/**
 * Returns the kubeconfig from `--kubeconfig` or `$KUBECONFIG` if it refers to a remote cluster. Returns undefined if a
 * local cluster is running, or if the file belongs to a stopped local cluster.
 */
export function remoteKubeconfig(choice: KubeconfigChoice): string | undefined {
  const named = namedKubeconfig(choice);
  if (named === undefined || allRunning(choice.stateDir).length > 0) return undefined;
  const places = [resolve(choice.stateDir), ...statesIn(choice.stateDir).map(({ root }) => root)];
  return places.some((place) => resolve(named).startsWith(`${place}/`)) ? undefined : named;
}

export function machineKubeconfig(choice: ClusterChoice): string | undefined {
  const state = chooseMachine(choice);
  const kubeconfig = state && adminKubeconfig(state);
  if (kubeconfig === undefined || existsSync(kubeconfig)) return kubeconfig;
  throw new OperatingError(
    'NOT_A_SERVER',
    "a worker has no administrator's kubeconfig: run this on a server, or give --kubeconfig",
  );
}
