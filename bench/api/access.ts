/**
 * Measures the cost of RBAC authorization, how fast RBAC and CustomResourceDefinition changes take effect, and how a
 * flood of list requests affects other clients. These benchmarks run only against Flotilla's API servers, with no
 * comparison to kube-apiserver. The environment variables `BINDINGS`, `DEFINITIONS` and `LISTS` override the default
 * sizes.
 */
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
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

/**
 * Runs the access benchmarks and prints their results. The caller must first fill the ConfigMap collection of
 * `sides.plain`.
 */
export async function measureAccess(sides: Sides, rounds: Rounds): Promise<void> {
  await measureDecisions(sides, rounds);
  await withScope((scope) => measureOnOwnServers(scope, rounds));
}

/**
 * Creates the ClusterRole `reader`, which allows reading ConfigMaps, and one ClusterRoleBinding to it for each of the
 * users `reader-0`, `reader-1`, ….
 */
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

  // Measure GET because it is the cheapest request, so authorization makes up the largest share of its cost. The
  // administrator is the baseline, because its requests are authorized without evaluating any role.
  const get = (connection: Connection): Promise<void> => checked(connection.send('GET', `${plain.path}/listed-0`));
  // Use only 10 clients, because more than 12 concurrent clients of one user would wait in the fair queues, which this
  // benchmark is not meant to measure.
  const rates = new Map([reader, plain].map((side): [ApiSide, number[]] => [side, []]));
  const load = { clients: 10, seconds: rounds.seconds / 4 };
  for (const side of rates.keys()) await measureCallRate(side.connect, get, { ...load, seconds: rounds.seconds });
  // The difference between the RBAC user and the administrator is smaller than the noise of one round, so run many
  // short rounds and alternate which user goes first.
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
