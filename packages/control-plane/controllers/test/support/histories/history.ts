/**
 * Runs controllers through random histories. A history is a sequence of user edits and of faults that can occur between
 * a controller and the API server. After the faults stop and the cluster has settled, the invariant of the subject
 * under test must hold. A failing history is shrunk and printed as a list of steps.
 */
import { seed as firstSeed } from '@flotilla/base/test/support/test-run';
import type { ControllerSettings } from '@flotilla/controllers';
import fc from 'fast-check';
import { pick } from './edits.ts';
import { leanTransport } from './lean-transport.ts';
import { leaseTtlMs } from './quiet-elections.ts';
import { type Environment, createEnvironment } from './environment.ts';

export interface Subject {
  readonly name: string;
  /** The controllers to run, by their names in `--controllers`. */
  readonly controllers: readonly string[];
  readonly nodes: number;
  /** Returns the settings for the controllers. It is called once per history. */
  settings?(): Partial<ControllerSettings> | Promise<Partial<ControllerSettings>>;
  /** True if reconciles do real asynchronous work, such as disk I/O or signing. */
  readonly worksOutside?: boolean;
  /**
   * The duration of the nodes' Leases, which determines how often they send heartbeats. Default: so long that no
   * heartbeats are sent.
   */
  readonly leaseDurationSeconds?: number;
  /** Creates the objects that exist before the first step. */
  arrange(environment: Environment): Promise<unknown>;
  /**
   * The edits that a history can make, by name. Each simulates an action of a user or a machine. `dice` is a large
   * random number from which the edit derives its choices.
   */
  readonly edits: Readonly<Record<string, (environment: Environment, dice: number) => Promise<unknown>>>;
  /** Checks the invariant after the cluster has settled, and returns a message for each violation. */
  problems(environment: Environment): Promise<readonly string[]>;
  /** How long to let the cluster settle after the last step, in milliseconds. Default: 3 minutes. */
  readonly restMs?: number;
  /** Regression cases: histories that violated the invariant in the past. Every run starts with them. */
  readonly known?: readonly (readonly Step[])[];
}

const faults = [
  'depose the leader',
  'stop a manager',
  'kill a manager',
  'kill the leader at a write',
  'lose a watch',
  'delay a watch',
  'lose events',
  'conflicts',
  'lost answers',
] as const;
type Fault = (typeof faults)[number];

export interface Step {
  readonly act: string;
  readonly dice: number;
  readonly thenMs: number;
}

export interface Extent {
  readonly histories: number;
  /** Maximum number of steps in a history. */
  readonly steps: number;
}

export async function checkHistories(subject: Subject, { histories, steps: most }: Extent): Promise<void> {
  const property = fc.asyncProperty(fc.nat(), stepsOf(subject, most), async (seed, steps) => {
    const problems = await live(subject, seed, steps);
    if (problems.length > 0) throw new Error(problems.join('; '));
  });
  const examples = (subject.known ?? []).map((steps): [number, Step[]] => [0, [...steps]]);
  await fc.assert(property, { numRuns: histories, examples, seed: firstSeed });
}

function stepsOf({ edits }: Subject, most: number): fc.Arbitrary<Step[]> {
  const edit = fc.constantFrom(...Object.keys(edits));
  const act = fc.oneof({ weight: 3, arbitrary: edit }, fc.constantFrom<string>(...faults));
  const step = fc.record({ act, dice: fc.nat(1_000_000), thenMs: fc.constantFrom(0, 10, 100, 1000, 4000) });
  return fc.array(step, { minLength: 1, maxLength: most });
}

async function live(subject: Subject, seed: number, steps: readonly Step[]): Promise<readonly string[]> {
  const { controllers, nodes, leaseDurationSeconds = 40_000, restMs = 180_000, worksOutside = false } = subject;
  const settings = (await subject.settings?.()) ?? {};
  const environment = await createEnvironment({
    seed,
    controllers,
    nodes,
    settings,
    leaseDurationSeconds,
    worksOutside,
    through: leanTransport,
  });
  try {
    await subject.arrange(environment);
    for (const step of steps) {
      await take(subject, environment, step);
      await environment.clock.advance(step.thenMs);
    }
    environment.server.history.releaseWatches();
    environment.disturb('kill', 0);
    environment.disturb('conflict', 0);
    environment.disturb('lost answer', 0);
    await environment.clock.advance(restMs);
    return [...(await subject.problems(environment)), ...environment.crashes];
  } finally {
    await environment.close();
  }
}

async function take({ edits }: Subject, environment: Environment, { act, dice }: Step): Promise<void> {
  const { history } = environment.server;
  const edit = edits[act];
  if (edit) return void (await edit(environment, dice));
  switch (act as Fault) {
    case 'depose the leader':
      return environment.deposeLeader();
    case 'stop a manager':
      return await environment.restartManager(dice, 'stop');
    case 'kill a manager':
      await environment.restartManager(dice, 'kill');
      // In two of three cases, wait until the killed manager's lease has expired. In the third, the next steps may run
      // while there is no leader.
      return await environment.clock.advance(dice % 3 === 0 ? 0 : leaseTtlMs);
    case 'kill the leader at a write':
      return environment.disturb('kill', 1 + (dice % 5));
    case 'lose a watch':
      return history.breakWatches(new Error('the watch was lost'));
    case 'delay a watch':
      history.releaseWatches();
      return history.holdWatches(pick(environment.collections(), dice) ?? '/pods');
    case 'lose events':
      // Compacting forces the caches to relist. Watch events that were delayed, or that occur before the relist, are
      // never delivered.
      history.breakWatches(new Error('the watch was lost'));
      history.releaseWatches();
      history.tick();
      return history.compact();
    case 'conflicts':
      return environment.disturb('conflict', 1 + (dice % 3));
    case 'lost answers':
      return environment.disturb('lost answer', 1 + (dice % 3));
  }
}
