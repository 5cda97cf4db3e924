/** Tests which NetworkPolicies hold back their pods on a node that can't enforce them. */
import type { NetworkPolicy } from '@flotilla/api';
import t from 'tap';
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
