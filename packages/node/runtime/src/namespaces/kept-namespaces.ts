/**
 * Cluster namespaces that outlive their owner, with all their pods. A *keeper* process holds the pipes that keep them
 * alive, and a file records both processes for the next owner. The keeper exits when the file is gone, because nobody
 * could find the namespaces any more.
 */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { type Clock, OperatingError, isRecord, sleep } from '@flotilla/base';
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
  /** The first owner's description of what it has set up in the namespaces. */
  readonly layout: string;
}

interface KeptRecord {
  readonly namespaces: ProcessIdentity;
  readonly keeper: ProcessIdentity;
  readonly hasMachineNetwork: boolean;
  readonly layout: string;
}

/** Argument: the file. Exits if the file is gone or names another keeper, but not if a `sleep` or `grep` is killed. */
const keeperScript = 'while sleep 5; grep -qF "\\"pid\\":$$," "$1"; [ $? != 1 ] && [ -e "$1" ]; do :; done';

/** The namespaces go away at once, unless a process is stuck in the kernel (e.g. on a dead network file system). */
const endTimeoutMs = 10_000;
const endPollMs = 10;

/**
 * Hands the namespaces to a keeper, so that they outlive this process.
 * @param file an absolute path
 * @returns the same namespaces, whose `close` leaves them running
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
 * Kills the namespaces recorded in `file`, if any, and removes the file.
 * @throws OperatingError `NAMESPACES_FAILED`
 */
export async function endKeptNamespaces(file: string, clock: Clock): Promise<void> {
  const record = readAnyRecord(file);
  if (record) signalGroup(record.keeper, 'SIGKILL');
  const endMs = clock.monotonicMs() + endTimeoutMs;
  while (record && isRunning(record.namespaces)) {
    if (clock.monotonicMs() > endMs) {
      throw new OperatingError(
        'NAMESPACES_FAILED',
        `timed out waiting for the kept pods below process ${record.namespaces.pid} to exit`,
      );
    }
    await sleep(clock, endPollMs);
  }
  rmSync(file, { force: true });
}

/** Whether the namespaces recorded in `file`, and so perhaps their pods, are still there. */
export function hasKeptNamespaces(file: string): boolean {
  const record = readAnyRecord(file);
  return record !== undefined && isRunning(record.namespaces);
}

/** Older builds wrote `world`. Their pods hold leaked descriptors, so they can be killed but are never adopted. */
function readAnyRecord(file: string): KeptRecord | undefined {
  const stored = readJson(file, isRecord);
  const renamed = { namespaces: stored?.['world'], ...stored };
  return isKeptRecord(renamed) ? renamed : undefined;
}

/** Checks only the shape, because we wrote the file. */
function isKeptRecord(value: unknown): value is KeptRecord {
  return isRecord(value) && isRecord(value['namespaces']) && isRecord(value['keeper']);
}
