/**
 * Derives the plan of a simulator run from its seed, before the run starts. The plan fixes the cluster, its options,
 * its environment and the fault rate.
 */
import { type StoreSettings, storeSettings } from '@flotilla/store-server';
import type { RaftOptions } from '@flotilla/raft';
import type { DriveSpeed } from '../disk/drive.ts';
import type { NetworkPlan } from '../network/network.ts';
import { Chance } from '../environment/chance.ts';
import type { FaultPoint } from './fault-points.ts';
import { type MembershipPlan, drawMembershipPlan } from './membership-plan.ts';
import { type ScenarioName, bendToScenario, drawScenario } from './scenario-names.ts';
import { type ProfileName, applyProfile, profileNames } from './profiles.ts';

export const faultNames = [
  'kill',
  'stop',
  'losePower',
  'losePowerOfAll',
  'pause',
  'partition',
  'partitionOneWay',
  'cutOff',
  'reject',
  'handOverAndCutOff',
  'campaign',
  'slowLink',
  'slowLinkFromLeader',
  'slowDisk',
  'stallDisk',
  'fullDisk',
  'failSync',
  'moveWallClock',
  'damage',
  'rollBack',
] as const;

export type FaultName = (typeof faultNames)[number];

/** The Raft options that limit how much data is sent, or returned for applying, at a time. */
export type RaftLimits = Pick<RaftOptions, 'maxMessageBytes' | 'maxInflightMessages' | 'maxCommittedBytes'>;

export interface Plan {
  readonly seed: number;
  readonly profile: ProfileName;
  readonly settings: readonly StoreSettings[];
  readonly network: NetworkPlan;
  /** The speed of each member's drive. */
  readonly driveSpeeds: readonly DriveSpeed[];
  /** The duration of one iteration of a member's event loop, in milliseconds. */
  readonly iterationMs: number;
  /** Maximum clock drift of a member, as a fraction of simulated time. */
  readonly drift: number;
  readonly segmentBytes: number;
  readonly raftLimits: RaftLimits;
  /** The kinds of fault to inject, with their relative weights. */
  readonly faults: readonly (readonly [weight: number, fault: FaultName])[];
  /** The typical time between two faults, in milliseconds. */
  readonly faultEveryMs: number;
  /** The minimum and maximum duration of a fault, in milliseconds. */
  readonly faultForMs: readonly [number, number];
  /** The fraction of faults that target the leader. */
  readonly leaderShare: number;
  /** The moments in a member's work at which it is crashed, with their relative weights. */
  readonly faultPoints: readonly (readonly [weight: number, moment: FaultPoint])[];
  readonly clients: number;
  readonly keys: number;
  /** Mean time between two operations of a client. */
  readonly thinkMs: number;
  /** The number of operations that a client sends in a row before it pauses. */
  readonly burst: number;
  readonly leases: number;
  /** The fraction of lease renewals that are sent to a member that believes it is the leader. */
  readonly renewalsAtLeader: number;
  readonly watchers: number;
  /** The number of clients that compete for a lock. */
  readonly locks: number;
  /** The number of clients that campaign through the Election service. */
  readonly candidates: number;
  /** The plan of membership changes, or undefined if the membership stays fixed. */
  readonly membership: MembershipPlan | undefined;
  readonly scenario: ScenarioName | undefined;
  /** If true, clients try to renew their leases at a deposed leader that still believes it leads. */
  readonly seeksDeposed: boolean;
  /** If true, followers write a single entry synchronously, as they do in production on a fast disk. */
  readonly writesOnTheSpot: boolean;
  /** If true, authentication is enabled during the run and permissions keep changing. */
  readonly hasUsers: boolean;
  /** If true, the storage quota is so small that the store sometimes runs out of space. */
  readonly hasLittleSpace: boolean;
  /** The fraction of responses to clients that are lost. */
  readonly lostAnswers: number;
  /**
   * The number of acknowledged operations that the safety phase (the part of the run with faults) must reach.
   * `safetyMs` is the minimum duration of that phase.
   */
  readonly operations: number;
  readonly safetyMs: number;
}

