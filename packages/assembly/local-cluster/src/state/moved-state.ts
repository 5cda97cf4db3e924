/** Handles a local cluster whose state directory is moved or copied. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, OperatingError, sleep } from '@flotilla/base';
import { type StateDirectory, readDirectoryId } from '@flotilla/cluster';
import { removeTree } from '@flotilla/linux';

const moveCheckPeriodMs = 1000;

/**
 * Watches the state directory until the signal is aborted. The cluster must stop if the directory moves, because its
 * components use absolute paths: they would write to the old location and find no volumes there.
 * @throws OperatingError `STATE_MOVED` if the directory is moved or removed
 */
export async function failWhenMoved(state: StateDirectory, clock: Clock, signal: AbortSignal): Promise<void> {
  const directoryId = readDirectoryId(state.origin);
  while (!signal.aborted) {
    if (!existsSync(state.origin) || readDirectoryId(state.origin) !== directoryId) {
      const text = `${state.root} was moved or removed, so its cluster has stopped: \`flotilla up\` starts it in its new place`;
      throw new OperatingError('STATE_MOVED', text);
    }
    await sleep(clock, moveCheckPeriodMs, signal);
  }
}

/**
 * Removes the runtime records from a copied state directory, so that the copy does not adopt or kill the pods of the
 * original cluster.
 */
export async function disownPods(state: StateDirectory): Promise<void> {
  rmSync(state.keptNamespaces, { force: true });
  const nodes = state.node('');
  for (const name of existsSync(nodes) ? readdirSync(nodes) : []) await removeTree(join(nodes, name, 'runtime'));
}
