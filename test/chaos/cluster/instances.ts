/**
 * Finds the processes of StatefulSet pods by scanning the hosts. It does not query the API server, which cannot see
 * what runs on a partitioned machine.
 */
import { readFileSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';
import type { Fleet } from './fleet.ts';

/**
 * The command that marks a running instance of a pod. The kubelet expands `$(POD)` to the pod's name. This httpd never
 * forks, because nothing connects to it.
 */
export const instanceCommand = ['httpd', '-f', '-p', '9999', '-r', '$(POD)'];

const prefix = `${instanceCommand.slice(0, -1).join('\0')}\0`;

export interface Instance {
  readonly pod: string;
  readonly machine: string;
}

/**
 * Returns the pod instances that run on all machines. Processes on a paused host are included, because they will
 * resume.
 */
export function runningInstances({ machines }: Fleet): readonly Instance[] {
  const found = machines.flatMap(({ name, host }) =>
    (unlessGone(() => host.pids()) ?? []).flatMap((pid) => {
      const command = commandOf(pid);
      return command.startsWith(prefix) ? [{ pid, pod: command.slice(prefix.length, -1), machine: name }] : [];
    }),
  );
  // The scan is not atomic, so keep only the processes that still exist: these all ran at the same time, at the end of
  // the scan. Deduplicate by pid, because a process that changed its cgroup may be listed twice.
  return [...new Map(found.map((one) => [one.pid, one])).values()].filter(({ pid }) => commandOf(pid) !== '');
}

export function duplicates(instances: readonly Instance[]): readonly string[] {
  return instances.flatMap((one, index) => {
    const twin = instances.slice(0, index).find(({ pod }) => pod === one.pod);
    return twin ? [`${one.pod} runs on ${twin.machine} and on ${one.machine}`] : [];
  });
}

/**
 * Returns the command line of an httpd process, and an empty string for any other process. The name is checked first
 * because reading `cmdline` blocks on the memory lock of the process.
 */
function commandOf(pid: number): string {
  const read = (file: string): string => unlessGone(() => readFileSync(`/proc/${pid}/${file}`, 'latin1')) ?? '';
  return read('comm') === 'httpd\n' ? read('cmdline') : '';
}

/** Returns the result of `read`, or undefined if the process or cgroup that it reads has disappeared. */
function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'ENODEV'].includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  }
}
