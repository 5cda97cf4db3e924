/**
 * Generates random nodes and pods for property tests. To make conflicts likely, it uses few label values, small nodes,
 * and every kind of scheduling constraint.
 */
import type { Node, Pod, PodSpec } from '@flotilla/api';
import fc from 'fast-check';
import { node, pod } from '../objects.ts';
import { oldZoneLabel, podVolumes, zoneLabel } from './storage.ts';

const hostname = 'kubernetes.io/hostname';
const apps = fc.constantFrom('a', 'b');
const zones = fc.constantFrom('z1', 'z2', undefined);
const effects = fc.constantFrom('NoSchedule', 'PreferNoSchedule', 'NoExecute');
const taint = fc.record({ key: fc.constantFrom('k1', 'k2'), value: fc.constantFrom('v', 'w'), effect: effects });
const cpu = fc.constantFrom('100m', '300m', '1', undefined);
const memory = fc.constantFrom('100Mi', '500Mi', undefined);
const small = { names: ['small:latest'], sizeBytes: 80 * 2 ** 20 };
const large = { names: ['large@sha256:0', 'large:1'], sizeBytes: 1500 * 2 ** 20 };
/** The node zone labels, current and deprecated, that the VolumeZone plugin matches against volumes. */
const volumeZones = fc.constantFrom(
  {},
  { [zoneLabel]: 'z1' },
  { [zoneLabel]: 'z2' },
  { [oldZoneLabel]: 'z1' },
  { [zoneLabel]: 'z2', [oldZoneLabel]: 'z1' },
);

export const arbitraryNode = (name: string): fc.Arbitrary<Node> =>
  fc
    .record({
      cpu: fc.constantFrom('1', '2', '4'),
      memory: fc.constantFrom('1024Mi', '3072Mi'),
      pods: fc.constantFrom('2', '5'),
      zone: zones,
      volumeZone: volumeZones,
      images: fc.constantFrom([], [small], [large], [small, large]),
      disk: fc.constantFrom('ssd', 'hdd', undefined),
      taints: fc.oneof(
        { weight: 3, arbitrary: fc.constant([]) },
        { weight: 1, arbitrary: fc.array(taint, { maxLength: 2 }) },
      ),
      unschedulable: fc.oneof(
        { weight: 9, arbitrary: fc.constant(false) },
        { weight: 1, arbitrary: fc.constant(true) },
      ),
    })
    .map(({ zone, disk, volumeZone, images, ...draft }) => {
      const labels = { ...(zone !== undefined && { zone }), ...(disk !== undefined && { disk }) };
      const made = node(name, { ...draft, labels: { ...labels, ...volumeZone } });
      return { ...made, status: { ...made.status, images } };
    });

const labelSelector = fc.oneof(
  apps.map((app) => ({ matchLabels: { app } })),
  fc.constant({ matchExpressions: [{ key: 'app', operator: 'Exists' }] }),
  apps.map((app) => ({ matchExpressions: [{ key: 'app', operator: 'NotIn', values: [app] }] })),
);
const topologyKey = fc.constantFrom('zone', hostname);
const term = fc
  .record({ topologyKey, labelSelector, scope: fc.constantFrom('own', 'named', 'selected', 'all') })
  .map(({ scope, ...rest }) => ({
    ...rest,
    ...(scope === 'named' && { namespaces: ['other'] }),
    ...(scope === 'selected' && { namespaceSelector: { matchLabels: { team: 'x' } } }),
    ...(scope === 'all' && { namespaceSelector: {} }),
  }));
const weight = fc.integer({ min: 1, max: 100 });
const podTerms = fc.record(
  {
    requiredDuringSchedulingIgnoredDuringExecution: fc.array(term, { maxLength: 2 }),
    preferredDuringSchedulingIgnoredDuringExecution: fc.array(fc.record({ weight, podAffinityTerm: term }), {
      maxLength: 2,
    }),
  },
  { requiredKeys: [] },
);
const nodeTerm = fc
  .record({
    key: fc.constantFrom('zone', 'disk'),
    value: fc.constantFrom('z1', 'ssd'),
    operator: fc.constantFrom('In', 'NotIn'),
  })
  .map(({ key, value, operator }) => ({ matchExpressions: [{ key, operator, values: [value] }] }));
