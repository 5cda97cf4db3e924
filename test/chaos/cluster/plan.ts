/** Derives the faults of a chaos round from the round's seed. */
import { type Randomness, assert, seededRandomness } from '@flotilla/base';
import { type MachineName, behindNat, machineNames, serverNames } from './fleet.ts';
import type { Sickness } from './sickness.ts';

/** The kinds of outage. An outage lasts for some seconds and is then repaired. Two outages can overlap. */
const outageKinds = ['power', 'partition', 'kill', 'pause', 'disk', 'one-way', 'clock', 'blackout', 'nat'] as const;
/** The kinds of round in which an administrator runs a command that changes or rebuilds the cluster. */
const operationKinds = ['leave', 'remove', 'restore', 'recover'] as const;

/**
 * The kinds of round in which an administrator runs a command on the database's volume, and a fault is injected during
 * that command.
 */
const volumeKinds = ['move', 'backup', 'destroy'] as const;

/**
 * The kinds of "sickness": a machine stays up but is degraded, for long enough that `flotilla status` must report the
 * cause.
 */
const sicknessKinds = ['slow', 'full', 'flush', 'port'] as const;

const mistakeKinds = ['delete-claim', 'delete-namespace', 'wrong-backup', 'fill-claim'] as const;

export const faultKinds = [...outageKinds, ...operationKinds, ...volumeKinds, ...sicknessKinds, ...mistakeKinds];
export type FaultKind = (typeof faultKinds)[number];

export type Component = 'supervisor' | 'agent' | 'control-plane' | 'store';

export type Outage = { readonly seconds: number } & (
  | { readonly kind: 'power' | 'pause' | 'disk'; readonly machine: MachineName }
  | { readonly kind: 'blackout' }
  /** The NAT router forgets its mappings, and may have another public address for as long as the outage lasts. */
  | { readonly kind: 'nat'; readonly change: 'mappings' | 'address' }
  /** `one-way` drops the packets from `side` to the other machines. */
  | { readonly kind: 'partition' | 'one-way'; readonly side: readonly MachineName[] }
  | { readonly kind: 'clock'; readonly machine: MachineName; readonly shiftSeconds: number }
  | { readonly kind: 'kill'; readonly machine: MachineName; readonly components: readonly Component[] }
);

/**
 * Describes how and when a command is interrupted: `afterMs` milliseconds after it has printed `lines` lines, unless it
 * has finished by then.
 */
export interface Interruption {
  readonly by: 'SIGINT' | 'SIGKILL' | 'power';
  readonly lines: number;
  readonly afterMs: number;
}

export interface Replacement {
  /**
   * How the machine is removed before it joins again: `leave` runs on the machine itself, and `node remove` runs on a
   * server while the machine is powered off.
   */
  readonly kind: 'leave' | 'remove';
  readonly machine: MachineName;
  readonly removal: Interruption;
  readonly join: Interruption;
  /** True if an interrupted join is undone with `flotilla leave` before the join is repeated. */
  readonly undoesJoin: boolean;
}

/**
 * The loss of all servers (`restore`), or of all servers except `machine` (`recover`). The cluster is rebuilt starting
 * from `machine`.
 */
export interface Disaster {
  readonly kind: 'restore' | 'recover';
  readonly machine: MachineName;
}

/**
 * The roles that machines play in a volume command. Which machine has which role depends on where the volume is when
 * the round starts.
 */
export type Participant = 'source' | 'target' | 'operator';

/**
 * A command on the database's volume, and the fault that is injected during it. `move` moves the volume, and `backup`
 * backs up the cluster. `destroy` destroys the database's machine with its disk, and restores the volume on another
 * machine.
 */
export interface VolumeOperation {
  readonly kind: (typeof volumeKinds)[number];
  /** The index of the target machine among the four machines that do not have the volume. */
  readonly targetIndex: number;
  /**
   * The fault to inject. A signal is sent to the command. Any other fault affects the `victim` machine and lasts for
   * `seconds`.
   */
  readonly fault: 'SIGINT' | 'SIGKILL' | 'power' | 'partition' | 'pause' | 'disk' | 'kill';
  readonly victim: Participant;
  readonly seconds: number;
  /** The fault is injected `afterMs` milliseconds after the command has printed this many lines. */
  readonly lines: number;
  readonly afterMs: number;
}

export type Mistake = (typeof mistakeKinds)[number];

export type Plan =
  | { readonly kind: 'mistake'; readonly mistake: Mistake }
  | Replacement
  | Disaster
  | VolumeOperation
  | { readonly kind: 'sickness'; readonly sickness: Sickness & { readonly machine: MachineName } }
  | { readonly kind: 'outages'; readonly outages: readonly Outage[] };

const isMistake = (kind: FaultKind): kind is Mistake => mistakeKinds.some((one) => one === kind);

const day = 86_400;

/**
 * Returns the plan of the round with the given seed. Consecutive seeds cycle through the kinds of fault, so 24
 * rounds cover all kinds.
 */
