/**
 * Measures how long writes stall when the store's leader is killed or stopped, using the method of `failover.ts`.
 * Three-member Flotilla and etcd stores are measured in alternating rounds.
 */
import { type Subject, strikeInRounds } from '../../failover.ts';
import { startMembers } from '../../members.ts';
import { withScope } from '#support/scope.js';
import type { SideName, StoreBenchmark, StoreRow } from '../row.ts';
import { sideNames } from '../sides.ts';

const of = 'three members';
/**
 * The number of leader failures per requested run. Election times are random, so this benchmark takes twice as many
 * samples as the throughput benchmarks.
 */
const strikesPerRun = 2;

export const benchmark: StoreBenchmark = {
  run: ({ runs, say, commands }) =>
    withScope(async (scope) => {
      const subjects: Subject[] = [];
      for (const side of sideNames) subjects.push({ side, of, store: await startMembers(scope, commands[side]) });
      const rows = await strikeInRounds(subjects, { runs: runs * strikesPerRun, say });
      const samplesOf = (name: string, side: SideName): readonly number[] =>
        rows.find((row) => row.name === name && row.side === side)?.samples ?? [];
      const names = [...new Set(rows.map(({ name }) => name))];
      return names.map((name): StoreRow => ({
        name: name.slice(of.length + 2),
        unit: 'ms',
        samples: { flotilla: samplesOf(name, 'flotilla'), etcd: samplesOf(name, 'etcd') },
      }));
    }),
};
