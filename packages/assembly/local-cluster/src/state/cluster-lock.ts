/**
 * Makes the commands that start or destroy one cluster take turns.
 *
 * A command creates a file of its own beside the state directory, and then looks for those of others. If it finds one, it removes its own
 * and tries again. So of two commands at least one sees the other. A file's name identifies its process, so the lock of a killed command
 * holds nobody up, and no two commands race to break it.
 */
import { createHash, randomBytes } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { sleep } from '@flotilla/base';
import { type StateDirectory, type WaitContext, makeDirectory, ownerProblem, processIdentity } from '@flotilla/cluster';
import { entriesIn } from './project-records.ts';

export interface LockHolder {
  readonly command: 'up' | 'destroy';
  readonly pid: number;
}

export interface ClusterLock {
  /** True if another command had the lock first, and may have changed the cluster. */
  readonly hasWaited: boolean;
  /** Idempotent. */
  readonly release: () => void;
}

const pollMs = 100;
const digest = (text = ''): string => createHash('sha256').update(text).digest('hex').slice(0, 12);

function readLocks(base: string, cluster: string | undefined) {
  return entriesIn(base).flatMap((name) => {
    const [, ofCluster, command, pid, identity] = /^\.lock-(\w+)-(up|destroy)-(\d+)-(\w+)-\w+$/.exec(name) ?? [];
    const path = join(base, name);
    const isMeant = ofCluster !== undefined && (cluster === undefined || ofCluster === digest(cluster));
    // Other users can create files in a directory such as /tmp.
    if (!isMeant || ownerProblem(path) !== undefined) return [];
    const holder: LockHolder = { command: command === 'up' ? 'up' : 'destroy', pid: Number(pid) };
    return { holder, path, isAlive: digest(processIdentity(holder.pid)) === identity };
  });
}

/** @param base the parent of the state directories. @param cluster Default: any cluster there. */
export function findLockHolders(base: string, cluster?: string): readonly LockHolder[] {
  return readLocks(base, cluster).flatMap(({ holder, isAlive }) => (isAlive ? holder : []));
}

export function describeHolder({ command, pid }: LockHolder): string {
  return `\`flotilla ${command}\` (process ${pid}) has not finished`;
}

/** Waits for as long as another command has the lock. @throws the signal's reason */
export async function lockCluster(
  { root }: StateDirectory,
  command: LockHolder['command'],
  { clock, signal, waits }: WaitContext,
): Promise<ClusterLock> {
  const [base, cluster] = [dirname(root), basename(root)];
  const id = `${process.pid}-${digest(processIdentity(process.pid))}-${randomBytes(4).toString('hex')}`;
  const own = join(base, `.lock-${digest(cluster)}-${command}-${id}`);
  let rival: LockHolder | undefined;
  let hide: (() => void) | undefined;
  try {
    for (;;) {
      const release = createLockFile(own);
      const others = readLocks(base, cluster).filter(({ path }) => path !== own);
      for (const { path, isAlive } of others) if (!isAlive) rmSync(path, { force: true });
      const found = others.find(({ isAlive }) => isAlive)?.holder;
      if (!found) return { hasWaited: rival !== undefined, release };
      release();
      rival = found;
      hide ??= waits?.show(() => describeHolder(rival ?? found));
      // Two commands that have seen each other must not do so again.
      await sleep(clock, pollMs * (0.5 + Math.random()), signal);
      signal.throwIfAborted();
    }
  } finally {
    hide?.();
  }
}

/** @returns a function that removes the file */
function createLockFile(path: string): () => void {
  try {
    makeDirectory(dirname(path));
    writeFileSync(path, '', { mode: 0o600 });
    return () => rmSync(path, { force: true });
  } catch {
    // A full disk must keep no cluster from being started or destroyed. The command reports every other cause when it uses the directory.
    return () => undefined;
  }
}
