/** Chooses the cluster that a command works on: a named one, that of a config, or the only one that is up. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { OperatingError } from '@flotilla/base';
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
} from '@flotilla/cluster';
import { kubeconfigContextName, listedClusters, loadClusterConfig, projectOfCluster } from '@flotilla/local-cluster';
import { ownCommand, pathWord, shellWord, stateFlag } from './hints.ts';
import { refuseConflict } from './project-conflicts.ts';
import { clusterName, describePlace, findState, localClusters, nearestStateBase, statesIn } from './project.ts';

export interface ClusterChoice {
  readonly stateDir: string;
  readonly config?: string | undefined;
  readonly cluster?: string | undefined;
}

/** @throws OperatingError `NOT_UP`, `AMBIGUOUS_CLUSTER`, `MACHINE_HIDDEN`, `PROJECT_CONFLICT` */
export function chooseRunning(choice: ClusterChoice): RunningCluster {
  const name = namedCluster(choice);
  const up = `${ownCommand} up${name === undefined ? '' : flagToStart(name, choice)}${stateFlag(choice.stateDir)}`;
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

/** Further lines for an error: the flags that reach the user's other clusters, if this project has none, or none of that name. */
export function otherProjectsHint(stateDir: string, name?: string): string {
  const isMeant = (state: StateDirectory): boolean => name === undefined || clusterName(state) === name;
  if (stateDir !== nearestStateBase || localClusters(stateDir).some(isMeant)) return '';
  const lines = listedClusters()
    .filter(isMeant)
    .map((state) => `\n   ${stateFlag(stateDirFor(state))} --cluster ${shellWord(clusterName(state))}`);
  return lines.length === 0 ? '' : `\nFor a cluster of another project, add:${lines.join('')}`;
}

/** The `--state-dir` that reaches a cluster from anywhere: its project's marker while the project exists. */
export function stateDirFor(state: StateDirectory): string {
  const path = projectOfCluster(state)?.path;
  return path !== undefined && existsSync(path) ? join(path, projectMarker) : dirname(state.root);
}

/** Like `chooseRunning`, but also finds a cluster that is down, if it is named or the only one. */
export function chooseLocalState(choice: ClusterChoice): StateDirectory {
  const name = namedCluster(choice);
  const [first, second] = localClusters(choice.stateDir).filter(
    (one) => name === undefined || clusterName(one) === name,
  );
  if (first !== undefined && second === undefined) return first;
  const { cluster, kubeconfig } = chooseRunning(choice);
  return findState(choice.stateDir, cluster) ?? stateDirectoryAt(dirname(kubeconfig));
}

export function namedCluster({ cluster, config }: ClusterChoice): string | undefined {
  return cluster ?? (config === undefined ? undefined : loadClusterConfig(config).name);
}

function flagToStart(name: string, { config, stateDir }: ClusterChoice): string {
  const state = findState(stateDir, name);
  if (config === undefined && state && existsSync(state.lastStart)) return ` --name ${name}`;
  if ((config ?? resolveConfigFile(name)) === shippedConfig(name)) return ` --config ${name}`;
  if (config !== undefined) return ` --config ${pathWord(config)}`;
  // Older versions did not record a cluster's config.
  return state ? ' --config FILE' : ` --name ${name}`;
}

/** Returns the flags with which other commands find this cluster, each behind a space. */
export function flagsToChoose({ cluster, stateDir, env }: KubeconfigChoice & { readonly cluster: string }): string {
  const state = stateFlag(stateDir);
  const isHiddenByVariable = state === '' && (env['KUBECONFIG'] ?? '') !== '';
  const hasNeighbours = statesIn(stateDir).some((one) => clusterName(one) !== cluster && existsSync(one.running));
  return isHiddenByVariable || hasNeighbours ? `${state} --cluster ${cluster}` : state;
}

/** The clusters that are up on this machine: that of the named kubeconfig, the machine's own, and those in the state directory. */
export function runningClusters(choice: KubeconfigChoice): readonly RunningCluster[] {
  const named = namedKubeconfig(choice);
  const states = [named === undefined ? undefined : stateOfKubeconfig(named), chooseMachine(choice)];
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
 * The state of this machine, if `init` or `join` has set it up: in `--state-dir`, or else in the default place, unless a
 * local cluster is named or up.
 */
export function chooseMachine({ stateDir, cluster, config }: ClusterChoice): StateDirectory | undefined {
  if (cluster !== undefined || config !== undefined) return undefined;
  const isDefault = stateDir === nearestStateBase;
  const state = stateDirectoryAt(isDefault ? defaultMachineState : resolve(stateDir));
  return existsSync(state.machine) && !(isDefault && allRunning(stateDir).length > 0) ? state : undefined;
}

/**
 * Keeps a command from falling back to a local cluster on a machine of `init` or `join` whose state it does not see.
 * @throws OperatingError `MACHINE_HIDDEN`, unless `--state-dir` is given or a local cluster is up
 */
export function refuseIfMachineIsHidden(choice: ClusterChoice): void {
  const { stateDir } = choice;
  if (stateDir !== nearestStateBase || !existsSync(machineRunDirectory)) return;
  if (chooseMachine(choice) !== undefined || allRunning(stateDir).length > 0) return;
  const remedy =
    process.getuid?.() === 0
      ? 'give the --state-dir with which it was set up'
      : 'only root can read its state, so run the command with sudo';
  throw new OperatingError('MACHINE_HIDDEN', `this machine is in a cluster of \`init\` or \`join\`: ${remedy}`);
}

/** The kubeconfig that was named, that of the environment, that of the local cluster that is up, or this server's. */
export function chooseKubeconfig(choice: KubeconfigChoice): string {
  return namedKubeconfig(choice) ?? machineKubeconfig(choice) ?? chooseRunning(choice).kubeconfig;
}

/** The name of this machine's node, if it is one of `init` or `join`. */
export function chooseNode(choice: ClusterChoice): string | undefined {
  const state = chooseMachine(choice);
  return state && readMachineRecord(state)?.nodeName;
}

/** The state beside a kubeconfig, or that of the local cluster whose merged context is its current one. It may not exist. */
export function stateOfKubeconfig(kubeconfig: string): StateDirectory {
  const beside = stateDirectoryAt(dirname(resolve(kubeconfig)));
  if (existsSync(beside.storePki) || !existsSync(kubeconfig) || !statSync(kubeconfig).isFile()) return beside;
  // Every command loads this module, and few need a YAML parser.
  const context = /^\s*"?current-context"?: *["']?([^\s"']+)/m.exec(readFileSync(kubeconfig, 'utf8'))?.[1];
  return listedClusters().find((state) => kubeconfigContextName(state) === context) ?? beside;
}

/** The KubeSchedulerConfiguration of the local cluster that a kubeconfig belongs to, if it has one. */
export function findLocalSchedulerConfig(kubeconfig: string): string | undefined {
  return readRunning(stateOfKubeconfig(kubeconfig).running)?.schedulerConfig;
}

/** The running local cluster that the named kubeconfig belongs to. */
export function localClusterOfKubeconfig(choice: KubeconfigChoice): RunningCluster | undefined {
  const named = namedKubeconfig(choice);
  const state = named === undefined ? undefined : stateOfKubeconfig(named);
  return state && !existsSync(state.machine) ? readRunning(state.running) : undefined;
}

/** That of `--kubeconfig`, or of `$KUBECONFIG` unless a flag names a cluster. */
export function namedKubeconfig(choice: KubeconfigChoice): string | undefined {
  const named = choice.cluster !== undefined || choice.config !== undefined || choice.stateDir !== nearestStateBase;
  return choice.kubeconfig ?? (named ? undefined : kubeconfigOfEnvironment(choice.env));
}

/** As in kubectl, the first file of `$KUBECONFIG` that sets a current context decides. That file must define the context too. */
export function kubeconfigOfEnvironment(env: KubeconfigChoice['env']): string | undefined {
  const files = (env['KUBECONFIG'] ?? '').split(':').filter((file) => file !== '');
  const setsContext = (file: string): boolean =>
    statSync(file, { throwIfNoEntry: false })?.isFile() === true &&
    /(?:^current-context|"current-context"): *["']?[^\s"']/m.test(readFileSync(file, 'utf8'));
  return (files.length > 1 ? files.find(setsContext) : undefined) ?? files[0];
}

/** The named kubeconfig, unless a local cluster is up or it belongs to one that is down. */
export function remoteKubeconfig(choice: KubeconfigChoice): string | undefined {
  const named = namedKubeconfig(choice);
  if (named === undefined || allRunning(choice.stateDir).length > 0) return undefined;
  const places = [resolve(choice.stateDir), ...statesIn(choice.stateDir).map(({ root }) => root)];
  return places.some((place) => resolve(named).startsWith(`${place}/`)) ? undefined : named;
}

export function machineKubeconfig(choice: ClusterChoice): string | undefined {
  const kubeconfig = chooseMachine(choice)?.kubeconfig;
  if (kubeconfig === undefined || existsSync(kubeconfig)) return kubeconfig;
  throw new OperatingError(
    'NOT_A_SERVER',
    "a worker has no administrator's kubeconfig: run this on a server, or give --kubeconfig",
  );
}
