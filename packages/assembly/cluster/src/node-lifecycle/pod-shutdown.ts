/**
 * The client of a kubelet's shutdown socket, through which a supervisor or a command has the node's pods stopped while the
 * rest of the cluster still serves them. Both sides send lines of JSON. Any number of clients may follow one shutdown, and
 * each of them may cut it short. `components/node/kubelet-shutdown.ts` is the server.
 */
import { existsSync, readdirSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type Clock, sleep } from '@flotilla/base';
import type { RunningPod } from '@flotilla/kubelet';
import { connectIfListening } from '@flotilla/linux';
import type { StateDirectory } from '../state/state-directory.ts';
import type { WaitMonitor } from '../wait-until.ts';

/** `kill` starts no shutdown. It makes the present or the next one kill the pods without waiting. */
export type ShutdownRequest = { readonly type: 'stop'; readonly marksNotReady: boolean } | { readonly type: 'kill' };

/** During a shutdown the kubelet repeats `waiting`, and then sends one of the others. */
export type ShutdownStatus =
  | { readonly type: 'waiting'; readonly pods: readonly RunningPod[] }
  | { readonly type: 'done'; readonly killed: readonly string[] }
  | { readonly type: 'failed'; readonly message: string };

export const shutdownSocketIn = (nodeDirectory: string): string => join(nodeDirectory, 'shutdown.sock');

/** Returns the directory of each kubelet that has run on this state. */
export function nodeDirectories(state: StateDirectory): readonly string[] {
  return existsSync(state.node('')) ? readdirSync(state.node('')).map((name) => state.node(name)) : [];
}

/** How a command waits for pods to stop. */
export interface PodWait {
  readonly clock: Clock;
  /** Shows progress: a sentence without a full stop. */
  readonly report: (text: string) => void;
  /** Aborted to kill the pods that are still running. */
  readonly kill: AbortSignal;
  /** Tells the user how to abort `kill`. It is shown once, if the pods take a while. */
  readonly killHint?: string | undefined;
  /** For the waits that follow, until the processes have exited. */
  readonly waits?: WaitMonitor | undefined;
}

export interface PodShutdown {
  /** The directories in which no kubelet listens. */
  readonly unreached: readonly string[];
  /** Asks the kubelets to stop their pods. */
  begin(options: { readonly marksNotReady: boolean }): void;
  /**
   * Reports progress until each kubelet has stopped its pods, has exited, or has been silent for too long. Then it disconnects.
   * @returns whether all kubelets that were reached have confirmed that their pods are stopped
   */
  follow(): Promise<boolean>;
}

interface KubeletConnection {
  readonly socket: Socket;
  status: ShutdownStatus | undefined;
  heardMs: number;
}

/** Pods that stop faster than this are not mentioned, and the list of the others changes at most this often. */
const reportPeriodMs = 1_000;
const pollMs = 20;
/** A kubelet that is silent for this long hangs. The user who has asked to kill the pods waits less. */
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
      // A kubelet that is killed may leave half a line.
      if (socket.readableEnded) return;
      kubelet.status = JSON.parse(line) as ShutdownStatus;
      kubelet.heardMs = clock.monotonicMs();
    })
    // An error means that the kubelet has exited, which the closed socket shows.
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
  while (kubelets.some(isBusy)) {
    const pods = kubelets.flatMap(({ status }) => (status?.type === 'waiting' ? status.pods : []));
    if (pods.length > 0 && !kill.aborted && clock.monotonicMs() - shown.atMs >= reportPeriodMs) {
      const text = waitingText(pods);
      if (text !== shown.text) report(text);
      if (shown.text === '' && killHint !== undefined) report(killHint);
      shown = { text, atMs: clock.monotonicMs() };
    }
    await sleep(clock, pollMs);
  }
}

function waitingText(pods: readonly RunningPod[]): string {
  const names = pods.map(({ name, graceSeconds }) => `${name} (up to ${graceSeconds} s)`).sort();
  const more = names.length > maxPodsShown ? ` and ${names.length - maxPodsShown} more` : '';
  return `waiting for ${countPods(pods)} to exit: ${names.slice(0, maxPodsShown).join(', ')}${more}`;
}

const countPods = ({ length }: readonly unknown[]): string => (length === 1 ? '1 pod' : `${length} pods`);
