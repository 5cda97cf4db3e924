/** Makes a command wait for another one that is starting, stopping or destroying the same local cluster. */
import { basename, dirname } from 'node:path';
import { explainsItself, systemClock, poll } from '@flotilla/base';
import { type StateDirectory, readRunning } from '@flotilla/cluster';
import { describeHolder, findLockHolders, findProjectClusters, lockCluster } from '@flotilla/local-cluster';
import type { Command } from 'commander';
import { type KubeconfigChoice, namedKubeconfig, stateOfKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { projectPath } from '../cluster-choice/project.ts';
import type { ProgramContext } from '../terminal/context.ts';

type Waiting = Pick<ProgramContext, 'signal' | 'waits'>;

const pollMs = 100;

/**
 * Polls until `describe` returns undefined, and meanwhile shows its result as the reason for waiting. Returns true if
 * it had to wait. If the signal is aborted, rejects with the signal's reason.
 */
async function waitWhile(describe: () => string | undefined, { signal, waits }: Waiting): Promise<boolean> {
  let missing = describe();
  if (missing === undefined) return false;
  const hide = waits?.show(() => missing ?? '');
  try {
    await poll(() => (missing = describe()) === undefined, { clock: systemClock, signal, interval: pollMs });
    return true;
  } finally {
    hide?.();
  }
}

/** Takes the cluster's lock for `up`. If the cluster is still stopping, also waits until its supervisor has exited. */
export async function lockForStart(state: StateDirectory, context: Waiting): ReturnType<typeof lockCluster> {
  const lock = await lockCluster(state, 'up', { ...context, clock: systemClock });
  const whatStops = (): string | undefined => {
    const running = readRunning(state.running);
    return running?.stopping === true ? `the cluster is still stopping (process ${running.pid})` : undefined;
  };
  try {
    await waitWhile(whatStops, context);
    return lock;
  } catch (error) {
    lock.release();
    throw error;
  }
}

/** Waits while another command is starting the cluster. */
export async function waitUntilStarted({ root }: StateDirectory, context: Waiting): Promise<void> {
  await waitWhile(() => describeStarter(dirname(root), basename(root)), context);
}

function describeStarter(base: string, cluster: string | undefined): string | undefined {
  const starter = findLockHolders(base, cluster).find((holder) => holder.command === 'up');
  return starter && describeHolder(starter);
}

/** Waits for at most `maxMs` while a concurrent `up` is starting a cluster that the command may act on. */
export async function waitForStart(command: Command, maxMs: number, context: ProgramContext): Promise<void> {
  const { base, cluster } = findAddressedClusters(command, context.env);
  if (base === undefined) return;
  const deadlineMs = systemClock.monotonicMs() + maxMs;
  await waitWhile(() => (systemClock.monotonicMs() < deadlineMs ? describeStarter(base, cluster) : undefined), context);
}

/**
 * Determines which clusters a command may act on. Returns the directory that contains their state directories and, if
 * it is known, the name of the specific cluster.
 */
function findAddressedClusters(
  command: Command,
  env: ProgramContext['env'],
): { readonly base?: string | undefined; readonly cluster?: string | undefined } {
  const { stateDir, ...flags } = command.optsWithGlobals<Partial<KubeconfigChoice>>();
  if (stateDir === undefined) return {};
  const readsVariable = command.options.some(({ long }) => long === '--kubeconfig');
  try {
    const kubeconfig = namedKubeconfig({ ...flags, stateDir, env: readsVariable ? env : {} });
    if (kubeconfig === undefined) return { base: findBase(stateDir), cluster: flags.cluster };
    // For a remote cluster's kubeconfig, this yields a directory that `up` never locks, so the command does not wait.
    const { root } = stateOfKubeconfig(kubeconfig);
    return { base: dirname(root), cluster: basename(root) };
  } catch (error) {
    // Ignore a damaged project record or an unreadable file here. If the command needs that file, it reports the error
    // itself.
    if (explainsItself(error)) return {};
    throw error;
  }
}

/**
 * Returns the directory that contains the cluster state directories for a `--state-dir`. Returns undefined for a
 * project that is not registered under its current path.
 */
function findBase(stateDir: string): string | undefined {
  const path = projectPath(stateDir);
  if (path === undefined) return stateDir;
  const { match } = findProjectClusters(path);
  return match.type === 'own' ? match.project.base : undefined;
}
