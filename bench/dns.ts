/**
 * Benchmarks cluster DNS. It measures queries answered per second of CPU time, which equals the throughput on a
 * dedicated core. Like pods, the clients send A and AAAA queries for Service names. It also measures how quickly DNS
 * reflects a change in a full cluster (see `dns-freshness.ts`).
 */
import { type ChildProcess, fork } from 'node:child_process';
import { type Socket, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { Benchmark } from './benchmark.ts';
import { freshnessMs } from './dns-freshness.ts';
import { Samples } from './samples.ts';

const fullQuestions = 100_000;
const changesPerRun = 20;
const clients = 16;
/** The number of queries that each client keeps in flight. It is small enough that no UDP packet is dropped. */
const windowSize = 8;
/** The number of distinct names queried. It is small because in a real cluster most queries repeat the same names. */
const names = 200;

/** The DNS record type codes for A and AAAA. */
const types = [1, 28];

const questions = Array.from({ length: names }, (_, i) =>
  types.map((type) => encodeQuestion(`web-${i}.shop.svc.cluster.local`, type)),
).flat();

/** Encodes a DNS query with one question. It sets the "recursion desired" flag, as every resolver does. */
function encodeQuestion(name: string, type: number): Buffer {
  const header = Buffer.from([0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
  const labels = name.split('.').map((label) => Buffer.from([label.length, ...Buffer.from(label)]));
  return Buffer.concat([header, ...labels, Buffer.from([0, 0, type, 0, 1])]);
}

export const benchmark: Benchmark = {
  runs: 5,
  async run({ runs, say, scale = 1 }) {
    const questionsPerRun = Math.ceil(fullQuestions * scale);
    const samples = new Samples();
    const server = fork(fileURLToPath(new URL('./dns-server.js', import.meta.url)));
    try {
      const [{ port }] = (await once(server, 'message')) as [{ readonly port: number }];
      await askAll(port, questionsPerRun);
      for (let run = 0; run < runs; run++) {
        const before = await cpuMsOf(server);
        await askAll(port, questionsPerRun);
        const perSecond = (1000 * questionsPerRun) / ((await cpuMsOf(server)) - before);
        samples.add(
          {
            name: 'DNS: questions on one core',
            side: 'flotilla',
            unit: '/s',
            goal: { of: 'median', is: 'at least', bound: 20_000 },
          },
          perSecond,
        );
        say(`${Math.round(perSecond)} questions a second of CPU time`);
      }
    } finally {
      server.kill('SIGKILL');
    }
    const goal = { of: 'median', is: 'at most', bound: 100 } as const;
    for (const tookMs of await freshnessMs(Math.ceil(runs * changesPerRun * scale))) {
      samples.add({ name: 'DNS: a changed slice answered after', side: 'flotilla', unit: 'ms', goal }, tookMs);
    }
    return samples.rows();
  },
};

async function cpuMsOf(server: ChildProcess): Promise<number> {
  server.send({});
  const [{ cpuMs }] = (await once(server, 'message')) as [{ readonly cpuMs: number }];
  return cpuMs;
}

async function askAll(port: number, total: number): Promise<void> {
  const count = Math.ceil(total / clients);
  await Promise.all(Array.from({ length: clients }, (_, i) => askMany(port, { first: i, count })));
}

async function askMany(
  port: number,
  { first, count }: { readonly first: number; readonly count: number },
): Promise<void> {
  const socket: Socket = createSocket('udp4');
  socket.connect(port, '127.0.0.1');
  await once(socket, 'connect');
  let asked = 0;
  let answered = 0;
  const ask = (): void => {
    const question = questions[(first * 7 + asked++) % questions.length];
    if (question) socket.send(question);
  };
  await new Promise<void>((resolve) => {
    socket.on('message', () => {
      answered++;
      if (asked < count) ask();
      if (answered === count) resolve();
    });
    for (let i = 0; i < Math.min(windowSize, count); i++) ask();
  });
  socket.close();
}
