/** Tests how the config of a local cluster is turned into a plan of components and their options. */
import {
  type CatalogEntry,
  type ComponentPlan,
  loadComponent,
  planComponents,
  standardComponents,
} from '@flotilla/cluster';
import { daemonOptions } from '@flotilla/base/daemon';
import t from 'tap';
import { parseClusterConfig } from '../dist/config/load.js';
import { localCatalog } from '../dist/plan/catalog.js';
import { localSpec } from '../dist/plan/local-spec.js';

const source = `
name: planned
store: { members: [{ name: b1, clientPort: 1, peerPort: 2 }] }
apiLoadBalancer: { port: 3 }
apiServers: [{ name: a1, port: 4 }, { name: a2, port: 5 }]
schedulers: 2
controllers: 1
kubelets: [{ name: n1, port: 6 }, { name: n2, port: 7 }]
network: { podRange: 127.40.0.0/16, serviceRange: 127.41.0.0/16 }
`;

const stateDirectory = '/state/a,b c';
const specOf = (text: string, type: 'process' | 'sandbox' = 'process') =>
  localSpec(parseClusterConfig(text, 'planned.yaml'), { stateDirectory, runtime: { type } });
const specs = {
  'up with processes': specOf(source),
  'up with a sandbox': specOf(source, 'sandbox'),
};
const planned = planComponents(specs['up with processes'], localCatalog);

const daemonsOf = (plans: readonly ComponentPlan[]): readonly string[] =>
  plans.filter(({ isDaemon }) => isDaemon).map(({ kind, name }) => `${kind} ${name}`);

/** Returns the options that the named daemon receives when it runs in a separate process. */
async function optionsOf(plans: readonly ComponentPlan[], name: string): Promise<Readonly<Record<string, unknown>>> {
  const plan = plans.find((one) => one.name === name);
  const component = plan && (await loadComponent(localCatalog, plan.kind));
  if (!plan || !component || !('flags' in component)) throw new Error(`there is no daemon ${name}`);
  return daemonOptions(component, { ...plan, options: JSON.parse(JSON.stringify(plan.options)) as object }, {});
}

void t.test('the plan sets leader-elect-sole-replica only for a component that has a single replica', async (t) => {
  t.match(await optionsOf(planned, 'controllers-1'), { 'leader-elect-sole-replica': true });
  t.match(await optionsOf(planned, 'scheduler-1'), { 'leader-elect-sole-replica': false });
});

void t.test(
  'planComponents plans a process for each daemon in the config, a proxy for each kubelet, and one ingress controller',
  (t) => {
    t.same(daemonsOf(planned), [
      'store b1',
      'apiserver a1',
      'apiserver a2',
      'scheduler scheduler-1',
      'scheduler scheduler-2',
      'controllers controllers-1',
      'kubelet n1',
      'kubelet n2',
      'proxy n1-proxy',
      'proxy n2-proxy',
      'ingress ingress',
    ]);
    t.same(
      planned.map(({ placement }) => placement === 'process'),
      planned.map(({ isDaemon }) => isDaemon),
    );
    t.end();
  },
);

void t.test('planComponents returns only the components of the requested machine', (t) => {
  const of = (machine: string) =>
    daemonsOf(planComponents(specs['up with processes'], localCatalog, { machines: [machine] }));
  t.same(of('n2'), ['kubelet n2', 'proxy n2-proxy']);
  t.same(of('server-2.localhost'), ['apiserver a2', 'scheduler scheduler-2']);
  t.end();
});

