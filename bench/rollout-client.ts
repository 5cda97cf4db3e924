/**
 * The client of `rollout.ts`, which runs in a pod. Arguments: the address of the service, then those of its pods. It asks until the file
 * /tmp/stop is there, and prints its counts as JSON.
 *
 * New connections begin by the clock, however many are still under way. The client writes HTTP by hand, because Node's own client of HTTP
 * would take most of a slow core at this rate.
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { type Socket, connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

export interface Counts {
  perSecond: number;
  /** The client's own CPU time, in percent of a core. */
  busyPercent: number;
  /** The errors of new connections that no pod has taken. */
  readonly lost: string[];
  /** The errors of new connections that a pod has taken and not answered. */
  readonly unanswered: string[];
  /** New connections that took so long that their first packet must have been sent again. */
  late: number;
  /** Requests that failed on a connection which had served before. */
  readonly resets: Record<Side, number>;
}

type Side = 'flotilla' | 'direct';

const keptPerPod = 5;
const keptPauseMs = 100;
const resendMs = 1_000;
const timeoutMs = 10_000;

const [service = '', ...pods] = process.argv.slice(1);
const counts: Counts = {
  perSecond: 0,
  busyPercent: 0,
  lost: [],
  unanswered: [],
  late: 0,
  resets: { flotilla: 0, direct: 0 },
};
let goesOn = true;

function open(host: string): Socket {
  const socket = connect({ host, port: 8080, noDelay: true, timeout: timeoutMs });
  return socket.on('timeout', () => socket.destroy(new Error('silence'))).on('error', () => socket.destroy());
}

/** @returns the name of the pod that has answered; undefined when the connection has ended first */
function ask(socket: Socket, connection: 'close' | 'keep-alive'): Promise<string | undefined> {
  return new Promise((resolve) => {
    const ended = (): void => resolve(undefined);
    socket.once('close', ended).once('data', (answer: Buffer) => {
      socket.off('close', ended);
      resolve(/hello from (\S+)/u.exec(answer.toString('latin1'))?.[1]);
    });
    socket.write(`GET / HTTP/1.1\r\nhost: web\r\nconnection: ${connection}\r\n\r\n`);
  });
}

async function connectOnce(): Promise<void> {
  const startMs = performance.now();
  let isTaken = false;
  const socket = open(service).once('connect', () => {
    isTaken = true;
    if (performance.now() - startMs >= resendMs) counts.late++;
  });
  if ((await ask(socket, 'close')) !== undefined) return;
  // A reset can overtake the news that the connection is made. A refusal has another code.
  const error = socket.errored?.message ?? 'closed';
  counts[isTaken || error.includes('ECONNRESET') ? 'unanswered' : 'lost'].push(error);
}

/** Begins one connection for each millisecond. After a pause of this process, it catches up. */
async function keepConnecting(): Promise<void> {
  const startMs = performance.now();
  const startUsage = process.cpuUsage();
  const all: Promise<void>[] = [];
  for (; goesOn; await sleep(1)) {
    for (const dueCount = performance.now() - startMs; all.length < dueCount;) all.push(connectOnce());
  }
  counts.perSecond = (1_000 * all.length) / (performance.now() - startMs);
  const { user, system } = process.cpuUsage(startUsage);
  counts.busyPercent = (user + system) / 10 / (performance.now() - startMs);
  await Promise.all(all);
}

/** Opens connections to the hosts in turn, until each pod has its share. So the end of a pod meets as many connections on both sides. */
async function keptConnections(hosts: readonly string[]): Promise<readonly Socket[]> {
  const kept: { readonly pod: string; readonly socket: Socket }[] = [];
  for (let turn = 0; kept.length < keptPerPod * pods.length; turn++) {
    const socket = open(hosts[turn % hosts.length] ?? '');
    const pod = await ask(socket, 'keep-alive');
    if (pod !== undefined && kept.filter((one) => one.pod === pod).length < keptPerPod) kept.push({ pod, socket });
    else socket.destroy();
  }
  return kept.map(({ socket }) => socket);
}

/** Asks until the pod ends the connection. An end between two requests is no reset. All connections ask at the same moments. */
async function keepAsking(socket: Socket, side: Side): Promise<void> {
  for (; goesOn && socket.writable; await sleep(keptPauseMs - (performance.now() % keptPauseMs))) {
    if ((await ask(socket, 'keep-alive')) === undefined) counts.resets[side]++;
  }
  socket.destroy();
}

async function untilStopped(): Promise<void> {
  // The pods change only after this sign: a client that starts late would lose nothing.
  await sleep(500);
  writeFileSync('/tmp/started', '');
  while (!existsSync('/tmp/stop')) await sleep(50);
  goesOn = false;
  rmSync('/tmp/stop');
  rmSync('/tmp/started');
}

const [through, direct] = [await keptConnections([service]), await keptConnections(pods)];
await Promise.all([
  untilStopped(),
  keepConnecting(),
  ...through.map((socket) => keepAsking(socket, 'flotilla')),
  ...direct.map((socket) => keepAsking(socket, 'direct')),
]);
console.log(JSON.stringify(counts));
