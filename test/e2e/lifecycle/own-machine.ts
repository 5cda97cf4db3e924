/** Finds the processes, mounts and links that a cluster leaves behind, in namespaces of its own, where no other program has any. */
import { spawnSync } from 'node:child_process';
import { readFileSync, readdirSync, readlinkSync } from 'node:fs';

/**
 * Arguments of `setpriv`: the program sees only its own processes, mounts and links, and ends with its parent process. A shell is the first
 * process, which takes in orphans.
 */
export function ownMachine(program: readonly string[]): readonly string[] {
  const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  return ['--pdeathsig', 'KILL', 'unshare', ...namespaces, 'sh', '-c', '"$@"; exit $?', 'sh', ...program];
}

export interface Traces {
  readonly processes: readonly string[];
  readonly mounts: number;
  readonly links: number;
  readonly namespaces: number;
  /** Control groups that belong to the user. */
  readonly controlGroups: number;
}

const kinds = ['cgroup', 'ipc', 'mnt', 'net', 'pid', 'user', 'uts'];

/** Everything that exists in the caller's namespaces besides the caller itself. */
export function tracesOnMachine(uid: number): Traces {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && Number(name) !== process.pid);
  const processes = pids.flatMap(
    (pid) => ifThere(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ')) ?? [],
  );
  const namespaces = ['self', ...pids].flatMap((pid) =>
    kinds.flatMap((kind) => ifThere(() => readlinkSync(`/proc/${pid}/ns/${kind}`)) ?? []),
  );
  const owned = spawnSync('find', ['/sys/fs/cgroup', '-type', 'd', '-uid', String(uid)], { encoding: 'utf8' });
  return {
    processes,
    mounts: lines(readFileSync('/proc/self/mountinfo', 'utf8')),
    links: lines(spawnSync('ip', ['-oneline', 'link'], { encoding: 'utf8' }).stdout),
    namespaces: new Set(namespaces).size,
    controlGroups: lines(owned.stdout),
  };
}

function lines(text: string): number {
  return text.split('\n').length - 1;
}

/** Undefined for a process that has ended meanwhile. */
function ifThere<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}
