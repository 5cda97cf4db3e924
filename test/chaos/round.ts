/**
 * Runs one chaos round against the store. It starts a cluster and its clients, injects faults for a while, waits
 * without faults until everything has settled, and then checks the recorded history.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { seededRandomness, createLock } from '@flotilla/base';
import { clampInteger } from '@flotilla/wire';
import type { Teardown } from '../support/cluster.ts';
import { openClient } from './clients/callers.ts';
import { type ChangeName, Counts, type Happening, changeNames, happenings } from './faults/counts.ts';
import { startCrowd } from './clients/clients.ts';
import { faultNames } from './faults/faults.ts';
import { type Verdicts, judge } from './clients/checker.ts';
import type { Network } from './network/network.ts';
import { Operator } from './faults/operator.ts';
import { reconfigure } from './faults/reconfigure.ts';
import { Stage } from './testbed/testbed.ts';
import { injectFaults } from './faults/inject.ts';

export interface RoundOptions {
  readonly seed: number;
  readonly members: number;
  /** How many seconds faults are injected for. */
  readonly seconds: number;
  /** The faults to inject. Default: all. */
  readonly wanted?: readonly Happening[] | undefined;
  /**
   * The directory in which the history of a failed round is saved. Default: the system's directory for temporary files.
   */
  readonly keepIn?: string;
}

export interface RoundReport {
  readonly seed: number;
  readonly members: number;
  readonly happened: ReadonlyMap<Happening, number>;
  readonly compactedRevision: number;
  /** The number of reads and writes that got a response. */
  readonly operations: number;
  /** The number of writes whose outcome is unknown. */
  readonly unknown: number;
  readonly events: number;
  readonly leases: number;
  readonly snapshots: number;
  /** The longest time between two consecutive acknowledged writes of any clients. */
  readonly longestGapMs: number;
  /** False if the checker gave up before it could decide whether the history is linearizable. */
  readonly isDecided: boolean;
  readonly verdicts: Verdicts & Readonly<Record<'members', readonly string[]>>;
  /** The path of the saved history if a check failed, and otherwise undefined. */
  readonly kept: string | undefined;
}

/**
 * After the faults end, the cluster must serve and its leases must expire within this many milliseconds, even on a busy
 * machine.
 */
const restMaxMs = 240_000;

/**
 * Runs one chaos round and returns its report.
 * @param network the network between the members; the teardown of `t` closes it, like everything else that the round
 *   starts
 */
export async function runRound(t: Teardown, options: RoundOptions, network: Network): Promise<RoundReport> {
  const { seed, members, seconds } = options;
  // Faults, clients and membership changes have separate random sources, so that a seed always gives the same faults,
  // however many calls the clients make.
  const [random, ofClients, ofOperator] = [randomOf(seed), randomOf(~seed), randomOf(seed ^ 0x5eed)];
  const wanted = new Set(options.wanted ?? happenings);
  const changes: ReadonlySet<ChangeName> = new Set(changeNames.filter((name) => wanted.has(name)));
  const counts = new Counts();
  const lock = createLock();
  const stage = await Stage.open(t, members, network);
  await stage.allServe();
  if (stage.endings.length > 0) throw new Error(`the cluster did not start: ${stage.endings.join('; ')}`);
  const clients = startCrowd(stage, { random: ofClients, counts, wanted: changes });
  t.teardown(() => clients.stop());
  const operator = new Operator({ stage, callers: clients.callers, random: ofOperator, stopped: clients.stopped });
  const course = async (): Promise<true> => {
    let isOver = false;
    const reconfiguring = reconfigure(operator, {
      stage,
      random: ofOperator,
      isOver: () => isOver,
      size: members,
      wanted: changes,
      counts,
      lock,
    });
    reconfiguring.catch(() => 'broken off');
    await injectFaults(stage, {
      random,
      operator,
      seconds,
      wanted: faultNames.filter((name) => wanted.has(name)),
      counts,
      lock,
    });
    isOver = true;
    await reconfiguring;
    await stage.allServe();
    await clients.settle();
    return true;
  };
  const cameToRest = await Promise.race([course(), delay(seconds * 1000 + restMaxMs, undefined, { ref: false })]);
  const { memory } = clients;
  const afterwards =
    cameToRest === true ? await differences(stage) : ['the cluster did not settle after the faults ended'];
  const judgement = judge(memory);
  const verdicts = { ...judgement.verdicts, members: [...stage.endings, ...afterwards] };
  await stage.close();
  const isWrong = Object.values(verdicts).some((lines) => lines.length > 0);
  return {
    seed,
    members,
    happened: counts.all,
    compactedRevision: memory.compacted,
    isDecided: judgement.isDecided,
    operations:
      memory.operations.filter(({ result }) => result).length + memory.localReads.length + memory.pastReads.length,
    unknown: memory.operations.filter(({ result }) => !result).length,
    events: judgement.events,
    leases: memory.tenancies.length,
    snapshots: stage.logs.filter((line) => line.includes('installed a snapshot')).length,
    longestGapMs: longestGapMs(memory.acknowledgedMs),
    verdicts,
    kept: isWrong
      ? keep(join(options.keepIn ?? tmpdir(), `flotilla-chaos-${seed}`), { verdicts, memory, logs: stage.logs })
      : undefined,
  };
}

function randomOf(seed: number): () => number {
  const randomness = seededRandomness(seed);
  return () => randomness.next();
}

/**
 * Compares the `HashKV` of all voters at the latest revision, which also covers their data on disk. Returns a violation
 * if the hashes differ.
 */
async function differences(stage: Stage): Promise<readonly string[]> {
  const clients = stage.voters.map((member) => openClient(stage.endpointOf(member)));
  try {
    const header = (await clients[0]?.kv.Range({ key: Buffer.from('end') }))?.header;
    const revision = clampInteger(header?.revision);
    const hashes = await Promise.all(clients.map(({ maintenance }) => maintenance.HashKV({ revision })));
    const different = new Set(hashes.map(({ hash }) => hash));
    return different.size === 1
      ? []
      : [`members hold different states of revision ${revision}: ${[...different].join()}`];
  } finally {
    for (const client of clients) client.close();
  }
}

function longestGapMs(timesMs: readonly number[]): number {
  const sorted = [...timesMs].sort((a, b) => a - b);
  return sorted.reduce((longest, time, i) => Math.max(longest, time - (sorted[i - 1] ?? time)), 0);
}

function keep(directory: string, round: object): string {
  mkdirSync(directory, { recursive: true });
  const path = join(directory, 'history.json');
  writeFileSync(
    path,
    JSON.stringify(round, (_key, value: unknown) => (value instanceof Map ? [...value] : value), 1),
  );
  return path;
}