export function drawPlan(seed: number, chance: Chance): Plan {
  const membership = drawMembershipPlan(Chance.about(seed, 'membership'), Chance.about(seed, 'disks of members'));
  const even = drawEvenPlan(seed, chance, membership);
  const mayStarve = even.settings.length >= 3 && !membership;
  if (mayStarve && Chance.about(seed, 'crowded machines').happens(0.08)) return applyProfile(even, 'starved', chance);
  // A fault profile, which biases the run toward one kind of trouble, is chosen only with at least three members,
  // because a leader can be replaced only if the other members form a majority.
  const profile = even.settings.length >= 3 && chance.happens(0.6) ? chance.pick(profileNames) : 'even';
  const bent = applyProfile(even, profile, chance);
  const plan = bent.seeksDeposed && profile === 'deposed leaders' ? seeking(bent) : bent;
  const scenario = drawScenario(plan, Chance.about(seed, 'plot'));
  return bendToScenario(membership ? changing(plan, membership) : plan, scenario);
}

/**
 * Adapts a simulation plan so that lease renewals are likely to reach a leader that has been deposed. Leaders are
 * paused for a long time, and faults are infrequent, because every leader change would extend the leases.
 */
function seeking(plan: Plan): Plan {
  const faults: Plan['faults'] = [
    [3, 'pause'],
    [1, 'handOverAndCutOff'],
    [1, 'reject'],
  ];
  return { ...plan, faults, faultEveryMs: 1500, faultForMs: [1000, 2500], leaderShare: 1 };
}

/**
 * Adapts a plan for a run with membership changes:
 * - Only the membership client causes disk loss, because it knows which member the cluster can spare.
 * - No disk is too slow for an election, because any member may end up being needed for every majority.
 * - Members also crash during a membership change.
 */
function changing(plan: Plan, { disks }: MembershipPlan): Plan {
  const faults = plan.faults.filter(([, fault]) => fault !== 'damage' && fault !== 'rollBack');
  const faultPoints = [...plan.faultPoints, [4, 'reconfiguration'] as const];
  const usual = plan.driveSpeeds.at(-1) as DriveSpeed;
  const first = disks === 'slow' ? slowButElecting(plan) : usual;
  const driveSpeeds = plan.driveSpeeds.map((_, i) => (i === 0 ? first : usual));
  // Runs with disk loss get a longer fault-injection phase, because they must wait for moments at which a member's disk
  // can be lost without endangering the quorum.
  const safetyMs = disks === 'lost' ? 15_000 : plan.safetyMs;
  return {
    ...plan,
    driveSpeeds,
    safetyMs,
    faults: [...faults, [2, 'kill'], [2, 'losePower'], [2, 'cutOff']],
    faultPoints,
  };
}

/**
 * Returns the speed of a drive that is slow, but still lets two voters elect a leader: both votes become durable before
 * the next election starts.
 */
export function slowButElecting({ driveSpeeds, settings }: Pick<Plan, 'driveSpeeds' | 'settings'>): DriveSpeed {
  const { writeMs, syncMs } = driveSpeeds.at(-1) as DriveSpeed;
  const { heartbeatMs, electionTicks } = settings[0] as StoreSettings;
  return { writeMs, syncMs: Math.max(syncMs, (heartbeatMs * electionTicks) / 10) };
}

