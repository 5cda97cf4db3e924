/**
 * Keeps the cluster namespaces, with all their pods, alive after the process that owns them exits. A separate *keeper*
 * process holds open the pipes that keep the namespaces alive. A file tells the next owner how to find the keeper and
 * the namespaces. The keeper exits when that file is deleted, because the namespaces could no longer be found.
 */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { type Clock, OperatingError, isRecord, poll } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import {
  type ProcessIdentity,
  identifyChild,
  isRunning,
  readJson,
  signalGroup,
  toolEnvironment,
  writeJson,
  type ServiceOptions,
  outsideService,
} from '@flotilla/linux';
import { attachNamespaces, type OwnedNamespaces } from './cluster-namespaces.ts';

export interface KeptNamespaces {
  readonly namespaces: OwnedNamespaces;
  /** A description of what has been set up inside the namespaces, written by the process that created them. */
  readonly layout: string;
}

interface KeptRecord {
  readonly namespaces: ProcessIdentity;
  readonly keeper: ProcessIdentity;
  readonly hasMachineNetwork: boolean;
  readonly layout: string;
}

/**
 * The shell script of the keeper process. Its argument is the record file, which it checks every 5 s. It exits if the
 * file is deleted or names another keeper, but not if its `sleep` or `grep` is killed.
 */
const keeperScript = 'while sleep 5; grep -qF "\\"pid\\":$$," "$1"; [ $? != 1 ] && [ -e "$1" ]; do :; done';

/**
 * Maximum wait for the namespaces to be destroyed after their keeper is killed. That is normally immediate, unless a
 * process is stuck in the kernel, for example on a dead network file system.
 */
const endTimeoutMs = 10_000;
const endPollMs = 10;

/**
 * Hands the namespaces to a keeper process, so that they outlive this process.
 * @param file the absolute path of the file in which the keeper and the namespaces are recorded
 * @returns the same namespaces, whose `close` now leaves them running
 */
export async function keepNamespaces({ namespaces, layout }: KeptNamespaces, file: string): Promise<OwnedNamespaces> {
  const keeper = spawn('sh', ['-c', keeperScript, 'flotilla-keeper', file], {
    cwd: '/',
    env: toolEnvironment(),
    ...outsideService(namespaces),
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', ...namespaces.lifelines],
  });
  await once(keeper, 'spawn');
  keeper.unref();
  writeJson(file, {
    namespaces: namespaces.identity,
    keeper: identifyChild(keeper.pid ?? 0),
    hasMachineNetwork: namespaces.hasMachineNetwork,
    layout,
  } satisfies KeptRecord);
  for (const lifeline of namespaces.lifelines) lifeline.destroy();
  return attachNamespaces(namespaces.identity, namespaces);
}

/** Attaches to the namespaces recorded in `file`. Returns undefined if they no longer exist. */
export function findKeptNamespaces(file: string, { leavesService }: ServiceOptions = {}): KeptNamespaces | undefined {
  const record = readJson(file, isKeptRecord);
  if (!record || !isRunning(record.keeper) || !isRunning(record.namespaces)) return undefined;
  const { namespaces, hasMachineNetwork, layout } = record;
  return { namespaces: attachNamespaces(namespaces, { hasMachineNetwork, leavesService }), layout };
}

/**
 * Kills all processes in the namespaces that `file` records, if there are any, and removes the file.
 * @throws OperatingError `NAMESPACES_FAILED` if the processes do not exit in time
 */
export async function endKeptNamespaces(file: string, clock: Clock): Promise<void> {
  const record = readJson(file, isKeptRecord);
  if (record) signalGroup(record.keeper, 'SIGKILL');
  if (
    record &&
    !(await poll(() => !isRunning(record.namespaces), { clock, interval: endPollMs, timeoutMs: endTimeoutMs }))
  ) {
    const text = `timed out waiting for the kept pods below process ${record.namespaces.pid} to exit`;
    throw new OperatingError('NAMESPACES_FAILED', text);
  }
  rmSync(file, { force: true });
}

/** A type guard for the record file. It checks only the top-level shape, because Flotilla itself wrote the file. */
function isKeptRecord(value: unknown): value is KeptRecord {
  return isRecord(value) && isRecord(value['namespaces']) && isRecord(value['keeper']);
}
