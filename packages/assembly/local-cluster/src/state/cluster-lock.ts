/**
 * Implements the lock that serializes the commands that start or destroy a cluster.
 *
 * A command creates its own lock file next to the state directory, and then looks for the lock files of other commands.
 * If it finds one, it removes its own file and retries. So when two commands race, at least one of them sees the other.
 * Each file's name identifies its process, so the lock of a killed command blocks nobody, and there is no race to break
 * a stale lock.
 */
import { createHash, randomBytes } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { poll } from '@flotilla/base';
import { type StateDirectory, type WaitContext, makeDirectory, ownerProblem, processIdentity } from '@flotilla/cluster';
import { entriesIn } from './project-records.ts';

export interface LockHolder {
  readonly command: 'up' | 'destroy';
  readonly pid: number;
}

export interface ClusterLock {
  /** True if another command had the lock first, and may have changed the cluster. */
  readonly hasWaited: boolean;
  /** Releases the lock. Idempotent. */
  readonly release: () => void;
}

const pollMs = 100;
const digest = (text = ''): string => createHash('sha256').update(text).digest('hex').slice(0, 12);

function readLocks(base: string, cluster: string | undefined) {
  return entriesIn(base).flatMap((name) => {
    const [, ofCluster, command, pid, identity] = /^\.lock-(\w+)-(up|destroy)-(\d+)-(\w+)-\w+$/.exec(name) ?? [];
    const path = join(base, name);
    const isMeant = ofCluster !== undefined && (cluster === undefined || ofCluster === digest(cluster));
    // Ignore lock files owned by other users, who could create them in a shared directory such as /tmp.
    if (!isMeant || ownerProblem(path) !== undefined) return [];
    const holder: LockHolder = { command: command === 'up' ? 'up' : 'destroy', pid: Number(pid) };
    return { holder, path, isAlive: digest(processIdentity(holder.pid)) === identity };
  });
}

/**
 * Returns the running commands that hold a cluster's lock.
 * @param base the parent of the state directories
 * @param cluster the cluster's name. Default: any cluster in `base`.
 */
export function findLockHolders(base: string, cluster?: string): readonly LockHolder[] {
  return readLocks(base, cluster).flatMap(({ holder, isAlive }) => (isAlive ? holder : []));
}

export function describeHolder({ command: words, pid }: LockHolder): string {
  return `\`flotilla ${words}\` (process ${pid}) has not finished`;
}

/**
 * Acquires the cluster's lock, waiting for as long as another command holds it.
 * @throws the abort reason if the signal is aborted
 */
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
  const tryLock = (): ClusterLock | undefined => {
    if (rival) signal.throwIfAborted();
    const release = createLockFile(own);
    const others = readLocks(base, cluster).filter(({ path }) => path !== own);
    for (const { path, isAlive } of others) if (!isAlive) rmSync(path, { force: true });
    const found = others.find(({ isAlive }) => isAlive)?.holder;
    if (!found) return { hasWaited: rival !== undefined, release };
    release();
    rival = found;
    hide ??= waits?.show(() => describeHolder(rival ?? found));
    return undefined;
  };
  // The delay is randomized so that two commands that have collided do not collide again.
  const interval = { initialMs: 1.5 * pollMs, maxMs: 1.5 * pollMs, jitter: 2 / 3 };
  try {
    return await poll(tryLock, { clock, interval, wakeSignals: [signal] });
  } finally {
    hide?.();
  }
}

/** Creates a lock file, and returns a function that removes it. */
function createLockFile(path: string): () => void {
  try {
    makeDirectory(dirname(path));
    writeFileSync(path, '', { mode: 0o600 });
    return () => rmSync(path, { force: true });
  } catch {
    // Continue without a lock file, so that a full disk does not prevent starting or destroying a cluster. Any other
    // cause is reported later, when the command uses the directory.
    return () => undefined;
  }
}