const nodeAffinity = fc.record(
  {
    requiredDuringSchedulingIgnoredDuringExecution: fc
      .array(nodeTerm, { minLength: 1, maxLength: 2 })
      .map((nodeSelectorTerms) => ({ nodeSelectorTerms })),
    preferredDuringSchedulingIgnoredDuringExecution: fc.array(fc.record({ weight, preference: nodeTerm }), {
      maxLength: 2,
    }),
  },
  { requiredKeys: [] },
);
const spread = fc.record(
  {
    topologyKey,
    labelSelector,
    maxSkew: fc.integer({ min: 1, max: 2 }),
    whenUnsatisfiable: fc.constantFrom('DoNotSchedule', 'ScheduleAnyway'),
    minDomains: fc.constantFrom(1, 3),
    nodeAffinityPolicy: fc.constantFrom('Honor', 'Ignore'),
    nodeTaintsPolicy: fc.constantFrom('Honor', 'Ignore'),
  },
  { requiredKeys: ['topologyKey', 'labelSelector', 'maxSkew', 'whenUnsatisfiable'] },
);
const toleration = fc.record(
  {
    key: fc.constantFrom('k1', 'k2', 'node.kubernetes.io/unschedulable'),
    operator: fc.constantFrom('Exists', 'Equal'),
    value: fc.constantFrom('v', 'w'),
    effect: effects,
  },
  { requiredKeys: ['key'] },
);

/** Makes a generated field undefined for three out of four pods. */
const seldom = <T>(arbitrary: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.oneof({ weight: 3, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary });

export const podDraft = fc.record({
  app: apps,
  namespace: fc.constantFrom('default', 'default', 'other'),
  cpu,
  memory,
  image: fc.constantFrom('rare', 'rare', 'small', 'large:1'),
  volumes: seldom(fc.subarray([...podVolumes], { minLength: 1, maxLength: 2 })),
  hostPort: seldom(fc.constantFrom(80, 81)),
  nodeSelector: seldom(fc.constant({ disk: 'ssd' })),
  nodeAffinity: seldom(nodeAffinity),
  podAffinity: seldom(podTerms),
  podAntiAffinity: seldom(podTerms),
  tolerations: seldom(fc.array(toleration, { maxLength: 2 })),
  spreads: seldom(fc.array(spread, { minLength: 1, maxLength: 2 })),
});
export type RandomPod = typeof podDraft extends fc.Arbitrary<infer T> ? T : never;

const given = <K extends string, T>(key: K, value: T | undefined) => (value === undefined ? {} : { [key]: value });

export function podFrom(name: string, draft: RandomPod): Pod {
  const { app, namespace, hostPort, nodeAffinity: ofNodes, podAffinity, podAntiAffinity, spreads, ...rest } = draft;
  const affinity = {
    ...given('nodeAffinity', ofNodes),
    ...given('podAffinity', podAffinity),
    ...given('podAntiAffinity', podAntiAffinity),
  };
  const spec = {
    ...given('nodeSelector', rest.nodeSelector),
    ...given('volumes', rest.volumes),
    ...given('tolerations', rest.tolerations),
    ...given('topologySpreadConstraints', spreads),
    affinity,
  } as Partial<PodSpec>;
  const made = pod(name, {
    namespace,
    labels: { app },
    ...given('cpu', rest.cpu),
    ...given('memory', rest.memory),
    ...(spec as object),
  });
  const own = { image: rest.image, ...(hostPort !== undefined && { ports: [{ containerPort: 80, hostPort }] }) };
  return {
    ...made,
    spec: { ...made.spec, containers: made.spec.containers.map((container) => ({ ...container, ...own })) },
  };
}
