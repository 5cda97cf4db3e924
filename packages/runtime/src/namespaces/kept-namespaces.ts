/**
 * A world that outlives its owner, with all pods in it. A *keeper* holds the pipes that keep the world alive, and a
 * file names both, so that the next owner finds them. The keeper ends when the file is gone: nobody could find the
 * world any more.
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
} from '@flotilla/linux';
import { attachNamespaces, type OwnedNamespaces } from './cluster-namespaces.ts';

export interface KeptNamespaces {
  readonly namespaces: OwnedNamespaces;
  /** The first owner's description of what it has built in the world. */
  readonly layout: string;
}

interface KeptRecord {
  readonly namespaces: ProcessIdentity;
  readonly keeper: ProcessIdentity;
  readonly layout: string;
}

/** Argument: the file. The file of a later world at the same path names another keeper. A `sleep` or `grep` that is killed ends nothing. */
const keeperScript = 'while sleep 5; grep -qF "\\"pid\\":$$," "$1"; [ $? != 1 ] && [ -e "$1" ]; do :; done';

/** The kernel ends a world at once, unless it holds one of the processes (a dead network disk). */
const endTimeoutMs = 10_000;
const endPollMs = 10;

/** Hands a world to a keeper. @param file an absolute path. @returns the same world, whose `close` ends nothing in it */
export async function keepNamespaces({ namespaces, layout }: KeptNamespaces, file: string): Promise<OwnedNamespaces> {
  const keeper = spawn('sh', ['-c', keeperScript, 'flotilla-keeper', file], {
    cwd: '/',
    env: toolEnvironment(),
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', ...namespaces.lifelines],
  });
  await once(keeper, 'spawn');
  keeper.unref();
  writeJson(file, {
    namespaces: namespaces.identity,
    keeper: identifyChild(keeper.pid ?? 0),
    layout,
  } satisfies KeptRecord);
  for (const lifeline of namespaces.lifelines) lifeline.destroy();
  return attachNamespaces(namespaces.identity);
}

/** Undefined when the file names no world that runs. */
export function findKeptNamespaces(file: string): KeptNamespaces | undefined {
  const record = readJson(file, isKeptRecord);
  if (!record || !isRunning(record.keeper) || !isRunning(record.namespaces)) return undefined;
  return { namespaces: attachNamespaces(record.namespaces), layout: record.layout };
}

/** Ends the world that the file names, if there is one, and removes the file. @throws OperatingError `NAMESPACES_FAILED` */
export async function endKeptNamespaces(file: string, clock: Clock): Promise<void> {
  const record = readJson(file, isKeptRecord);
  if (record) signalGroup(record.keeper, 'SIGKILL');
  const endMs = clock.monotonicMs() + endTimeoutMs;
  while (record && isRunning(record.namespaces)) {
    if (clock.monotonicMs() > endMs) {
      throw new OperatingError('NAMESPACES_FAILED', `the kept pods below process ${record.namespaces.pid} do not end`);
    }
    await sleep(clock, endPollMs);
  }
  rmSync(file, { force: true });
}

/** The shape of the record only: the file is our own. */
function isKeptRecord(value: unknown): value is KeptRecord {
  return isRecord(value) && isRecord(value['namespaces']) && isRecord(value['keeper']);
}
