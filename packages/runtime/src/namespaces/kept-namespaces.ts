/**
 * A world that outlives its owner, with all pods in it. A *keeper* holds the pipes that keep the world alive, and a
 * file names both, so that the next owner finds them. The keeper ends when the file is gone: nobody could find the
 * world any more.
 */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { type Clock, OperatingError, sleep } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import {
  identifyChild,
  isRecord,
  isRunning,
  type ProcessIdentity,
  readJson,
  signalGroup,
  toolEnvironment,
  writeJson,
} from '@flotilla/linux';
import { type OwnWorld, reachWorld } from './cluster-namespaces.ts';

export interface KeptWorld {
  readonly world: OwnWorld;
  /** The first owner's description of what it has built in the world. */
  readonly layout: string;
}

interface KeptRecord {
  readonly world: ProcessIdentity;
  readonly keeper: ProcessIdentity;
  readonly layout: string;
}

/** Argument: the file. The file of a later world at the same path names another keeper. A `sleep` or `grep` that is killed ends nothing. */
const keeperScript = 'while sleep 5; grep -qF "\\"pid\\":$$," "$1"; [ $? != 1 ] && [ -e "$1" ]; do :; done';

/** The kernel ends a world at once, unless it holds one of the processes (a dead network disk). */
const endTimeoutMs = 10_000;
const endPollMs = 10;

/** Hands a world to a keeper. @param file an absolute path. @returns the same world, whose `close` ends nothing in it */
export async function keepWorld({ world, layout }: KeptWorld, file: string): Promise<OwnWorld> {
  const keeper = spawn('sh', ['-c', keeperScript, 'flotilla-keeper', file], {
    cwd: '/',
    env: toolEnvironment(),
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', ...world.lifelines],
  });
  await once(keeper, 'spawn');
  keeper.unref();
  writeJson(file, { world: world.identity, keeper: identifyChild(keeper.pid ?? 0), layout } satisfies KeptRecord);
  for (const lifeline of world.lifelines) lifeline.destroy();
  return reachWorld(world.identity);
}

/** Undefined when the file names no world that runs. */
export function findKeptWorld(file: string): KeptWorld | undefined {
  const record = readJson(file, isKeptRecord);
  if (!record || !isRunning(record.keeper) || !isRunning(record.world)) return undefined;
  return { world: reachWorld(record.world), layout: record.layout };
}

/** Ends the world that the file names, if there is one, and removes the file. @throws OperatingError `WORLD_FAILED` */
export async function endKeptWorld(file: string, clock: Clock): Promise<void> {
  const record = readJson(file, isKeptRecord);
  if (record) signalGroup(record.keeper, 'SIGKILL');
  const endMs = clock.monotonicMs() + endTimeoutMs;
  while (record && isRunning(record.world)) {
    if (clock.monotonicMs() > endMs) {
      throw new OperatingError('WORLD_FAILED', `the kept pods below process ${record.world.pid} do not end`);
    }
    await sleep(clock, endPollMs);
  }
  rmSync(file, { force: true });
}

/** The shape of the record only: the file is our own. */
function isKeptRecord(value: unknown): value is KeptRecord {
  return isRecord(value) && isRecord(value['world']) && isRecord(value['keeper']);
}
