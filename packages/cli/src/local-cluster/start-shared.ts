/** Starts the shared cluster in the background for a Compose command. */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { readRunning } from '@flotilla/cluster';
import {
  requireUsableFileSystem,
  settlePathVariables,
  sharedCluster,
  sharedClusterBase,
  sharedClusterName,
} from '@flotilla/local-cluster';
import { ownCommand } from '../cluster-choice/hints.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { upDetached } from './detached.ts';
import { lockForStart } from './concurrent-commands.ts';

/**
 * Starts the shared cluster with the settings of its last start, unless it is running. If several commands call this at
 * once, one starts the cluster and the others wait. An aborted signal ends the start.
 * @returns true if this call has started the cluster
 * @throws OperatingError `UP_FAILED` if the cluster does not start
 */
export async function startSharedCluster(
  context: Pick<ProgramContext, 'signal' | 'waits'> & { readonly report: (line: string) => void },
): Promise<boolean> {
  const { signal, waits, report } = context;
  const state = sharedCluster();
  const lock = await lockForStart(state, context);
  const hide = waits?.show(() => `the shared cluster is starting; see ${state.log('up')}`);
  try {
    if (readRunning(state.running)) return false;
    settlePathVariables();
    await requireUsableFileSystem(state.root, { mayUseSandbox: true });
    await upDetached(state, {
      args: ['up', '--name', sharedClusterName, '--state-dir', sharedClusterBase()],
      cwd: sharedClusterBase(),
      signal,
      // The other lines are progress, and advice for users of kubectl.
      write: (text) => (/^(Warning:| *[\d.]+ s {2}!) /.test(text) ? report(text.trim()) : undefined),
    });
    return true;
  } catch (cause) {
    const text = `the shared cluster did not start: ${errorMessageOf(cause)}\n\`${ownCommand} doctor\` checks this machine.`;
    throw new OperatingError('UP_FAILED', text, { cause });
  } finally {
    hide?.();
    lock.release();
  }
}
