/**
 * The client of a kubelet's shutdown socket. A supervisor or a command uses it to stop the node's pods while the rest
 * of the cluster is still running. Both sides send newline-delimited JSON. Any number of clients can follow one
 * shutdown, and any of them can have the remaining pods killed. The server is in the kubelet's `daemon/shutdown.ts`.
 */
import { existsSync, readdirSync } from 'node:fs';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { type Clock, type WaitMonitor, poll } from '@flotilla/base';
import type { RunningPod } from '@flotilla/kubelet';
import { connectIfListening } from '@flotilla/linux';
import type { StateDirectory } from '../state/state-directory.ts';
import { type ShutdownRequest, type ShutdownStatus, shutdownSocketIn } from '@flotilla/kubelet/daemon';

/** Returns the root directory of each kubelet that has ever run in this state directory. */
export function nodeDirectories(state: StateDirectory): readonly string[] {
  return existsSync(state.node('')) ? readdirSync(state.node('')).map((name) => state.node(name)) : [];
}

/** The options of a command that waits for pods to stop. */
export interface PodWait {
  readonly clock: Clock;
  /** Shows a progress message, which is a sentence without a final period. */
  readonly report: (text: string) => void;
  /** Abort this signal to kill the pods that are still running. */
  readonly kill: AbortSignal;
  /** A message that explains to the user how to trigger `kill`. It is shown once, if the pods are slow to stop. */
  readonly killHint?: string | undefined;
  /**
   * Shows progress and applies `--timeout` while the command waits for the cluster's processes to exit, after the pods
   * have stopped.
   */
  readonly waits?: WaitMonitor | undefined;
}

export interface PodShutdown {
  /** The node directories in which no kubelet is listening on the shutdown socket. */
  readonly unreached: readonly string[];
  /** Asks the kubelets to stop their pods. */
  begin(options: { readonly marksNotReady: boolean }): void;
  /**
   * Reports progress until each kubelet has stopped its pods, has exited, or has timed out. Then disconnects from all
   * kubelets.
   * @returns true if every connected kubelet has confirmed that its pods have stopped
   */
  follow(): Promise<boolean>;
}

interface KubeletConnection {
  readonly socket: Socket;
  status: ShutdownStatus | undefined;
  heardMs: number;
}

/**
 * Minimum time between two reports of the pods that are still running. Pods that stop within this time are never
 * reported.
 */
const reportPeriodMs = 1_000;
const pollMs = 20;
/**
 * How long a kubelet may send no status before it is considered hung. The limit is shorter once the user has asked to
 * kill the pods.
 */
const silenceLimitMs = { waiting: 60_000, killing: 5_000 };
const maxPodsShown = 8;

/** Connects to the kubelets that run in these directories. The caller must call `follow`. */
export async function openPodShutdown(directories: readonly string[], wait: PodWait): Promise<PodShutdown> {
  const sockets = await Promise.all(directories.map((directory) => connectIfListening(shutdownSocketIn(directory))));
  const kubelets = sockets.flatMap((socket) => (socket ? readStatuses(socket, wait.clock) : []));
  const send = (request: ShutdownRequest): void => {
    for (const { socket } of kubelets) if (socket.writable) socket.write(`${JSON.stringify(request)}\n`);
  };
  const kill = (): void => send({ type: 'kill' });
  if (wait.kill.aborted) kill();
  wait.kill.addEventListener('abort', kill);
  return {
    unreached: directories.filter((_, i) => sockets[i] === undefined),
    begin: ({ marksNotReady }) => send({ type: 'stop', marksNotReady }),
    async follow() {
      await reportUntilStopped(kubelets, wait);
      wait.kill.removeEventListener('abort', kill);
      for (const { socket } of kubelets) socket.destroy();
      const statuses = kubelets.map(({ status }) => status);
      const killed = statuses.flatMap((status) => (status?.type === 'done' ? status.killed : []));
      if (killed.length > 0)
        wait.report(`killed ${countPods(killed)} that had not exited: ${killed.sort().join(', ')}`);
      for (const status of statuses)
        if (status?.type === 'failed') wait.report(`failed to stop pods: ${status.message}`);
      return statuses.every((status) => status?.type === 'done');
    },
  };
}

function readStatuses(socket: Socket, clock: Clock): KubeletConnection {
  const kubelet: KubeletConnection = { socket, status: undefined, heardMs: clock.monotonicMs() };
  createInterface({ input: socket })
    .on('line', (line) => {
      // Ignore a final line without a newline, because a kubelet that was killed may have written only part of it.
      if (socket.readableEnded) return;
      kubelet.status = JSON.parse(line) as ShutdownStatus;
      kubelet.heardMs = clock.monotonicMs();
    })
    // A read error means that the kubelet has exited. Destroying the socket is enough to end the wait for it.
    .on('error', () => socket.destroy());
  socket.on('error', () => socket.destroy());
  return kubelet;
}

async function reportUntilStopped(kubelets: readonly KubeletConnection[], wait: PodWait): Promise<void> {
  const { clock, report, kill, killHint } = wait;
  const isBusy = ({ socket, status, heardMs }: KubeletConnection): boolean =>
    !socket.destroyed &&
    (status === undefined || status.type === 'waiting') &&
    clock.monotonicMs() - heardMs < silenceLimitMs[kill.aborted ? 'killing' : 'waiting'];
  let shown = { text: '', atMs: clock.monotonicMs() };
  const isOver = (): boolean => {
    if (!kubelets.some(isBusy)) return true;
    const pods = kubelets.flatMap(({ status }) => (status?.type === 'waiting' ? status.pods : []));
    if (pods.length > 0 && !kill.aborted && clock.monotonicMs() - shown.atMs >= reportPeriodMs) {
      const text = waitingText(pods);
      if (text !== shown.text) report(text);
      if (shown.text === '' && killHint !== undefined) report(killHint);
      shown = { text, atMs: clock.monotonicMs() };
    }
    return false;
  };
  await poll(isOver, { clock, interval: pollMs });
}

function waitingText(pods: readonly RunningPod[]): string {
  const names = pods.map(({ name, graceSeconds }) => `${name} (up to ${graceSeconds} s)`).sort();
  const more = names.length > maxPodsShown ? ` and ${names.length - maxPodsShown} more` : '';
  return `waiting for ${countPods(pods)} to exit: ${names.slice(0, maxPodsShown).join(', ')}${more}`;
}

const countPods = ({ length }: readonly unknown[]): string => (length === 1 ? '1 pod' : `${length} pods`);
