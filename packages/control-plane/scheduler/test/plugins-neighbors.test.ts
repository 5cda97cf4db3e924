/** InterPodAffinity and PodTopologySpread: the plugins that judge a node by the pods of its domains. */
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
      ['affinity opens the zone of the partner', requiring('podAffinity'), { a: true, a2: true, b: false }],
      ['anti-affinity closes it', requiring('podAntiAffinity'), { a: false, a2: false, b: true }],
      [
        'a term means the namespace of its pod',
        { ...requiring('podAntiAffinity'), namespace: 'other' },
        { a: true, a2: true, b: true },
      ],
      [
        'a term may name other namespaces',
        { ...requiring('podAntiAffinity', { ...dbInZone, namespaces: ['default'] }), namespace: 'other' },
        { a: false, a2: false, b: true },
      ],
      ['a preference scores the zone of the partner', preferring('podAffinity'), { a: 100, a2: 100, b: 0 }],
      ['a dislike scores the other zones', preferring('podAntiAffinity'), { a: 0, a2: 0, b: 100 }],
    ] as const
  ).map(([rule, draft, answers]) => ({
    rule,
    plugin: 'InterPodAffinity',
    cluster: dbInNorth,
    pod: pod('new', draft),
    answers,
  })),
  {
    rule: 'the anti-affinity of a placed pod keeps others out',
    plugin: 'InterPodAffinity',
    cluster: [...threeNodes, pod('loner', { nodeName: 'a', ...requiring('podAntiAffinity') })],
    pod: pod('new', { labels: db }),
    answers: { a: false, a2: false, b: true },
  },
  {
    rule: 'the first pod of a group may go to any node with the label',
    plugin: 'InterPodAffinity',
    cluster: [...twoNodes, node('nowhere')],
    pod: pod('new', { labels: db, ...requiring('podAffinity') }),
    answers: { a: true, b: true, nowhere: false },
  },
  {
    rule: 'the preferences of placed pods count for a pod that has preferences too, even when they are to be ignored',
    plugin: 'InterPodAffinity',
    args: { ignorePreferredTermsOfExistingPods: true },
    cluster: [...twoNodes, pod('fan', { nodeName: 'a', ...preferring('podAffinity') })],
    pod: pod('new', { labels: db, ...preferring('podAntiAffinity') }),
    answers: { a: 100, b: 0 },
  },
  ...(
    [
      ['pods of all revisions count', [], '2', false],
      ['with matchLabelKeys other revisions do not count', ['revision'], '2', true],
      ['with matchLabelKeys the own revision counts', ['revision'], '1', false],
    ] as const
  ).map(([rule, keys, revision, isOpen]) => ({
    rule,
    plugin: 'PodTopologySpread',
    cluster: oldInNorth,
    pod: pod('new', { labels: { ...db, revision }, ...spreading({ matchLabelKeys: [...keys] }) }),
    answers: { a: isOpen, b: true },
  })),
  {
    rule: 'an empty selector counts no pod',
    plugin: 'PodTopologySpread',
    cluster: oldInNorth,
    pod: pod('new', spreading({ labelSelector: {} })),
    answers: { a: true, b: true },
  },
  ...(
    [
      ['the fuller zone is closed', {}, { a: false, a2: false, b: true }],
      ['a larger maxSkew opens it', { maxSkew: 2 }, { a: true, a2: true, b: true }],
      ['ScheduleAnyway scores it less', { whenUnsatisfiable: 'ScheduleAnyway' }, { a: 0, a2: 0, b: 100 }],
    ] as const
  ).map(([rule, fields, answers]) => ({
    rule,
    plugin: 'PodTopologySpread',
    cluster: dbInNorth,
    pod: pod('new', { labels: db, ...spreading(fields) }),
    answers,
  })),
  ...[2, 3].map((minDomains) => ({
    rule: minDomains === 2 ? 'even zones stay open' : 'a zone that minDomains misses counts as empty',
    plugin: 'PodTopologySpread',
    cluster: [...oldInNorth, pod('other', { nodeName: 'b', labels: db })],
    pod: pod('new', { labels: db, ...spreading({ minDomains }) }),
    answers: { a: minDomains === 2, b: minDomains === 2 },
  })),
]);
