/**
 * Has etcd's robustness tests record and validate one history of three members. `robustness_test.go` in
 * tools/programs/etcd-tests runs their traffic and their validator, and asks this module for a fault and for the logs.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import { seededRandomness, silentLogger, systemClock } from '@flotilla/base';
import { decodeEntry } from '@flotilla/mvcc';
import { createSystemFiles, openDataDirectory } from '@flotilla/store-server';
import { toId } from '@flotilla/wire';
import { Callers } from '../../../chaos/clients/callers.ts';
import { type FaultContext, type FaultName, faultsByName } from '../../../chaos/faults/faults.ts';
import { Operator } from '../../../chaos/faults/operator.ts';
import { ProxyNetwork } from '../../../chaos/network/proxy-network.ts';
import { Stage } from '../../../chaos/testbed/testbed.ts';
import type { Teardown } from '../../../support/cluster.ts';
import { type PlantedBug, programWith } from './planted-bugs.ts';
import { etcdTestProgram, startGoTest } from './program.ts';

export interface HistoryOptions {
  /** The name of a scenario in `robustness_test.go`. */
  readonly traffic: string;
  readonly fault: FaultName;
  /** Decides which members the fault hits, and for how long. The traffic has no seed. */
  readonly seed: number;
  readonly bug?: PlantedBug;
  /** An absolute path that receives the output, and the history if it fails. */
  readonly directory: string;
}

export interface Verdict {
  /** The status is `Success`, `Failure`, a kind of timeout, or empty if the validator has skipped the check. */
  readonly checks: Readonly<
    Record<'linearization' | PlantedBug, { readonly Status: string; readonly Message: string }>
  >;
  /** The numbers of successful calls, of watch events, and of successful reads at a past revision. */
  readonly sizes: Readonly<Record<'calls' | 'events' | 'pastReads', number>>;
}

export interface HistoryReport {
  readonly passed: boolean;
  /** Undefined if the test has failed before the validation. */
  readonly verdict: Verdict | undefined;
  /** The number of snapshots that members have installed. */
  readonly snapshots: number;
}

type Request = { readonly kind: 'fault' | 'logs' } | ({ readonly kind: 'verdict' } & Verdict);

/** Watchers get progress notifications, and a member that was away needs a snapshot. */
const memberFlags = { 'watch-progress-notify-interval': '100ms', 'snapshot-count': 20, 'snapshot-catchup-entries': 30 };
/** The duration of a fault. The longer ones outlast an election timeout. */
const faultMs = { least: 500, most: 2500 };

export async function runHistory(t: Teardown, options: HistoryOptions): Promise<HistoryReport> {
  const { traffic, fault, seed, bug, directory } = options;
  const stage = await Stage.open(t, 3, new ProxyNetwork(), {
    flags: memberFlags,
    ...(bug && { program: programWith(bug) }),
  });
  await stage.allServe();
  if (stage.endings.length > 0) throw new Error(`the cluster did not start: ${stage.endings.join('; ')}`);
  const randomness = seededRandomness(seed);
  const random = (): number => randomness.next();
  const callers = new Callers(stage, random);
  t.teardown(() => callers.close());
  const operator = new Operator({ stage, callers, random, stopped: new AbortController().signal });

  mkdirSync(directory, { recursive: true });
  const endpoints = stage.members.map((i) => `http://${stage.endpointOf(i).target}`).join();
  const flags = [`-endpoints=${endpoints}`, `-traffic=${traffic}`, `-keep-in=${directory}`];
  const log = join(directory, 'test.log');
  const { child, passed } = startGoTest(t, [etcdTestProgram('robustness.test'), ...flags], { log });
  let verdict: Verdict | undefined;
  for await (const line of createInterface({ input: child.stdio[3] as Readable })) {
    const request = JSON.parse(line) as Request;
    if (request.kind === 'verdict') {
      verdict = request;
      continue;
    }
    const answer =
      request.kind === 'fault' ? await inject(fault, { stage, operator, random }) : await readLogs(stage, callers);
    // Without a member, the test would wait for that member's events until its timeout.
    if (stage.endings.length > 0) break;
    child.stdin?.write(`${JSON.stringify(answer)}\n`);
  }
  const isValid = stage.endings.length === 0 && (await passed);
  await stage.close();
  writeFileSync(join(directory, 'members.log'), [...stage.logs, ...stage.endings].join('\n'));
  const snapshots = stage.logs.filter((line) => line.includes('installed a snapshot')).length;
  return { passed: isValid, verdict, snapshots };
}

/** Resolves with the fault's name when the fault is over and all members serve. */
async function inject(fault: FaultName, context: FaultContext): Promise<FaultName> {
  const undo = await faultsByName[fault](context);
  await pause(faultMs.least + (faultMs.most - faultMs.least) * context.random());
  await undo();
  await context.stage.allServe();
  return fault;
}

/**
 * Kills the members, and returns their Raft logs as `memberLog` of the Go test. A history is too short to fill a log
 * segment, so only a member that has installed a snapshot lacks the first entries.
 */
async function readLogs(stage: Stage, callers: Callers): Promise<readonly object[]> {
  const statuses = await Promise.all(stage.members.map((i) => callers.at(i).maintenance.Status({})));
  await Promise.all(stage.members.map((i) => stage.stop(i, 'SIGKILL')));
  const read = async (i: number): Promise<object> => {
    const { cluster_id, member_id } = statuses[i]?.header ?? {};
    const { log, recovered } = await openDataDirectory({
      files: createSystemFiles(),
      directory: stage.dataDirOf(i),
      identity: { clusterId: BigInt.asUintN(64, toId(cluster_id)), memberId: BigInt.asUintN(64, toId(member_id)) },
      clock: systemClock,
      logger: silentLogger,
      openState: () => Promise.resolve(undefined),
      onFailure: (error) => void stage.endings.push(`cannot read the log of ${stage.nameOf(i)}: ${error.message}`),
    });
    await log.close();
    const entries = recovered.entries.map(({ index, term, type, data }) => {
      if (type !== 'normal' || data.length === 0) return { index, term, type: 'raft' };
      const entry = decodeEntry(data);
      return { index, term, type: entry.type, body: Buffer.from(entry.body).toString('base64') };
    });
    return { commit: recovered.hardState.commit, entries };
  };
  return await Promise.all(stage.members.map(read));
}
