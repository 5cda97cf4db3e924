/** Runs chaos rounds with three or five store members until the given time is up. */
import type { Teardown } from '../support/cluster.ts';
import { withScope } from '../support/scope.ts';
import type { Happening } from './faults/counts.ts';
import { startNamespaceRound } from './namespaces.ts';
import { ProxyNetwork } from './network/proxy-network.ts';
import { type RoundOptions, type RoundReport, runRound } from './round.ts';

export interface RoundsOptions {
  readonly minutes: number;
  /** How many seconds faults are injected for in each round. Default: 30. */
  readonly seconds?: number;
  /** The seed of the first round. Each following round adds 1. */
  readonly seed: number;
  /** The initial number of members. Default: three, and five in every third round. */
  readonly members?: number | undefined;
  /** The faults and changes to inject. Default: all. */
  readonly wanted?: readonly Happening[] | undefined;
  /** Returns true if the round with this number, counted from 0, runs in network namespaces. Default: no round does. */
  readonly inNamespaces?: (round: number) => boolean;
}

export interface Round {
  readonly report: RoundReport;
  readonly inNamespaces: boolean;
}

/** Runs rounds until `minutes` have passed, and yields the report of each. At least one round always runs. */
export async function* runRounds(options: RoundsOptions): AsyncGenerator<Round, void> {
  const { minutes, seconds = 30, seed, wanted } = options;
  const endMs = performance.now() + minutes * 60_000;
  for (let round = 0; round === 0 || performance.now() < endMs; round++) {
    const members = options.members ?? (round % 3 === 2 ? 5 : 3);
    const inNamespaces = options.inNamespaces?.(round) ?? false;
    const one = { seed: seed + round, members, seconds, wanted };
    const report = await withScope((scope) =>
      inNamespaces ? runInNamespaces(scope, one) : runRound(scope, one, new ProxyNetwork()),
    );
    yield { report, inNamespaces };
  }
}

async function runInNamespaces(t: Teardown, options: RoundOptions): Promise<RoundReport> {
  const round = startNamespaceRound(options);
  t.teardown(async () => {
    round.stop();
    await round.ended;
  });
  return await round.done;
}
