import type { NetworkPolicy, Pod } from '@flotilla/api';
import { podRules } from '@flotilla/proxy';
import t from 'tap';

const podOn = (nodeName: string): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { namespace: 'default', name: nodeName },
  spec: { nodeName, containers: [] },
  status: { podIP: '10.244.1.5' },
});

t.test("another node can't lift a pod's isolation by reporting its address", async (t) => {
  const denyAll: NetworkPolicy = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { namespace: 'default', name: 'deny-all' },
    spec: { podSelector: {}, policyTypes: ['Ingress'] },
  };
  const pods = [podOn('own'), podOn('stolen')];
  const rules = podRules({ policies: [denyAll], namespaces: [], pods, nodeName: 'own', family: 'IPv4' });
  t.same(
    rules.map(({ address }) => address),
    ['10.244.1.5'],
  );
});
