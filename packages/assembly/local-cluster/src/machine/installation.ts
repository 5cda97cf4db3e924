/**
 * Detects when the Node.js or Flotilla installation that started a cluster is removed or replaced while the cluster is
 * running.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { type Clock, errorMessageOf, followFile, removeOwnTree, repeat } from '@flotilla/base';
import { findNodeProgram, runProgram } from '@flotilla/base/child-process';
import { type StateDirectory, packageFiles } from '@flotilla/cluster';
import { toolEnvironment } from '@flotilla/linux';
import { clusterUserService } from '../user/registrations.ts';

const periodMs = 2_000;
/**
 * How long to wait before retrying a failed attempt to keep a copy of Node.js. The delay is long because an attempt may
 * copy a hundred megabytes.
 */
const copyPauseMs = 60_000;
const restart = 'restart the cluster with `flotilla down` and `flotilla up`';

interface WatchOptions {
  readonly state: StateDirectory;
  readonly onProblem: (source: string, problem: string | undefined) => void;
  readonly clock: Clock;
}

/**
 * Watches the Node.js and Flotilla installations until the signal is aborted. If Node.js is removed, a copy of it is
 * saved. Problems that the copy does not fix are reported through `onProblem`.
 */
export async function watchInstallation({ state, onProblem, clock }: WatchOptions, signal: AbortSignal): Promise<void> {
  const files = [process.execPath, ...sharedLibraries()];
  const version = followFile(packageFiles.manifest, (text) => /"version": *"([^"]+)"/.exec(text)?.[1]);
  const firstVersion = version();
  let checked = { missing: '', hasCopy: false, retryAtMs: Infinity };
  const check = async (): Promise<void> => {
    const missing = files.filter((file) => !existsSync(file)).join(', ');
    const hasCopy = existsSync(state.nodeCopy);
    if (missing !== checked.missing || hasCopy !== checked.hasCopy || clock.monotonicMs() > checked.retryAtMs) {
      const problem = missing === '' ? undefined : await findNodeProblem(missing, signal);
      checked = { missing, hasCopy, retryAtMs: problem === undefined ? Infinity : clock.monotonicMs() + copyPauseMs };
      onProblem('Node.js', problem);
    }
    const isServiceBroken = !existsSync(process.execPath) && existsSync(clusterUserService(state).file);
    onProblem(
      'service',
      isServiceBroken
        ? `the cluster's service names ${process.execPath}, which was removed: run \`flotilla up --service\` again`
        : undefined,
    );
    const isChanged = !existsSync(packageFiles.command) || version() !== firstVersion;
    onProblem(
      'Flotilla',
      isChanged
        ? `Flotilla was removed from ${dirname(packageFiles.manifest)} or replaced there, so a process that exits may not come back: ${restart}`
        : undefined,
    );
  };
  await repeat(check, { clock, signal, periodMs });
}

/**
 * Returns the shared libraries that this process has loaded. Homebrew, Nix and Debian install Node's libraries as
 * separate packages, which can be removed independently.
 */
function sharedLibraries(): readonly string[] {
  const maps = existsSync('/proc/self/maps') ? readFileSync('/proc/self/maps', 'utf8') : '';
  return [...new Set(maps.match(/\/.*\.so(?:\.\d+)*$/gm) ?? [])];
}

/**
 * Runs the Node.js binary that the next process would be started with, and returns a message for the user if that
 * fails.
 */
async function findNodeProblem(missing: string, signal: AbortSignal): Promise<string | undefined> {
  const env = { ...toolEnvironment(), LD_LIBRARY_PATH: process.env['LD_LIBRARY_PATH'] };
  try {
    const { code, stderr } = await runProgram([findNodeProgram(), '--version'], { env, signal });
    if (code !== 0) throw new Error(stderr.trim() || `it exits with code ${code}`);
    return undefined;
  } catch (error) {
    return `the Node.js that started the cluster was removed (${missing}), and can't be run any more (${errorMessageOf(error)}), so pods and processes may fail to start: ${restart}`;
  }
}

/** Removes the copy of Node.js, if one was made. No process of the cluster may be running. */
export async function removeNodeCopy(state: StateDirectory): Promise<void> {
  await removeOwnTree(dirname(state.nodeCopy));
}
