/**
 * The cost of RBAC, how soon changes of rights and definitions hold, and what a flood of lists does to others. All are measured on our
 * servers alone. `BINDINGS`, `DEFINITIONS` and `LISTS` choose other sizes.
 */
import type { Teardown } from '#e2e/support/cluster.js';
import { withScope } from '#e2e/support/scope.js';
import { pairwiseRatios, summarizeSamples } from '../statistics.ts';
import { measureDefinitionSpread, measureRightsSpread, measureStart } from './changes.ts';
import type { Connection } from './connection.ts';
import { measureFlood } from './flood.ts';
import { checked, fill, measureCallRate } from './load.ts';
import { startOwnServers } from './own-servers.ts';
import type { ApiSide, Sides } from './sides.ts';
import { printResult } from './printed-results.ts';

const rbac = 'rbac.authorization.k8s.io';
const bindings = Number(process.env['BINDINGS'] ?? 10_000);
const definitions = Number(process.env['DEFINITIONS'] ?? 100);
const lists = Number(process.env['LISTS'] ?? 10_000);

type Rounds = Readonly<Record<'runs' | 'seconds', number>>;

/** Prints the rows. The collection of `plain` must be filled. */
export async function measureAccess(sides: Sides, rounds: Rounds): Promise<void> {
  await measureDecisions(sides, rounds);
  await withScope((scope) => measureOnOwnServers(scope, rounds));
}

/** The users `reader-0`, `reader-1`, … may read config maps, each by a binding of its own to the role `reader`. */
async function bindReaders(connect: () => Promise<Connection>, count: number): Promise<void> {
  const rules = [{ apiGroups: [''], resources: ['configmaps'], verbs: ['get', 'list'] }];
  await fill({ connect, path: `/apis/${rbac}/v1/clusterroles` }, 1, () =>
    JSON.stringify({ apiVersion: `${rbac}/v1`, kind: 'ClusterRole', metadata: { name: 'reader' }, rules }),
  );
  await fill({ connect, path: `/apis/${rbac}/v1/clusterrolebindings` }, count, (i) =>
    JSON.stringify({
      apiVersion: `${rbac}/v1`,
      kind: 'ClusterRoleBinding',
      metadata: { name: `reader-${i}` },
      roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: 'reader' },
      subjects: [{ kind: 'User', name: `reader-${i}` }],
    }),
  );
}

async function measureDecisions({ plain: { ours: plain }, plainAs }: Sides, rounds: Rounds): Promise<void> {
  await bindReaders(plain.connect, bindings);
  const reader = await plainAs({ commonName: 'reader-0' });

  // A get is the cheapest call, so the decision's share is the largest there. No role is looked at for an administrator.
  const get = (connection: Connection): Promise<void> => checked(connection.send('GET', `${plain.path}/listed-0`));
  // More than 12 clients of one user would wait in the fair queues, which are not measured here.
  const rates = new Map([reader, plain].map((side): [ApiSide, number[]] => [side, []]));
  const load = { clients: 10, seconds: rounds.seconds / 4 };
  for (const side of rates.keys()) await measureCallRate(side.connect, get, { ...load, seconds: rounds.seconds });
  // The difference is smaller than the noise of one round: so there are many short rounds, and the sides alternate to be first.
  for (let run = 0; run < 8 * rounds.runs; run++) {
    const order = run % 2 === 0 ? [...rates] : [...rates].toReversed();
    for (const [side, samples] of order) samples.push(await measureCallRate(side.connect, get, load));
  }
  const { median, min, max } = summarizeSamples(pairwiseRatios(rates.get(reader) ?? [], rates.get(plain) ?? []));
  const ratio = `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
  const verdict = `at least 0.95: ${median >= 0.95 ? 'PASS' : 'short'}`;
  printResult(`\ngets by one of ${bindings} bindings ÷ gets of an administrator: ${ratio}; ${verdict}\n`);
}

async function measureOnOwnServers(scope: Teardown, { runs, seconds }: Rounds): Promise<void> {
  const servers = await startOwnServers(scope, 2);
  await measureDefinitionSpread(servers, { count: definitions, samples: Math.min(2 * runs, definitions) });
  await withScope(async (inner) => {
    await measureStart({ bare: await startOwnServers(inner, 2), defined: servers }, { count: definitions, runs });
  });
  await bindReaders(servers.admin.connect, 1);
  await measureRightsSpread(servers, 'reader', 4 * runs);
  await measureFlood(servers, await servers.callerAs({ commonName: 'reader-0' }), { lists, seconds });
}
