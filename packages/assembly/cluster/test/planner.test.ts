/** Tests the planner with fake catalogs and with the catalog of the in-process test clusters. */
import t from 'tap';
import { ephemeralCatalog, ephemeralSpec } from '../dist/assembly/ephemeral-cluster.js';
import { daemonOptions } from '@flotilla/base/daemon';
import { type CatalogEntry, extendEntry, loadComponent } from '../dist/plan/catalog.js';
import { planComponents } from '../dist/plan/planner.js';
import type { ClusterSpec, Supervision } from '../dist/spec.js';

const stateDirectory = '/state/a,b c';
const external = { type: 'external', endpoints: ['http://127.0.0.1:1'], tls: undefined } as const;
const specs = {
  startCluster: ephemeralSpec({ store: { type: 'memory' }, controllers: ['*'], nodes: 1 }, stateDirectory),
  envtest: ephemeralSpec({ store: external, controllers: ['namespace'], nodes: 0 }, stateDirectory),
};
const load = () => Promise.resolve({ start: () => Promise.resolve({}) });
const job = (kind: string): CatalogEntry => ({ kind, load, plan: () => [{ options: {} }] });
const daemon = (kind: string): CatalogEntry => ({ ...job(kind), isDaemon: true });
const supervised = (processes: Supervision['processes']): ClusterSpec => ({
  ...specs.startCluster,
  supervision: { processes, restart: true, logFiles: true },
});

void t.test(
  'the plan of a test cluster has an in-memory store unless an external one is given, and a scheduler only if it has nodes',
  (t) => {
    const kinds = (spec: ClusterSpec) =>
      planComponents(spec, ephemeralCatalog)
        .map(({ kind }) => kind)
        .join(' ');
    t.equal(kinds(specs.startCluster), 'tokens kubeconfigs memory-store apiserver scheduler controllers nodes admin');
    t.equal(kinds(specs.envtest), 'tokens kubeconfigs apiserver controllers admin');
    t.end();
  },
);

for (const [title, spec] of Object.entries(specs)) {
  void t.test(`${title}: each daemon accepts the options that the planner gives it`, async (t) => {
    for (const plan of planComponents(spec, ephemeralCatalog).filter(({ isDaemon }) => isDaemon)) {
      const component = await loadComponent(ephemeralCatalog, plan.kind);
      t.ok('flags' in component && daemonOptions(component, plan, {}), plan.name);
    }
  });

  void t.test(
    `${title}: a new entry in the component catalog gets a component, a token and a kubeconfig in the cluster's startup plan`,
    (t) => {
      const auditor = { ...job('auditor'), identities: () => [{ id: 'auditor', user: 'system:auditor' }] };
      const plans = planComponents(spec, { entries: [...ephemeralCatalog.entries, auditor] });
      const optionsText = (kind: string) => JSON.stringify(plans.find((plan) => plan.kind === kind));
      t.equal(plans.at(-1)?.kind, 'auditor');
      t.match(optionsText('tokens'), 'system:auditor');
      t.match(optionsText('kubeconfigs'), `${stateDirectory}/kubeconfigs/auditor`);
      t.end();
    },
  );
}

void t.test('extendEntry overrides planned options of the same name, and appends to the dependencies', (t) => {
  const base: CatalogEntry<ClusterSpec, { kept: number; replaced: number }> = {
    kind: 'base',
    load,
    plan: () => [{ options: { kept: 1, replaced: 2 }, waitsFor: ['a'], uses: ['b'] }],
  };
  const extended = extendEntry(base, (_, { replaced }) => ({
    options: { replaced: replaced + 1 },
    waitsFor: ['c'],
    uses: ['d'],
  }));
  const [plan] = planComponents(specs.envtest, { entries: [extended] });
  t.strictSame([plan?.options, plan?.waitsFor, plan?.uses], [{ kept: 1, replaced: 3 }, ['a', 'c'], ['b', 'd']]);
  t.end();
});

void t.test(
  'each daemon runs in its own process, but in single-process mode only a daemon that must enter Linux namespaces does',
  (t) => {
    const entries = [job('job'), daemon('plain'), extendEntry(daemon('inside'), () => ({ enter: ['--net=x'] }))];
    const placements = (spec: ClusterSpec) => planComponents(spec, { entries }).map(({ placement }) => placement);
    t.strictSame(placements(supervised('separate')), ['in-process', 'process', 'process']);
    t.strictSame(placements(supervised('one')), ['in-process', 'in-process', 'process']);
    t.end();
  },
);

void t.test(
  'planComponents merges the components of a process group into one daemon, and omits a group without components',
  (t) => {
    const catalog = {
      entries: [{ ...daemon('a'), group: 'pair' }, daemon('alone'), { ...job('b'), group: 'pair' }],
      groups: { pair: { waitsFor: ['alone'], uses: [] }, empty: { waitsFor: [], uses: [] } },
    };
    const plans = planComponents(supervised('grouped'), catalog);
    t.match(plans, {
      length: 2,
      0: { kind: 'alone', placement: 'process' },
      1: { kind: 'pair', placement: 'process', waitsFor: ['alone'], logFile: `${stateDirectory}/logs/pair.log` },
    });
    t.match(plans[1]?.options, { plans: /"kind":"a".*"placement":"in-process".*"kind":"b"/ });
    t.end();
  },
);

void t.test(
  'after a certificate renewal, planComponents schedules a restart only for the components that set restartsOnRenewal',
  (t) => {
    const entries = [job('reloads'), { ...job('reads once'), restartsOnRenewal: true } as const];
    t.strictSame(
      planComponents(specs.envtest, { entries }, { renewals: 2 }).map(({ generation }) => generation),
      [0, 2],
    );
    t.end();
  },
);
