/** Chooses a seed's scenario, and adapts the plan to it. See `run/scenarios.ts`. */
import type { Chance } from '../environment/chance.ts';
import type { Plan } from './plan.ts';

const scenarioNames = [
  'suffix replaced on a slow disk',
  'suffix behind a snapshot',
  'proposals of an earlier term',
  'renewal after a pause',
  'newcomers lose power',
  'the last voter loses power',
] as const;

export type ScenarioName = (typeof scenarioNames)[number];

/**
 * Picks a scenario for about a quarter of the seeds. The last two scenarios require membership changes, and the
 * others require at least three members. A changing cluster that starts with two members always gets a scenario.
 */
export function drawScenario({ membership, settings }: Plan, chance: Chance): ScenarioName | undefined {
  if (!chance.happens(0.25)) return membership?.size === 2 ? 'the last voter loses power' : undefined;
  if (membership) return 'newcomers lose power';
  return settings.length >= 3 ? chance.pick(scenarioNames.slice(0, -2)) : undefined;
}

type Bend = (plan: Plan) => Partial<Plan>;

const bends: Readonly<Record<ScenarioName, Bend>> = {
  'suffix replaced on a slow disk': ({ thinkMs, clients }) => ({ thinkMs: Math.min(thinkMs, 4 * clients) }),
  'suffix behind a snapshot': ({ settings, thinkMs, clients }) => ({
    settings: settings.map((one) => ({ ...one, snapshotCount: 20, catchUpEntries: 1 })),
    thinkMs: Math.min(thinkMs, 4 * clients),
  }),
  'proposals of an earlier term': ({ network }) => ({
    network: { ...network, manner: 'parcels', doubleShare: 0.8 },
  }),
  // This scenario shortens the election timeout, because elections must be fast compared with the leader's lease
  // checkpoint interval.
  'renewal after a pause': ({ settings }) => ({
    settings: settings.map((one) => ({ ...one, heartbeatMs: 20, electionTicks: 5 })),
    leases: 3,
    seeksDeposed: true,
  }),
  'newcomers lose power': () => ({}),
  'the last voter loses power': () => ({}),
};

export function bendToScenario(plan: Plan, scenario: ScenarioName | undefined): Plan {
  return scenario ? { ...plan, ...bends[scenario](plan), scenario } : plan;
}
