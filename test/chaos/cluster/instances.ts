/** Finds the processes of StatefulSets' pods on the hosts. The API is not asked: it can't see a machine that is cut off. */
import { readFileSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';
import type { Fleet } from './fleet.ts';

/** Never forks, because nothing connects to it. The kubelet expands the pod's name. */
export const instanceCommand = ['httpd', '-f', '-p', '9999', '-r', '$(POD)'];

const prefix = `${instanceCommand.slice(0, -1).join('\0')}\0`;

export interface Instance {
  readonly pod: string;
  readonly machine: string;
}

/** The processes of a paused host count: they will go on. */
export function runningInstances({ machines }: Fleet): readonly Instance[] {
  const found = machines.flatMap(({ name, host }) =>
    (unlessGone(() => host.pids()) ?? []).flatMap((pid) => {
      const command = commandOf(pid);
      return command.startsWith(prefix) ? [{ pid, pod: command.slice(prefix.length, -1), machine: name }] : [];
    }),
  );
  // The scan takes time. Those that are still there all ran at its end; one that changed its cgroup may be listed twice.
  return [...new Map(found.map((one) => [one.pid, one])).values()].filter(({ pid }) => commandOf(pid) !== '');
}

export function duplicates(instances: readonly Instance[]): readonly string[] {
  return instances.flatMap((one, index) => {
    const twin = instances.slice(0, index).find(({ pod }) => pod === one.pod);
    return twin ? [`${one.pod} runs on ${twin.machine} and on ${one.machine}`] : [];
  });
}

/** Empty for other programs, because reading a `cmdline` waits for the memory lock of its process. */
function commandOf(pid: number): string {
  const read = (file: string): string => unlessGone(() => readFileSync(`/proc/${pid}/${file}`, 'latin1')) ?? '';
  return read('comm') === 'httpd\n' ? read('cmdline') : '';
}

/** Processes and cgroups end while they are read. */
function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'ENODEV'].includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  }
}
