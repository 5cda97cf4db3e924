/** Implements `flotilla compose top` and `stats`, which show the processes of replicas and the resources that they use. */
import { keyOf } from '@flotilla/api-client';
import { OperatingError, systemClock, textTable, repeat } from '@flotilla/base';
import { readUsage } from '@flotilla/capacity';
import { listReplicasOf, readState } from '@flotilla/compose/project';
import { listRunningReplicas, runInPod, runningPods } from '@flotilla/compose/commands/container/exec';
import { formatRows } from '../terminal/row-format.ts';
import { servicesInCluster } from '@flotilla/compose/commands/session/selection';
import type { Session } from '@flotilla/compose/commands/session/session';

/** Prints three lines for each process but itself: its UID, its `stat` file and its arguments. Few images have `ps`. */
const processesScript = String.raw`
command -v tr >/dev/null || exit 127
for p in /proc/[0-9]*; do
  [ "$p" != /proc/$$ ] && read -r stat < "$p/stat" || continue
  while read -r key uid rest && [ "$key" != Uid: ]; do :; done < "$p/status"
  printf '%s\n' "$uid" "$stat" "$(tr '\0\n' '  ' < "$p/cmdline")"
done 2>/dev/null
exit 0`;
const processesMaxLength = 4 << 20;
const ticksPerSecond = 100;

export async function top(session: Session): Promise<void> {
  const rows: string[][] = [];
  for (const [name, service] of servicesInCluster(session, await readState(session))) {
    for (const { number, pod } of listRunningReplicas(service)) {
      let text = '';
      const onOutput = (bytes: Buffer): void => void (text = (text + bytes.toString()).slice(0, processesMaxLength));
      if ((await runInPod(session, { pod, command: ['sh', '-c', processesScript], onOutput })) !== 0)
        throw new OperatingError('COMPOSE_EXEC_FAILED', `top needs sh and tr in the image of service ${name}`);
      rows.push(...parseProcesses(text).map((cells) => [name, String(number), ...cells]));
    }
  }
  if (rows.length > 0) session.print(textTable([['SERVICE', '#', 'UID', 'PID', 'PPID', 'TIME', 'CMD'], ...rows]));
}

function parseProcesses(text: string): readonly string[][] {
  const processes = [...text.matchAll(/^(\d+)\n(\d+) \((.*)\) (.*)\n(.*)$/gm)];
  return processes.map(([, uid = '', pid = '', name, stat = '', args = '']) => {
    // proc_pid_stat(5) lists the fields that follow the program's name.
    const { 1: parent = '', 11: userTicks, 12: systemTicks } = stat.split(' ');
    const seconds = (Number(userTicks) + Number(systemTicks)) / ticksPerSecond;
    const time = [seconds / 3600, (seconds / 60) % 60, seconds % 60].map((n) => String(Math.floor(n)).padStart(2, '0'));
    return [uid, pid, parent, time.join(':'), args.trim() || `[${name}]`];
  });
}

export interface StatsFlags {
  readonly all?: boolean;
  readonly stream: boolean;
  readonly format: string;
}

const statsIntervalMs = 5_000;

/** Prints what the metrics API reports. A replica that has not been measured yet shows `--`, as in Docker. */
export async function stats(session: Session, flags: StatsFlags): Promise<void> {
  const { api, namespace, signal } = session;
  const print = async (): Promise<void> => {
    const [state, usage] = await Promise.all([readState(session), readUsage(api, { namespace, signal })]);
    const services = [...servicesInCluster(session, state).values()];
    const running = new Set(services.flatMap(runningPods));
    const rows = services
      .flatMap(listReplicasOf)
      .filter(({ pod }) => flags.all ?? (pod && running.has(pod)))
      .map(({ name, pod }) => {
        const { cpu: millicores, memory } =
          (pod && usage.get(keyOf(pod))?.get(pod.spec.containers[0]?.name ?? '')) ?? {};
        return {
          Name: name,
          CPUPerc: millicores === undefined ? '--' : `${(millicores / 10).toFixed(2)}%`,
          MemUsage: memory === undefined ? '--' : `${(memory / 2 ** 20).toFixed(1)}MiB`,
        };
      });
    formatRows(rows, flags.format, ['Name', 'CPUPerc', 'MemUsage']).forEach(session.print);
  };
  await (flags.stream ? repeat(print, { clock: systemClock, signal, periodMs: statsIntervalMs }) : print());
}
