/** Tests which NetworkPolicies hold back their pods on a node that can't enforce them. */
import { type NetworkPolicy, networkPolicies, nodes } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { createTaskGroup, silentLogger, systemClock } from '@flotilla/base';
import t from 'tap';
import { keepPolicies } from '../dist/policy/policies.js';
import { selectRestrictingPolicies } from '../dist/policy/unenforced.js';

function composePolicy(namespace: string, networks: readonly string[], policyTypes = ['Ingress']): NetworkPolicy {
  const from = networks.map((name) => ({
    podSelector: { matchLabels: { [`network.compose.flotilla.dev/${name}`]: '' } },
  }));
  const ownerReferences = [{ apiVersion: 'v1', kind: 'StackService', name: 'web', uid: 'web' }];
  const metadata = { namespace, name: 'web', ownerReferences };
  const spec = { podSelector: {}, policyTypes, ingress: [{ from }] };
  return { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata, spec };
}

t.test('every policy restricts, except those of a Compose project whose services share an open network', async (t) => {
  const open = [composePolicy('open', ['default']), composePolicy('open', ['back', 'default'])];
  const restricting = [
    composePolicy('separate', ['front']),
    composePolicy('separate', ['back']),
    composePolicy('internal', ['back'], ['Ingress', 'Egress']),
    { ...composePolicy('open', ['default']), metadata: { namespace: 'open', name: 'by-hand' } },
  ];
  t.strictSame(selectRestrictingPolicies([...open, ...restricting]), restricting);
});

void t.test('a policy is not enforced while the rules against forged addresses are rejected', async (t) => {
  const client = createMemoryServer().client();
  await create(client, nodes, { metadata: { name: 'n' }, spec: { podCIDRs: ['10.244.0.0/24'] } });
  await create(client, networkPolicies, { metadata: { namespace: 'shop', name: 'deny' }, spec: { podSelector: {} } });
  const write = (table: string) =>
    table.endsWith('sources') ? Promise.reject(new Error('no fib')) : Promise.resolve();
  const keeper = { add: (table: string) => ({ write: () => write(table) }) } as never;
  const group = createTaskGroup();
  t.teardown(() => group.close());
  const options = { nodeName: 'n', client, families: ['IPv4'], keeper, problem: undefined } as const;
  const report = await new Promise((onLoaded) => {
    keepPolicies(group, { ...options, events: {} as never, onLoaded, clock: systemClock, logger: silentLogger });
  });
  t.match(report, { problem: /no fib/, policies: [{ metadata: { name: 'deny' } }] });
});
