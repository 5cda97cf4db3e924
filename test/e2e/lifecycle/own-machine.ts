/**
 * Finds the processes, mounts and network links that a cluster leaves behind. The cluster runs in private namespaces,
 * so nothing there belongs to another program.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync, readdirSync, readlinkSync } from 'node:fs';
import { ifThere } from '../../support/processes.ts';

/**
 * Returns the `setpriv` arguments that run a program in private namespaces. The program sees only its own processes,
 * mounts and network interfaces, and exits with its parent. A shell runs as pid 1 to reap orphaned processes.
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
  /** The number of cgroups that the user owns. */
  readonly controlGroups: number;
}

const kinds = ['cgroup', 'ipc', 'mnt', 'net', 'pid', 'user', 'uts'];

/**
 * Returns the processes, mounts, network interfaces and namespaces that the caller can see, apart from its own process,
 * and the number of cgroups that `uid` owns.
 */
export function tracesOnMachine(uid: number): Traces {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && Number(name) !== process.pid);
  const processes = pids.flatMap(
    (pid) => ifThere(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ')) ?? [],
  );
  const namespaces = ['self', ...pids].flatMap((pid) =>
    kinds.flatMap((kind) => ifThere(() => readlinkSync(`/proc/${pid}/ns/${kind}`)) ?? []),
  );
  // Skip the cgroups of the simulated hosts of other tests (`flotilla-hosts-*`). They are visible here too, and the
  // same user may own cgroups in them.
  const search = ['-name', 'flotilla-hosts-*', '-prune', '-o', '-type', 'd', '-uid', String(uid), '-print'];
  const owned = spawnSync('find', ['/sys/fs/cgroup', ...search], { encoding: 'utf8' });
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
