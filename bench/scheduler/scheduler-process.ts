/** A scheduler for a cluster that has none, with the scheduler's own credential, and its metrics. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type Cluster, type Teardown, flotillaCommand } from '#e2e/support/cluster.js';
import { directKubeconfig } from './without-supervisor.ts';

export interface SchedulerProcess {
  readonly pid: number;
  /** Resolves with the moment when the scheduler began to lead, milliseconds of the wall clock. */
  readonly leads: Promise<number>;
  /** Resolves with the last line of the log once the process has ended. */
  readonly ended: Promise<string>;
  unschedulablePods(): Promise<number>;
  /** The scheduler resigns and ends. */
  stop(): Promise<void>;
  /** The mean time of the decisions so far, microseconds. It includes the time in which other processes had the processor. */
  decisionMicros(): Promise<number>;
}

export function startSchedulerProcess(scope: Teardown, cluster: Cluster): SchedulerProcess {
  const flags = ['--kubeconfig', directKubeconfig(cluster, 'kubeconfigs/scheduler'), '--health-address', '127.0.0.1:0'];
  const child = spawn(process.execPath, [flotillaCommand, 'scheduler', ...flags]);
  let log = '';
  const ended = once(child, 'close').then(() => log.trim().split('\n').at(-1) ?? '');
  const leads = new Promise<number>((resolve) => {
    const read = (text: string): void => {
      log += text;
      const [, time] = /"time":"([^"]+)".*"msg":"leading"/.exec(log) ?? [];
      if (time !== undefined) resolve(Date.parse(time));
    };
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', read);
  });
  const end = async (signal: NodeJS.Signals): Promise<void> => {
    child.kill(signal);
    await ended;
  };
  scope.teardown(() => end('SIGKILL'));
  /** @returns a reader of one answer of `/metrics` */
  const metrics = async (): Promise<(name: string) => number> => {
    const text = await (await fetch(`http://127.0.0.1:${/"port":(\d+)/.exec(log)?.[1]}/metrics`)).text();
    const lines = text.split('\n');
    return (name) => Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length));
  };
  return {
    pid: child.pid ?? 0,
    leads,
    ended,
    stop: () => end('SIGTERM'),
    async unschedulablePods() {
      // The server of the metrics may begin to listen after the election.
      if (!log.includes('"port":')) return 0;
      return (await metrics())('scheduler_pending_pods{queue="unschedulable"}');
    },
    async decisionMicros() {
      const read = await metrics();
      const name = 'scheduler_scheduling_algorithm_duration_seconds';
      return (1e6 * read(`${name}_sum`)) / read(`${name}_count`);
    },
  };
}
