/**
 * Builds the environment for one simulated member process: a virtual clock, files, database and transport, and a Raft
 * instance that reports to the simulator's invariant checks.
 */
import { ClientBudget, type LogFields, type Logger, errorMessageOf } from '@flotilla/base';
import type { MemberEnvironment, Membership } from '@flotilla/store-server';
import { ObservedRaft } from '../checks/observed-raft.ts';
import type { Drive } from '../disk/drive.ts';
import { createSimulatedFiles } from '../disk/volume-files.ts';
import { createDatabaseOpener, createStateDirectory } from '../disk/volume-state.ts';
import type { Volume } from '../disk/volume.ts';
import { startVirtualTransport } from '../network/virtual-transport.ts';
import type { Chance } from '../environment/chance.ts';
import type { MemberRun } from './member-run.ts';
import type { FaultPoints } from '../plan/fault-points.ts';
import { checkApplied } from './state-checks.ts';
import type { RunContext } from './run-context.ts';

/**
 * The delays, in milliseconds, before a member records its synced log index in its witness file, writes its applied
 * state to disk, and sends a new commit index to followers. They are shorter than in production, so that crashes hit
 * more of the intermediate states.
 */
const prompt = { witnessMs: 100, stateMs: 50, newsMs: 1 };

/** The parts of a machine from which a member's environment is built. */
export interface MachineContext {
  readonly name: string;
  /**
   * Returns the member's IDs. This is a function because a new member learns its ID only when it joins, before its
   * transport starts.
   */
  readonly membership: () => Membership;
  readonly volume: Volume;
  readonly drive: Drive;
  readonly chance: Chance;
  /** The random source for background activity on the disk, such as database compactions. */
  readonly background: Chance;
  readonly faultPoints: FaultPoints;
  readonly runContext: RunContext;
  /** Called when the member hits a fatal error. */
  readonly onFailure: (error: Error) => void;
}

export function createMemberEnvironment(run: MemberRun, host: MachineContext): MemberEnvironment {
  const { process } = run;
  const { volume, drive, faultPoints } = host;
  const { marks, metrics, segmentBytes } = host.runContext;
  const state = { process, volume, drive, marks, chance: host.background };
  return {
    clock: process.clock,
    randomness: host.chance.fork().randomness,
    logger: loggerOf(run, host),
    files: memberFilesOf(run, host),
    openDatabase: createDatabaseOpener({ ...state, onBatch: () => faultPoints.comes('stateWrite') }),
    diskSpace: { isLow: () => drive.isFull },
    openStateDirectory: (path) => createStateDirectory(state, path),
    endOfIteration: process.endOfIteration,
    soon: process.endOfIteration,
    clientBudget: new ClientBudget({ maxBytes: 32 * 1024 * 1024, clock: process.clock }),
    segmentBytes,
    lag: prompt,
    createRaft: (options) => (run.raft = observedRaft(options, run, host)),
    startTransport: (receiver) => startTransport(receiver, run, host),
    metrics,
    onFailure: (error) => {
      if (process.isAlive) process.after(0, () => host.onFailure(error));
    },
  };
}

function memberFilesOf(
  run: MemberRun,
  { volume, drive, faultPoints, runContext }: MachineContext,
): MemberEnvironment['files'] {
  const { marks, writesOnTheSpot } = runContext;
  return createSimulatedFiles({
    process: run.process,
    volume,
    drive,
    writesOnTheSpot,
    onUse: (what, path) => {
      if (what === 'writeNow') return marks.hit('entry written on the spot');
      if (what === 'write') faultPoints.comes(path.endsWith('.log') ? 'logWrite' : 'witnessWrite');
      if (path.endsWith('.log')) run.writesUnderWay += what === 'write' ? 1 : -1;
    },
  });
}

type RaftOptions = Parameters<NonNullable<MemberEnvironment['createRaft']>>[0];

function observedRaft(
  options: RaftOptions,
  run: MemberRun,
  { name, faultPoints, runContext }: MachineContext,
): ObservedRaft {
  const { checks, durable, ledger, marks, transition, trace, raftLimits } = runContext;
  return new ObservedRaft(
    { ...options, ...raftLimits },
    {
      who: name,
      checks,
      durable,
      ledger,
      marks,
      transition,
      note: (what) => trace.note(name, what),
      onApplied: (index) => checkApplied(name, { store: run.member?.machine.store, index }, runContext),
      onMoment: (moment) => faultPoints.comes(moment),
    },
  );
}

type Receiver = Parameters<MemberEnvironment['startTransport']>[0];

function startTransport(
  receiver: Receiver,
  run: MemberRun,
  host: MachineContext,
): ReturnType<MemberEnvironment['startTransport']> {
  const { faultPoints, runContext } = host;
  const { ports, marks } = runContext;
  const watched: Receiver = {
    ...receiver,
    async receiveSnapshot(transfer) {
      run.receivesSnapshot = true;
      faultPoints.comes('snapshot');
      try {
        await receiver.receiveSnapshot(transfer);
      } finally {
        run.receivesSnapshot = false;
      }
    },
  };
  const {
    clusterId,
    self: { id: self },
  } = host.membership();
  const end = { process: run.process, id: self, clusterId, receiver: watched };
  ports.listen(end);
  return startVirtualTransport({ self, end, ports, marks });
}

function loggerOf({ process }: MemberRun, { name, runContext: { marks, trace } }: MachineContext): Logger {
  const line = (message: string, fields?: LogFields): void => {
    if (!process.isAlive) return;
    /* oxlint-disable mechanisms/no-error-text -- counts log records, which have no codes */
    if (message.startsWith('truncated the unsynced tail')) marks.hit('log tail cut at a start');
    if (message === 'installed a snapshot') marks.hit('snapshot installed');
    /* oxlint-enable mechanisms/no-error-text */
    const reason = fields?.['reason'] ?? (fields?.['err'] === undefined ? undefined : errorMessageOf(fields['err']));
    trace.note(name, `log: ${message}${typeof reason === 'string' ? ` (${reason})` : ''}`);
  };
  const logger: Logger = { debug: () => undefined, info: line, warn: line, error: line, child: () => logger };
  return logger;
}