export function planRound(seed: number): Plan {
  const random = seededRandomness(seed);
  const kind = faultKindForSeed(seed);
  if (isMistake(kind)) return { kind: 'mistake', mistake: kind };
  if (kind === 'restore' || kind === 'recover') return { kind, machine: pick(random, serverNames) };
  if (kind === 'move' || kind === 'backup' || kind === 'destroy') return drawVolumeOperation(random, kind);
  const machine = pick(random, machineNames);
  if (kind === 'slow' || kind === 'full' || kind === 'flush') return { kind: 'sickness', sickness: { kind, machine } };
  if (kind === 'port') {
    const ports = serverNames.some((name) => name === machine)
      ? ([10244, 6443, 10250] as const)
      : ([10244, 10250] as const);
    // A worker behind NAT has no open port to block.
    const victim = machine === behindNat ? 'w' : machine;
    return { kind: 'sickness', sickness: { kind, port: pick(random, ports), machine: victim } };
  }
  if (kind === 'leave' || kind === 'remove') {
    const removal = drawInterruption(random, kind === 'leave' ? 4 : 1);
    return { kind, machine, removal, join: drawInterruption(random, 9), undoesJoin: random.next() < 0.3 };
  }
  const first = drawOutage(random, kind, machine);
  if (kind === 'blackout' || random.next() < 0.5) return { kind: 'outages', outages: [first] };
  const [kinds, others] = [
    outageKinds.filter((one) => one !== 'blackout'),
    machineNames.filter((one) => one !== machine),
  ];
  return { kind: 'outages', outages: [first, drawOutage(random, pick(random, kinds), pick(random, others))] };
}

export function faultKindForSeed(seed: number): FaultKind {
  return faultKinds[seed % faultKinds.length] ?? 'power';
}

function drawOutage(random: Randomness, kind: Outage['kind'], machine: MachineName): Outage {
  // The durations cover three cases: an outage shorter than a leader election, one shorter than a node's grace period,
  // and one longer than both together.
  const seconds = pick(random, [1, 5, 12, 28]);
  switch (kind) {
    case 'power':
    case 'pause':
    case 'disk':
      return { kind, machine, seconds };
    case 'blackout':
      return { kind, seconds: 1 };
    case 'nat':
      return { kind, change: pick(random, ['mappings', 'address'] as const), seconds };
    case 'partition':
    case 'one-way': {
      const few = [...new Set([machine, pick(random, machineNames)])];
      return { kind, side: random.next() < 0.5 ? few : machineNames.filter((one) => !few.includes(one)), seconds };
    }
    case 'clock':
      return {
        kind,
        machine,
        shiftSeconds: pick(random, [60, 3_600, 2 * day, 400 * day]) * pick(random, [1, -1]),
        seconds,
      };
    case 'kill': {
      const isServer = serverNames.some((name) => name === machine);
      const all: readonly Component[] = isServer
        ? ['supervisor', 'agent', 'control-plane', 'store']
        : ['supervisor', 'agent'];
      return { kind, machine, components: [pick(random, all), pick(random, all), pick(random, all)], seconds };
    }
  }
}

function drawVolumeOperation(random: Randomness, kind: VolumeOperation['kind']): VolumeOperation {
  // A fault cannot hit every participant: a backup has no target machine, and for `destroy` the source machine is
  // already destroyed.
  const victims: Readonly<Record<typeof kind, readonly Participant[]>> = {
    move: ['source', 'target', 'operator'],
    backup: ['source', 'operator'],
    destroy: ['target', 'operator'],
  };
  return {
    kind,
    targetIndex: Math.floor(random.next() * (machineNames.length - 1)),
    fault: pick(random, ['SIGINT', 'SIGKILL', 'power', 'power', 'partition', 'pause', 'disk', 'kill'] as const),
    victim: pick(random, victims[kind]),
    seconds: pick(random, [1, 5, 12]),
    lines: 1 + Math.floor(random.next() * 3),
    afterMs: Math.floor(random.next() ** 2 * 2_000),
  };
}

function drawInterruption(random: Randomness, maxLines: number): Interruption {
  const by = pick(random, ['SIGINT', 'SIGKILL', 'power'] as const);
  return { by, lines: Math.floor(random.next() * (maxLines + 1)), afterMs: Math.floor(random.next() ** 2 * 1_000) };
}

export function pick<T>(random: Randomness, choices: readonly T[]): T {
  const choice = choices[Math.floor(random.next() * choices.length)];
  assert(choice !== undefined, 'there is a choice');
  return choice;
}

export function planText(plan: Plan): string {
  if (plan.kind === 'outages') return plan.outages.map(outageText).join(' + ');
  if (plan.kind === 'mistake') return plan.mistake;
  if (plan.kind === 'sickness') return Object.values(plan.sickness).join(' ');
  if ('fault' in plan) {
    const fault = plan.fault.startsWith('SIG')
      ? plan.fault
      : `${plan.fault} of the ${plan.victim} for ${plan.seconds} s`;
    return `${plan.kind} (${fault}, ${plan.afterMs} ms after line ${plan.lines})`;
  }
  if (!('join' in plan)) return `${plan.kind} on ${plan.machine}`;
  const hit = ({ by, lines, afterMs }: Interruption): string => `${by} ${afterMs} ms after line ${lines}`;
  return `${plan.kind} ${plan.machine} (${hit(plan.removal)}), join (${hit(plan.join)}${plan.undoesJoin ? ', undone' : ''})`;
}

function outageText({ seconds, ...what }: Outage): string {
  return `${Object.values(what).join(' ')} for ${seconds} s`;
}
