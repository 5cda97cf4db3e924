/**
 * Fault profiles. Each profile biases a seed's plan toward a kind of trouble that an even mix of faults rarely
 * produces. A seed has at most one profile.
 */
import type { Chance } from '../environment/chance.ts';
import type { FaultPoint } from './fault-points.ts';
import type { FaultName, Plan } from './plan.ts';

/** The profiles among which a seed chooses. The profile `starved` has its own random source. */
export const profileNames = [
  'even',
  'deposed leaders',
  'laggards',
  'restarts',
  'truncations',
  'compactions',
  'one slow disk',
  'overtaking',
] as const;

export type ProfileName = (typeof profileNames)[number] | 'starved';

type Bend = (plan: Plan, chance: Chance) => Partial<Plan>;

const weights = (faults: Partial<Record<FaultName, number>>): Plan['faults'] =>
  Object.entries(faults).map(([fault, weight]) => [weight, fault as FaultName]);

/** Returns fault point weights that favor the `preferred` points over the default ones. */
function preferring(preferred: readonly FaultPoint[]): Plan['faultPoints'] {
  return [
    ...preferred.map((moment) => [4, moment] as const),
    ...(['logWrite', 'witnessWrite', 'stateWrite', 'vote', 'election'] as const).map((moment) => [1, moment] as const),
  ];
}

const bends: Readonly<Record<ProfileName, Bend>> = {
  even: () => ({}),

  /**
   * This profile produces leaders that have been replaced but do not know it yet, while clients keep sending requests
   * to them.
   */
  'deposed leaders': ({ settings, network, clients }, chance) => ({
    settings: settings.map((one) => ({ ...one, heartbeatMs: 20 })),
    faults: weights({ pause: 3, reject: 4, handOverAndCutOff: 3, cutOff: 1, partitionOneWay: 1 }),
    faultEveryMs: chance.magnitude(200, 800),
    faultForMs: [200, 3000],
    leaderShare: 0.9,
    network: { ...network, latencyMs: chance.magnitude(0.1, 2) },
    thinkMs: 3 * clients,
    renewalsAtLeader: 0.9,
    leases: 3,
  }),

  /** This profile makes messages reach one member much later than the other members. */
  laggards: ({ network, clients }, chance) => ({
    faults: weights({ slowLink: 6, slowLinkFromLeader: 12, partitionOneWay: 1, kill: 1, losePower: 1 }),
    faultEveryMs: chance.magnitude(200, 600),
    faultForMs: [500, 3000],
    network: { ...network, latencyMs: chance.magnitude(0.2, 1) },
    thinkMs: 3 * clients,
  }),

  /** This profile crashes members during elections, and restarts them before the other members notice. */
  restarts: (_plan, chance) => ({
    faults: weights({ kill: 4, losePower: 6, campaign: 4, losePowerOfAll: 1, stop: 1 }),
    faultEveryMs: chance.magnitude(50, 300),
    faultForMs: [1, 60],
    faultPoints: preferring(['vote', 'election', 'witnessWrite']),
  }),

  /**
   * This profile partitions leaders that have unreplicated entries, so that those entries are truncated when the old
   * leader rejoins.
   */
  truncations: ({ clients }, chance) => ({
    faults: weights({ cutOff: 6, partition: 2, reject: 3, losePower: 4, kill: 2 }),
    faultEveryMs: chance.magnitude(150, 500),
    faultForMs: [100, 1500],
    leaderShare: 0.8,
    thinkMs: 3 * clients,
    faultPoints: preferring(['truncation']),
  }),

  /** This profile keeps logs short, so that a member that was down needs a snapshot to catch up. */
  compactions: (plan, chance) => ({
    settings: plan.settings.map((settings) => ({ ...settings, snapshotCount: 20, catchUpEntries: 1 })),
    segmentBytes: 4096,
    faults: weights({ losePower: 5, kill: 4, cutOff: 4, losePowerOfAll: 2, slowDisk: 1, stop: 1 }),
    leaderShare: 0.6,
    faultEveryMs: chance.magnitude(200, 600),
    faultForMs: [200, 2000],
    faultPoints: preferring(['install', 'snapshot', 'stateWrite']),
  }),

  /** This profile gives one member a slow disk, so that its durable state lags far behind its state in memory. */
  'one slow disk': ({ driveSpeeds }, chance) => ({
    driveSpeeds: driveSpeeds.map(({ writeMs, syncMs }, i) => ({
      writeMs,
      syncMs: i === 0 ? 100 + 50 * syncMs : syncMs,
    })),
    faults: weights({ losePower: 6, kill: 1, stallDisk: 2, slowDisk: 1, losePowerOfAll: 2 }),
    faultEveryMs: chance.magnitude(200, 800),
    faultForMs: [10, 500],
    faultPoints: preferring(['stateWrite', 'logWrite']),
  }),

  /** This profile delays, duplicates and reorders messages. */
  overtaking: ({ network }, chance) => ({
    network: { ...network, manner: 'parcels', latencyMs: chance.magnitude(1, 20), lossShare: 0.03, doubleShare: 0.2 },
    faults: weights({ slowLink: 6, kill: 1, losePower: 1, cutOff: 2, partition: 1 }),
    faultEveryMs: chance.magnitude(200, 800),
  }),

  /** This profile starves the members of CPU time (`run/starvation.ts`). Its network loses nothing by itself. */
  starved: ({ settings, network, clients }, chance) => ({
    settings: settings.map((one) => ({ ...one, heartbeatMs: 20, electionTicks: 10 })),
    network: { ...network, latencyMs: chance.magnitude(0.1, 1), lossShare: 0 },
    faults: weights({ kill: 3, losePower: 3, cutOff: 3, partition: 1, campaign: 1, slowDisk: 1 }),
    faultEveryMs: chance.magnitude(150, 400),
    faultForMs: [100, 2000],
    thinkMs: 10 * clients,
    safetyMs: 19_000,
  }),
};

export function applyProfile(plan: Plan, profile: ProfileName, chance: Chance): Plan {
  return { ...plan, ...bends[profile](plan, chance), profile };
}