function drawEvenPlan(seed: number, chance: Chance, membership: MembershipPlan | undefined): Plan {
  const drawnSize = chance.pickWeighted([
    [1, 1],
    [1, 2],
    [8, 3],
    [1, 4],
    [5, 5],
    [1, 6],
    [1, 7],
  ]);
  const size = membership?.size ?? drawnSize;
  const hasLittleSpace = chance.happens(0.15);
  const driveSpeed = { writeMs: chance.magnitude(0.01, 0.5), syncMs: chance.magnitude(0.1, 10) };
  const clients = chance.within(4, 12);
  const faults = chance
    .shuffle(faultNames)
    .slice(0, chance.within(4, faultNames.length))
    .map((fault) => [chance.magnitude(1, 10), fault] as const);
  // A single-member cluster gets extra kills, because nothing else causes a new election there.
  if (size === 1) faults.push([10, 'kill']);
  return {
    seed,
    profile: 'even',
    settings: drawSettings(size, { hasLittleSpace, membership }, chance),
    network: {
      manner: chance.happens(0.5) ? 'streams' : 'parcels',
      latencyMs: chance.magnitude(0.1, 10),
      lossShare: chance.happens(0.5) ? chance.magnitude(0.001, 0.1) : 0,
      doubleShare: chance.happens(0.5) ? chance.magnitude(0.001, 0.1) : 0,
    },
    driveSpeeds: Array.from({ length: size }, () => driveSpeed),
    iterationMs: chance.magnitude(0.01, 0.3),
    drift: chance.happens(0.5) ? chance.magnitude(0.0001, 0.02) : 0,
    segmentBytes: Math.floor(chance.magnitude(4096, 1024 * 1024)),
    raftLimits: chance.happens(0.5) ? drawRaftLimits(chance) : {},
    faults,
    faultEveryMs: chance.magnitude(300, 2000),
    faultForMs: [50, 3000],
    leaderShare: 0.5,
    faultPoints: [
      [4, 'logWrite'],
      [1, 'witnessWrite'],
      [1, 'stateWrite'],
      [1, 'vote'],
      [1, 'election'],
      [1, 'truncation'],
      [1, 'snapshot'],
      [1, 'install'],
    ],
    clients,
    keys: chance.within(3, 16),
    // The think time gives a total of 100 to 500 operations per second, regardless of how fast the members are.
    thinkMs: chance.magnitude(2, 10) * clients,
    burst: chance.within(1, 20),
    leases: chance.within(1, 3),
    renewalsAtLeader: 0.5,
    watchers: chance.within(1, 4),
    locks: chance.pick([0, 0, 2, 3]),
    candidates: Chance.about(seed, 'elections').pick([0, 0, 0, 2, 3]),
    membership,
    scenario: undefined,
    seeksDeposed: Chance.about(seed, 'renewals').happens(0.3),
    writesOnTheSpot: Chance.about(seed, 'writes on the spot').happens(0.25),
    hasUsers: chance.happens(0.25),
    hasLittleSpace,
    lostAnswers: chance.happens(0.5) ? chance.magnitude(0.001, 0.03) : 0,
    operations: 1000,
    safetyMs: 5000,
  };
}

/** Picks random Raft limits that are small enough to split data that would normally fit in one message. */
function drawRaftLimits(chance: Chance): RaftLimits {
  return {
    maxMessageBytes: Math.floor(chance.magnitude(50, 5000)),
    maxInflightMessages: chance.within(1, 16),
    maxCommittedBytes: Math.floor(chance.magnitude(50, 5000)),
  };
}

function drawSettings(
  size: number,
  { hasLittleSpace, membership }: Pick<Plan, 'hasLittleSpace' | 'membership'>,
  chance: Chance,
): StoreSettings[] {
  const heartbeatMs = chance.pick([20, 50, 50, 100, 100]);
  const peerUrl = (i: number): string => `http://127.0.0.1:${2380 + i}`;
  const names = Array.from({ length: size }, (_, i) => `m${i + 1}`);
  const shared = {
    'initial-cluster': names.map((name, i) => `${name}=${peerUrl(i)}`).join(','),
    'heartbeat-interval': heartbeatMs,
    'election-timeout': heartbeatMs * chance.within(5, 10),
    'snapshot-count': Math.floor(chance.magnitude(20, 2000)),
    'snapshot-catchup-entries': Math.floor(chance.magnitude(1, 200)),
    'watch-progress-notify-interval': `${chance.pick([100, 300, 1000])}ms`,
    'pre-vote': chance.happens(0.8),
    'max-learners': membership?.maxLearners ?? 1,
    'strict-reconfig-check': membership?.isStrict ?? true,
    ...(hasLittleSpace && { 'quota-backend-bytes': 10_000 }),
  };
  return names.map((name, i) => ({
    ...storeSettings({
      name,
      'data-dir': `/${name}`,
      // The second member has no value cache, so that it reads every value from its stored pages.
      ...(i === 1 && { 'value-cache-bytes': 0 }),
      'listen-peer-urls': [peerUrl(i)],
      'initial-advertise-peer-urls': [peerUrl(i)],
      ...shared,
    }),
    // Clients are identified by their certificates. The simulated network passes a certificate without using TLS.
    clientCertAuth: true,
  }));
}
