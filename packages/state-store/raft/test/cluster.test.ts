/** Runs simulated Raft clusters under random faults for many seeds, and checks their safety and their recovery. */
import { seed as firstSeed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { type Marks, type RunOptions, runSeed } from './support/cluster.ts';

const seedCount = Number(process.env['SEEDS'] ?? sized({ small: 100, full: 2000 }));
const seeds = Array.from({ length: seedCount }, (_, i) => firstSeed + i);
const file = 'packages/state-store/raft/dist-test/cluster.test.js';

/** Runs the simulation for all seeds. Each failure message includes the command that replays its seed. */
function runAll(options: Omit<RunOptions, 'seed' | 'marks'>): { failures: string[]; marks: Marks } {
  const marks: Marks = new Map();
  const failures: string[] = [];
  for (const seed of seeds) {
    try {
      runSeed({ ...options, seed, marks });
    } catch (error) {
      failures.push(`replay with SEED=${seed} SEEDS=1 node ${file} (${options.size} members): ${String(error)}`);
    }
  }
  return { failures, marks };
}

const reached = [
  'elected',
  'read',
  'crash',
  'partition',
  'snapshot installed',
  'applied before synced',
  'timeoutNow',
  'proposal dropped',
  'readIndexResponse',
];

const reachedByChanges = [
  'change pending',
  'change invalid',
  'change dropped',
  'change notLeader',
  'change: add',
  'change: add as learner',
  'change: promote',
  'change: demote',
  'change: remove oneself',
  'change: remove another',
  'change: swap several',
  'change: leave',
  'change: update',
  'leader without a vote',
  'rebuilt',
];

for (const [size, newcomers, events] of [
  [3, 0, 8000],
  [5, 0, 8000],
  [3, 3, 8000],
  [5, 2, 8000],
] as const) {
  const name = newcomers > 0 ? `${size} members with membership changes` : `${size} members`;
  t.test(`a simulated Raft cluster of ${name} stays safe under random faults, and recovers when they end`, (t) => {
    const { failures, marks } = runAll({ size, newcomers, events });
    t.strictSame(failures.slice(0, 5), []);
    if (process.env['MARKS'] === '1') t.comment(Object.fromEntries(marks));
    // oxlint-disable-next-line flotilla/no-hidden-scenario -- only the replay of a failure has a single seed
    if (seedCount > 1) {
      for (const mark of newcomers > 0 ? [...reached, ...reachedByChanges] : reached)
        t.ok((marks.get(mark) ?? 0) > 0, `some run reaches: ${mark}`);
    }
    t.end();
  });
}

t.test('the Raft cluster simulation produces the same run for the same seed', (t) => {
  const run = (): Marks => {
    const marks: Marks = new Map();
    runSeed({ seed: 7, size: 3, newcomers: 3, events: 8000, marks });
    return marks;
  };
  t.strictSame(run(), run());
  t.end();
});
