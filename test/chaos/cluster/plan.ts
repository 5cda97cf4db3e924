/** Draws the faults of a round from its seed. */
import { type Randomness, assert, seededRandomness } from '@flotilla/base';
import { type MachineName, machineNames, serverNames } from './fleet.ts';
import type { Sickness } from './sickness.ts';

/** These last for a time and are then healed. Two can overlap. */
const outageKinds = ['power', 'partition', 'kill', 'pause', 'disk', 'one-way', 'clock', 'blackout'] as const;
/** An administrator carries these out. */
const operationKinds = ['leave', 'remove', 'restore', 'recover'] as const;

/** An administrator works on the database's volume, and a fault hits while the command runs. */
const volumeKinds = ['move', 'backup', 'destroy'] as const;

/** A machine stays up, but is sick for long enough that `flotilla status` must say why. */
const sicknessKinds = ['slow', 'full', 'flush', 'port'] as const;

export const faultKinds = [...outageKinds, ...operationKinds, ...volumeKinds, ...sicknessKinds];
export type FaultKind = (typeof faultKinds)[number];

export type Component = 'supervisor' | 'agent' | 'control-plane' | 'brain';

export type Outage = { readonly seconds: number } & (
  | { readonly kind: 'power' | 'pause' | 'disk'; readonly machine: MachineName }
  | { readonly kind: 'blackout' }
  /** `one-way` drops the packets from `side` to the other machines. */
  | { readonly kind: 'partition' | 'one-way'; readonly side: readonly MachineName[] }
  | { readonly kind: 'clock'; readonly machine: MachineName; readonly shiftSeconds: number }
  | { readonly kind: 'kill'; readonly machine: MachineName; readonly components: readonly Component[] }
);

/** A command is hit `afterMs` after it has printed this many lines, unless it has finished by then. */
export interface Interruption {
  readonly by: 'SIGINT' | 'SIGKILL' | 'power';
  readonly lines: number;
  readonly afterMs: number;
}

export interface Replacement {
  /** `leave` runs on the machine; `node remove` runs on a server while the machine is off. It then joins again. */
  readonly kind: 'leave' | 'remove';
  readonly machine: MachineName;
  readonly removal: Interruption;
  readonly join: Interruption;
  /** Whether an interrupted join is undone by `leave` before it is repeated. */
  readonly undoesJoin: boolean;
}

/** All servers are lost, or all but this one. The cluster starts over from it. */
export interface Disaster {
  readonly kind: 'restore' | 'recover';
  readonly machine: MachineName;
}

/** The machines that take part in a volume command. Which machine plays which part depends on where the volume is by then. */
export type Participant = 'source' | 'target' | 'operator';

/**
 * `move` moves the database's volume, and `backup` backs up the cluster. `destroy` destroys the database's machine with its disk, and
 * restores the volume on another one.
 */
export interface VolumeOperation {
  readonly kind: (typeof volumeKinds)[number];
  /** Chooses the target among the four machines that do not have the volume. */
  readonly targetIndex: number;
  /** A signal goes to the command. Any other fault hits `victim`, and lasts for `seconds`. */
  readonly fault: 'SIGINT' | 'SIGKILL' | 'power' | 'partition' | 'pause' | 'disk' | 'kill';
  readonly victim: Participant;
  readonly seconds: number;
  /** The fault begins `afterMs` after the command has printed this many lines. */
  readonly lines: number;
  readonly afterMs: number;
}

export type Plan =
  | Replacement
  | Disaster
  | VolumeOperation
  | { readonly kind: 'sickness'; readonly sickness: Sickness & { readonly machine: MachineName } }
  | { readonly kind: 'outages'; readonly outages: readonly Outage[] };

const day = 86_400;

/** Consecutive seeds take the kinds in turn, so that nineteen rounds have them all. */
export function planRound(seed: number): Plan {
  const random = seededRandomness(seed);
  const kind = faultKindForSeed(seed);
  if (kind === 'restore' || kind === 'recover') return { kind, machine: pick(random, serverNames) };
  if (kind === 'move' || kind === 'backup' || kind === 'destroy') return drawVolumeOperation(random, kind);
  const machine = pick(random, machineNames);
  if (kind === 'slow' || kind === 'full' || kind === 'flush') return { kind: 'sickness', sickness: { kind, machine } };
  if (kind === 'port') {
    const ports = serverNames.some((name) => name === machine)
      ? ([4789, 6443, 10250] as const)
      : ([4789, 10250] as const);
    return { kind: 'sickness', sickness: { kind, port: pick(random, ports), machine } };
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
  // Shorter than an election, than a node's grace period, and longer than both together.
  const seconds = pick(random, [1, 5, 12, 28]);
  switch (kind) {
    case 'power':
    case 'pause':
    case 'disk':
      return { kind, machine, seconds };
    case 'blackout':
      return { kind, seconds: 1 };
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
        ? ['supervisor', 'agent', 'control-plane', 'brain']
        : ['supervisor', 'agent'];
      return { kind, machine, components: [pick(random, all), pick(random, all), pick(random, all)], seconds };
    }
  }
}

function drawVolumeOperation(random: Randomness, kind: VolumeOperation['kind']): VolumeOperation {
  // A backup has no target, and the source of a restore has been destroyed.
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
