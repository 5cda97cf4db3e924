/**
 * Runs one minute of the soak test (`make bench NAME=soak`) on a local, single-machine cluster. It checks only counts, such as
 * those of processes and file descriptors, because memory and disk space need an hour to show a trend.
 */
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { openHosts } from '../../support/hosts/hosts.ts';
import { churnRound, prepareChurn } from './churn.ts';
import { type SoakCluster, soakMissing, startLaptop } from './clusters.ts';
import { measureCluster } from './measure.ts';
import { type Measurement, describeSubject, units } from './measurements.ts';

/**
 * The counted resources of a cluster, keyed by a description such as `server-a, flotilla agent (pid 80): descriptors`.
 */
type Counts = ReadonlyMap<string, Measurement>;

const churnMs = 60_000;
/** Rounds start at most this often, which limits the test's CPU time on a fast machine. */
const roundMs = 20_000;
const pollMs = 2_000;
const pollsForStart = 4;
const pollsForReturn = 15;
const confirmations = 3;

/**
 * Returns the lowest value of each count during several polls, so that a short-lived connection or child process does
 * not matter. Only the processes that are alive at every poll are included.
 * @param isEnough ends the polling early
 */
async function countAtRest(
  cluster: SoakCluster,
  polls: number,
  isEnough?: (counts: Counts) => boolean,
): Promise<Counts> {
  let lowest: Counts | undefined;
  for (let poll = 0; poll < polls && !(lowest && isEnough?.(lowest) === true); poll++) {
    await delay(pollMs);
    const counts = (await measureCluster(cluster)).filter(({ quantity }) => units[quantity] === 'count');
    const previous = lowest;
    lowest = new Map(
      counts.flatMap((now) => {
        const before = previous ? previous.get(describeSubject(now)) : now;
        return before ? [[describeSubject(now), before.value < now.value ? before : now] as const] : [];
      }),
    );
  }
  return lowest ?? new Map();
}

function hasGrown(name: string, before: Counts, after: Counts): boolean {
  return (after.get(name)?.value ?? 0) > (before.get(name)?.value ?? Infinity);
}

function describeGrowth(name: string, before: Counts, after: Counts): string {
  const [old, now] = [before.get(name), after.get(name)];
  const added = now?.items?.filter((item) => old?.items?.includes(item) !== true) ?? [];
  return [`${name}: ${old?.value} → ${now?.value}`, ...added.slice(0, 10)].join('\n');
}

void t.test(
  "after a minute of creating and deleting workloads, a local cluster's resource counts return to their starting values, showing no leak",
  { skip: soakMissing() },
  async (t) => {
    const hosts = await openHosts(t);
    const cluster = await startLaptop(t, hosts);
    await prepareChurn(cluster, await hosts.busyboxArchive());
    // The first round is a warm-up. It creates the directories, connections and threads that are set up on first use
    // and then kept.
    let round = 1;
    await churnRound(cluster, round);
    const start = await countAtRest(cluster, pollsForStart);

    for (const endMs = performance.now() + churnMs; performance.now() < endMs;) {
      await Promise.all([churnRound(cluster, ++round), delay(roundMs)]);
    }

    let suspects = [...start.keys()];
    const countAgain = async (before: Counts): Promise<Counts> => {
      const findGrown = (after: Counts): string[] => suspects.filter((name) => hasGrown(name, before, after));
      const after = await countAtRest(cluster, pollsForReturn, (counts) => findGrown(counts).length === 0);
      suspects = findGrown(after);
      return after;
    };
    let end = await countAgain(start);
    // Run further rounds to confirm a suspected leak. On a busy machine, a connection pool may open one more connection
    // and keep it. Unlike a leak, such a count does not rise with every further round.
    for (let i = 0; i < confirmations && suspects.length > 0; i++) {
      for (const name of suspects) t.comment(`running another round because of ${describeGrowth(name, start, end)}`);
      await churnRound(cluster, ++round);
      end = await countAgain(end);
    }
    t.strictSame(
      suspects.map((name) => describeGrowth(name, start, end)),
      [],
    );
  },
);
