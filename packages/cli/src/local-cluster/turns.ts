/** Makes a command wait for another one that is starting, stopping or destroying the same local cluster. */
import { basename, dirname } from 'node:path';
import { sleep, systemClock } from '@flotilla/base';
import { type StateDirectory, readRunning } from '@flotilla/cluster';
import { describeHolder, findLockHolders, findProjectClusters, lockCluster } from '@flotilla/local-cluster';
import type { Command } from 'commander';
import { type KubeconfigChoice, namedKubeconfig, stateOfKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { projectPath } from '../cluster-choice/project.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { explainsItself } from '../terminal/failure-text.ts';

type Waiting = Pick<ProgramContext, 'signal' | 'waits'>;

const pollMs = 100;
/** `down` is also the way to end a start that is stuck. */
const downTimeoutMs = 30_000;
/** `up` takes the lock itself, and the others show a cluster as it is. */
const withoutWait = ['up', 'status', 'list'];

/** Polls while `describe` returns what is missing. @returns whether it had to wait. @throws the signal's reason */
async function waitWhile(describe: () => string | undefined, { signal, waits }: Waiting): Promise<boolean> {
  let missing = describe();
  if (missing === undefined) return false;
  const hide = waits?.show(() => missing ?? '');
  try {
    for (; missing !== undefined; missing = describe()) {
      await sleep(systemClock, pollMs, signal);
      signal.throwIfAborted();
    }
    return true;
  } finally {
    hide?.();
  }
}

/** Takes the cluster's lock for `up`, and waits for the end of a supervisor that is stopping. */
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

/** Makes every command that uses a local cluster wait until an `up` that is starting it has finished. */
export function addWaitsForStart(parent: Command, context: ProgramContext): void {
  for (const command of parent.commands) {
    if (command.commands.length > 0) addWaitsForStart(command, context);
    else if (parent.parent || !withoutWait.includes(command.name()))
      command.hook('preAction', () => waitForStart(command, context));
  }
}

async function waitForStart(command: Command, context: ProgramContext): Promise<void> {
  const { base, cluster } = findAddressedClusters(command, context.env);
  if (base === undefined) return;
  const isDown = command.name() === 'down' && !command.parent?.parent;
  const deadlineMs = isDown ? systemClock.monotonicMs() + downTimeoutMs : Infinity;
  await waitWhile(() => {
    const starter = findLockHolders(base, cluster).find((holder) => holder.command === 'up');
    return starter && systemClock.monotonicMs() < deadlineMs ? describeHolder(starter) : undefined;
  }, context);
}

/** Returns the parent of the state directories that a command may use, and the name of its cluster if that is known. */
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
    // For the kubeconfig of a remote cluster this is a directory that no `up` locks.
    const { root } = stateOfKubeconfig(kubeconfig);
    return { base: dirname(root), cluster: basename(root) };
  } catch (error) {
    // The command reports a damaged record or an unreadable file itself, if it needs that.
    if (explainsItself(error)) return {};
    throw error;
  }
}

/** The parent of the state directories that a `--state-dir` stands for. */
function findBase(stateDir: string): string | undefined {
  const path = projectPath(stateDir);
  if (path === undefined) return stateDir;
  const { match } = findProjectClusters(path);
  return match.type === 'own' ? match.project.base : undefined;
}
