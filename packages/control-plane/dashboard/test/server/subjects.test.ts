/** Tests which object a finding links to. */
import t from 'tap';
import { findSubject } from '../../dist/server/discovery.js';

void t.test('findSubject finds the built-in object that a finding is about', async (t) => {
  const kinds = [
    'Service.serving.knative.dev',
    'Cluster.example.com',
    'Service',
    'PersistentVolumeClaim',
    'APIService.apiregistration.k8s.io',
  ];
  const cases = [
    ['service/shop/web', { kind: 'Service', namespace: 'shop', name: 'web' }],
    ['claim/shop/data', { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'data' }],
    ['apiservice/v1.x', { kind: 'APIService.apiregistration.k8s.io', namespace: undefined, name: 'v1.x' }],
    ['member/a', undefined],
    ['cluster', undefined],
  ] as const;
  for (const [subject, expected] of cases) t.strictSame(findSubject(subject, kinds), expected, subject);
});
