/** Handles a local cluster whose state directory or project is moved or copied. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, OperatingError, repeat } from '@flotilla/base';
import { type StateDirectory, readDirectoryId } from '@flotilla/cluster';
import { readJson, removeTree } from '@flotilla/linux';
import { projectOfCluster } from './project-records.ts';
import { writeRecord } from './records.ts';

const moveCheckPeriodMs = 1000;

/**
 * Watches the state directory until the signal is aborted. The cluster must stop if the directory moves, because its
 * components use absolute paths: they would write to the old location and find no volumes there.
 * @throws OperatingError `STATE_MOVED` if the directory is moved or removed
 */
export async function failWhenMoved(state: StateDirectory, clock: Clock, signal: AbortSignal): Promise<void> {
  const directoryId = readDirectoryId(state.origin);
  const check = (): void => {
    if (!existsSync(state.origin) || readDirectoryId(state.origin) !== directoryId) {
      const text = `${state.root} was moved or removed, so its cluster has stopped: \`flotilla up\` starts it in its new place`;
      throw new OperatingError('STATE_MOVED', text);
    }
  };
  await repeat(check, { clock, signal, periodMs: moveCheckPeriodMs });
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

/** Adds the project's current directory to the list with which the kubelets recognize the hostPaths of a moved project. */
export function noteProjectPath(state: StateDirectory): void {
  const path = projectOfCluster(state)?.path;
  const known = readJson(state.projectPaths, (value): value is string[] => Array.isArray(value)) ?? [];
  if (path !== undefined && !known.includes(path)) writeRecord(state.projectPaths, [...known, path]);
}
