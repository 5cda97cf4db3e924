/** Handles a local cluster whose state directory is moved or copied. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, OperatingError, sleep } from '@flotilla/base';
import { type StateDirectory, readDirectoryId } from '@flotilla/cluster';
import { removeTree } from '@flotilla/linux';

const moveCheckPeriodMs = 1000;

/**
 * Running components hold absolute paths: after a move they would write to the old place, and find no volumes there.
 * Resolves when the signal is aborted. @throws OperatingError `STATE_MOVED`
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

/** Removes the records by which a copy would adopt or kill the pods of its original. */
export async function disownPods(state: StateDirectory): Promise<void> {
  rmSync(state.keptNamespaces, { force: true });
  const nodes = state.node('');
  for (const name of existsSync(nodes) ? readdirSync(nodes) : []) await removeTree(join(nodes, name, 'runtime'));
}
