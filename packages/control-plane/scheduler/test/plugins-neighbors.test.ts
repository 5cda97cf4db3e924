/**
 * Tests InterPodAffinity and PodTopologySpread, the plugins that evaluate a node by the pods in its topology domains.
 */
import { db, dbInZone, requiring, spreading, twoNodes, zone } from './support/examples.ts';
import { node, pod } from './support/objects.ts';
import { testRows } from './support/plugin-rows.ts';

const preferring = (kind: 'podAffinity' | 'podAntiAffinity') => ({
  affinity: { [kind]: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 5, podAffinityTerm: dbInZone }] } },
});
const threeNodes = [...twoNodes, node('a2', { labels: { [zone]: 'north' } })];
const dbInNorth = [...threeNodes, pod('db', { nodeName: 'a', labels: db })];
const oldInNorth = [...twoNodes, pod('old', { nodeName: 'a', labels: { ...db, revision: '1' } })];

testRows([
  ...(
    [
      [
        'required affinity allows only the nodes in the zone of a matching pod',
        requiring('podAffinity'),
        { a: true, a2: true, b: false },
      ],
      [
        'required anti-affinity rejects the nodes in the zone of a matching pod',
        requiring('podAntiAffinity'),
        { a: false, a2: false, b: true },
      ],
      [
        'a term without namespaces matches only pods in the namespace of its own pod',
        { ...requiring('podAntiAffinity'), namespace: 'other' },
        { a: true, a2: true, b: true },
      ],
      [
        'a term matches pods in the other namespaces that it lists',
        { ...requiring('podAntiAffinity', { ...dbInZone, namespaces: ['default'] }), namespace: 'other' },
        { a: false, a2: false, b: true },
      ],
      [
        'preferred affinity gives the highest score to the zone of a matching pod',
        preferring('podAffinity'),
        { a: 100, a2: 100, b: 0 },
      ],
      [
        'preferred anti-affinity gives the highest score to zones without a matching pod',
        preferring('podAntiAffinity'),
        { a: 0, a2: 0, b: 100 },
      ],
    ] as const
  ).map(([rule, draft, answers]) => ({
    rule,
    plugin: 'InterPodAffinity',
    cluster: dbInNorth,
    pod: pod('new', draft),
    answers,
  })),
  {
    rule: 'the anti-affinity of a running pod keeps matching pods out of its zone',
    plugin: 'InterPodAffinity',
    cluster: [...threeNodes, pod('loner', { nodeName: 'a', ...requiring('podAntiAffinity') })],
    pod: pod('new', { labels: db }),
    answers: { a: false, a2: false, b: true },
  },
  {
    rule: 'the first pod that matches its own required affinity fits on any node with the topology label',
    plugin: 'InterPodAffinity',
    cluster: [...twoNodes, node('nowhere')],
    pod: pod('new', { labels: db, ...requiring('podAffinity') }),
    answers: { a: true, b: true, nowhere: false },
  },
  {
    rule: 'ignorePreferredTermsOfExistingPods has no effect on a pod that has preferred terms of its own',
    plugin: 'InterPodAffinity',
    args: { ignorePreferredTermsOfExistingPods: true },
    cluster: [...twoNodes, pod('fan', { nodeName: 'a', ...preferring('podAffinity') })],
    pod: pod('new', { labels: db, ...preferring('podAntiAffinity') }),
    answers: { a: 100, b: 0 },
  },
  ...(
    [
      ['without matchLabelKeys, pods of every revision count toward the skew', [], '2', false],
      ['with matchLabelKeys, pods of another revision do not count toward the skew', ['revision'], '2', true],
      ['with matchLabelKeys, pods of the same revision count toward the skew', ['revision'], '1', false],
    ] as const
  ).map(([rule, keys, revision, isOpen]) => ({
    rule,
    plugin: 'PodTopologySpread',
    cluster: oldInNorth,
    pod: pod('new', { labels: { ...db, revision }, ...spreading({ matchLabelKeys: [...keys] }) }),
    answers: { a: isOpen, b: true },
  })),
  {
    rule: 'a constraint with an empty label selector counts no pods',
    plugin: 'PodTopologySpread',
    cluster: oldInNorth,
    pod: pod('new', spreading({ labelSelector: {} })),
    answers: { a: true, b: true },
  },
  ...(
    [
      [
        'DoNotSchedule rejects the nodes of a zone in which the pod would exceed maxSkew',
        {},
        { a: false, a2: false, b: true },
      ],
      [
        'a larger maxSkew allows the zone that already has more matching pods',
        { maxSkew: 2 },
        { a: true, a2: true, b: true },
      ],
      [
        'ScheduleAnyway gives a lower score to the zone that has more matching pods',
        { whenUnsatisfiable: 'ScheduleAnyway' },
        { a: 0, a2: 0, b: 100 },
      ],
    ] as const
  ).map(([rule, fields, answers]) => ({
    rule,
    plugin: 'PodTopologySpread',
    cluster: dbInNorth,
    pod: pod('new', { labels: db, ...spreading(fields) }),
    answers,
  })),
  ...[2, 3].map((minDomains) => ({
    rule:
      minDomains === 2
        ? 'zones with equal pod counts are allowed when there are at least minDomains zones'
        : 'the minimum pod count is taken as 0 when there are fewer zones than minDomains',
    plugin: 'PodTopologySpread',
    cluster: [...oldInNorth, pod('other', { nodeName: 'b', labels: db })],
    pod: pod('new', { labels: db, ...spreading({ minDomains }) }),
    answers: { a: minDomains === 2, b: minDomains === 2 },
  })),
]);