for (const [title, spec] of Object.entries(specs)) {
  void t.test(
    `${title}: planned components have unique names and known dependencies, and each daemon accepts its options`,
    async (t) => {
      const plans = planComponents(spec, localCatalog);
      t.equal(new Set(plans.map(({ name }) => name)).size, plans.length);
      const kinds = new Set(
        [...localCatalog.entries, standardComponents.tokens, standardComponents.memoryStore].map(({ kind }) => kind),
      );
      t.same(
        plans.flatMap(({ waitsFor, uses }) => [...waitsFor, ...uses]).filter((kind) => !kinds.has(kind)),
        [],
      );
      for (const { name } of plans.filter(({ isDaemon }) => isDaemon)) await t.resolves(optionsOf(plans, name), name);
    },
  );

  void t.test(
    `${title}: planComponents plans a component that is added to the component catalog, along with that component's credentials`,
    (t) => {
      const identity = { id: 'auditor', user: 'system:auditor' };
      const auditor: CatalogEntry = {
        kind: 'auditor',
        load: () => Promise.resolve({ start: () => Promise.resolve({}) }),
        identities: () => [identity],
        plan: ({ machine }) => (machine.server?.controllers ? [{ options: {}, waitsFor: ['kubeconfigs'] }] : []),
      };
      const plans = planComponents(spec, { entries: [...localCatalog.entries, auditor] });
      const optionsText = (...kinds: string[]) => JSON.stringify(plans.filter(({ kind }) => kinds.includes(kind)));
      t.equal(plans.filter(({ kind }) => kind === 'auditor').length, 1);
      t.match(optionsText('certificates', 'tokens'), identity.user);
      t.match(optionsText('kubeconfigs'), `${stateDirectory}/kubeconfigs/auditor`);
      t.end();
    },
  );
}

void t.test('the plan gives each node its own pod CIDR', async (t) => {
  t.equal((await optionsOf(planned, 'n1'))['pod-cidr'], '127.40.0.0/24');
  t.equal((await optionsOf(planned, 'n2'))['pod-cidr'], '127.40.1.0/24');
});

void t.test("a comma in the state directory's path is not treated as a list separator in daemon options", async (t) => {
  t.strictSame((await optionsOf(planned, 'a1'))['service-account-key-file'], [`${stateDirectory}/pki/sa.pub`]);
});

void t.test(
  'store members require client certificates, and API servers connect with TLS, unless the config sets store.tls to false',
  async (t) => {
    const pki = `${stateDirectory}/pki/store`;
    t.hasStrict(await optionsOf(planned, 'b1'), {
      'listen-client-urls': ['https://127.0.0.1:1'],
      'initial-cluster': 'b1=https://127.0.0.1:2',
      'cert-file': `${pki}/member-server.crt`,
      'client-cert-auth': true,
      'peer-key-file': `${pki}/member-peer.key`,
      'peer-cert-allowed-cn': ['flotilla-member'],
    });
    t.hasStrict(await optionsOf(planned, 'a2'), {
      'etcd-servers': ['https://127.0.0.1:1'],
      'etcd-cafile': `${pki}/ca.crt`,
    });
    const open = planComponents(specOf(source.replace('store: {', 'store: { tls: false,')), localCatalog);
    t.notMatch(JSON.stringify(open.filter(({ isDaemon }) => isDaemon)), /https:\/\/127|etcd-cafile|peer-cert/);
  },
);

void t.test(
  'apiServerFlags are passed to each API server with {name} substituted, and override the planned options',
  async (t) => {
    const flags =
      "['--audit-log-path=/logs/{name}.log', --default-not-ready-toleration-seconds=7, --service-account-issuer=x]";
    const plans = planComponents(specOf(`${source}apiServerFlags: ${flags}`), localCatalog);
    t.hasStrict(await optionsOf(plans, 'a1'), { 'audit-log-path': '/logs/a1.log', 'secure-port': 4 });
    t.hasStrict(await optionsOf(plans, 'a2'), {
      'audit-log-path': '/logs/a2.log',
      'default-not-ready-toleration-seconds': 7,
      'service-account-issuer': ['https://kubernetes.default.svc.cluster.local', 'x'],
    });
    t.throws(() => specOf(`${source}apiServerFlags: [audit]`), /apiServerFlags\[0\] must be a flag/);
  },
);
