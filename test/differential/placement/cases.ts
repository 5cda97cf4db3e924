/**
 * Generates placement cases: a few nodes with devices, some of them taken, and one pod or one gang of identical pods.
 * Each case has its own nodes, driver and namespace, so many can share a cluster.
 */
import type { KubeObject, resourceV1 as v1 } from '@flotilla/api';
import { type Dice, createDice } from '../dice.ts';

export interface Case {
  /** The name of the namespace and of the DeviceClass, and the prefix of all other cluster-scoped names. */
  readonly name: string;
  readonly nodes: readonly { readonly name: string; readonly cpu: number; readonly rack: string | undefined }[];
  readonly slices: readonly v1.ResourceSliceSpec[];
  /** The name of a device that a DeviceTaintRule taints in all pools. */
  readonly ruledOut: string | undefined;
  /** The devices that other claims have. */
  readonly taken: readonly v1.DeviceRequestAllocationResult[];
  /** The requests of each pod's claim. */
  readonly claim: v1.DeviceClaim | undefined;
  /** The amount of an extended resource that each pod asks for, which the DeviceClass backs. */
  readonly extended: number | undefined;
  readonly cpu: number;
  readonly pods: number;
  readonly gang: { readonly minCount: number; readonly isInOneRack: boolean } | undefined;
}

export const driverOf = ({ name }: Pick<Case, 'name'>): string => `${name}.example.com`;
export const taint = { key: 'example.com/worn', effect: 'NoSchedule' } as const;
const range = (count: number): readonly number[] => Array.from({ length: count }, (_, i) => i);

/** The selectors, with `DRIVER` for the driver's name. The checker uses `holds`, so that it needs no CEL. */
export const selectors: readonly { readonly expression: string; readonly holds: (device: v1.Device) => boolean }[] = [
  {
    expression: 'device.attributes["DRIVER"].model == "large"',
    holds: ({ attributes }) => attributes?.['model']?.string === 'large',
  },
  {
    expression: 'device.attributes["DRIVER"].numa >= 1',
    holds: ({ attributes }) => (attributes?.['numa']?.int ?? 0) >= 1,
  },
  {
    expression: '"link" in device.attributes["DRIVER"]',
    holds: ({ attributes }) => attributes?.['link'] !== undefined,
  },
  {
    expression: 'device.capacity["DRIVER"].memory.compareTo(quantity("8")) >= 0',
    holds: ({ capacity }) => Number(capacity?.['memory']?.value) >= 8,
  },
];

function drawDevice({ pick, maybe }: Dice, i: number, kind: 'plain' | 'partitioned' | 'shared'): v1.Device {
  const link = maybe(0.6, [0, 1]);
  const requestPolicy =
    kind === 'shared'
      ? pick([
          undefined,
          { default: '2' },
          { default: '2', validValues: ['2', '4'] },
          { default: '1', validRange: { min: '1', step: '3' } },
        ])
      : undefined;
  return {
    name: `device-${i}`,
    attributes: {
      model: { string: pick(['small', 'large']) },
      numa: { int: pick([0, 1, 2]) },
      ...(link !== undefined && { link: { int: link } }),
    },
    capacity: { memory: { value: pick(['4', '8', '16']), requestPolicy } },
    taints: maybe(0.12, [[taint], [{ ...taint, effect: 'None' }]]),
    allowMultipleAllocations: kind === 'shared' ? true : undefined,
    consumesCounters:
      kind === 'partitioned'
        ? [{ counterSet: 'card', counters: { cores: { value: pick(['1', '2', '4']) } } }]
        : undefined,
  };
}

/** @param isUniform whether all devices are alike, so that the choice for one pod can't change how many others fit */
function drawPool(
  dice: Dice,
  name: string,
  place: Partial<v1.ResourceSliceSpec> & { readonly driver: string },
  isUniform: boolean,
): readonly v1.ResourceSliceSpec[] {
  const kind = dice.pick(['plain', 'plain', 'partitioned', 'shared']);
  const first = drawDevice(dice, 0, kind);
  const devices = range(dice.pick([1, 2, 4, 4, 6, 8])).map((i) =>
    isUniform ? { ...first, name: `device-${i}` } : drawDevice(dice, i, kind),
  );
  const counters = { sharedCounters: [{ name: 'card', counters: { cores: { value: dice.pick(['4', '8']) } } }] };
  const parts = kind === 'partitioned' ? [{ devices }, counters] : [{ devices }];
  const pool = { name, generation: 1, resourceSliceCount: parts.length + (dice.maybe(0.03, [1]) ?? 0) };
  return parts.map((part) => ({ ...place, pool, ...part }));
}

function drawClaim({ pick, maybe }: Dice, name: string, isGang: boolean): v1.DeviceClaim {
  const driver = driverOf({ name });
  const request = (): v1.ExactDeviceRequest => {
    const selector = maybe(0.35, selectors);
    const memory = maybe(0.25, ['1', '3', '8']);
    return {
      deviceClassName: name,
      ...((!isGang && maybe(0.08, [{ allocationMode: 'All' }])) || { count: pick([1, 1, 1, 2, 3]) }),
      selectors: selector && [{ cel: { expression: selector.expression.replace('DRIVER', driver) } }],
      tolerations: maybe(0.3, [[{ key: taint.key, operator: 'Exists' }]]),
      capacity: memory === undefined ? undefined : { requests: { memory } },
    };
  };
  const requests = range(isGang ? 1 : pick([1, 1, 2, 3])).map((i) =>
    !isGang && maybe(0.25, [true])
      ? { name: `r${i}`, firstAvailable: [0, 1].map((j) => ({ name: `s${j}`, ...request() })) }
      : { name: `r${i}`, exactly: request() },
  );
  // Kubernetes fails a whole attempt if `All` meets a constraint on any one node.
  if (isGang || JSON.stringify(requests).includes('"All"')) return { requests };
  const attribute = `${driver}/${pick(['numa', 'link', 'model'])}`;
  const constraint = maybe(0.4, [{ matchAttribute: attribute }, { distinctAttribute: attribute }]);
  return { requests, constraints: constraint && [{ ...constraint, requests: maybe(0.3, [['r0']]) }] };
}

export function drawCase(seed: number): Case {
  const dice = createDice(seed);
  const { pick, maybe } = dice;
  const name = `case-${seed}`;
  const driver = driverOf({ name });
  const isGang = maybe(0.35, [true]) === true;
  const nodes = range(pick([1, 2, 3, 4])).map((i) => ({
    name: `${name}-${i}`,
    cpu: pick([1, 2, 4]),
    rack: maybe(0.9, ['a', 'b']),
  }));
  const slices = nodes.flatMap(({ name: nodeName }) =>
    maybe(0.85, [true]) ? drawPool(dice, nodeName, { driver, nodeName }, isGang) : [],
  );
  // A pool for several nodes would make the number of a gang's pods that fit depend on which nodes come first.
  const nodeSelector = {
    nodeSelectorTerms: [
      {
        matchExpressions: [
          { key: 'case', operator: 'In', values: [name] },
          { key: 'rack', operator: 'In', values: ['a'] },
        ],
      },
    ],
  };
  if (!isGang && maybe(0.25, [true])) slices.push(...drawPool(dice, 'network', { driver, nodeSelector }, false));
  // The first device of a pool is taken, whose counters always suffice.
  const taken = slices.flatMap(({ pool, devices: [device] = [] }) => {
    if (!device || !maybe(0.35, [true])) return [];
    const share = device.allowMultipleAllocations && {
      shareID: '00000000-0000-4000-8000-000000000000',
      consumedCapacity: { memory: '2' },
    };
    return { request: 'r0', driver, pool: pool.name, device: device.name, ...share };
  });
  const need = pick(
    isGang ? ['claim', 'claim', 'extended', 'nothing'] : ['claim', 'claim', 'claim', 'claim', 'claim', 'extended'],
  );
  const pods = isGang ? pick([2, 3, 4]) : 1;
  return {
    name,
    nodes,
    slices,
    ruledOut: maybe(0.1, ['device-1']),
    taken: taken.slice(0, 4),
    claim: need === 'claim' ? drawClaim(dice, name, isGang) : undefined,
    extended: need === 'extended' ? pick([1, 2]) : undefined,
    cpu: pick([1, 1, 2]),
    pods,
    gang: isGang ? { minCount: pods - (maybe(0.2, [1]) ?? 0), isInOneRack: maybe(0.4, [true]) === true } : undefined,
  };
}

type Manifest = KubeObject & Readonly<Record<string, unknown>>;

/** Returns the objects that exist before the pods. A status must be written separately. */
export function settingOf(one: Case): readonly Manifest[] {
  const { name, gang } = one;
  const apiVersion = 'resource.k8s.io/v1';
  const namespace = name;
  const claim = (claimName: string, devices: unknown): Manifest => ({
    apiVersion,
    kind: 'ResourceClaim',
    metadata: { namespace, name: claimName },
    spec: { devices },
  });
  const group = gang && {
    schedulingPolicy: { gang: { minCount: gang.minCount } },
    ...(gang.isInOneRack && { schedulingConstraints: { topology: [{ key: 'rack' }] } }),
  };
  const ofDriver = [{ cel: { expression: `device.driver == "${driverOf(one)}"` } }];
  const rule = { deviceSelector: { driver: driverOf(one), device: one.ruledOut }, taint };
  return [
    { apiVersion: 'v1', kind: 'Namespace', metadata: { name } },
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { namespace, name: 'default' } },
    {
      apiVersion,
      kind: 'DeviceClass',
      metadata: { name },
      spec: { selectors: ofDriver, extendedResourceName: `example.com/${name}` },
    },
    ...one.nodes.map(({ name: node, cpu, rack }) => {
      const allocatable = { cpu: String(cpu), memory: '8Gi', pods: '110' };
      const labels = { case: name, ...(rack !== undefined && { rack }) };
      return {
        apiVersion: 'v1',
        kind: 'Node',
        metadata: { name: node, labels },
        status: { allocatable, capacity: allocatable },
      };
    }),
    ...one.slices.map((spec, i) => ({ apiVersion, kind: 'ResourceSlice', metadata: { name: `${name}-${i}` }, spec })),
    ...(one.ruledOut === undefined ? [] : [{ apiVersion, kind: 'DeviceTaintRule', metadata: { name }, spec: rule }]),
    ...one.taken.map((result, i) => ({
      ...claim(`taken-${i}`, { requests: [{ name: 'r0', exactly: { deviceClassName: name } }] }),
      status: { allocation: { devices: { results: [result] } } },
    })),
    ...(one.claim ? range(one.pods).map((i) => claim(`pod-${i}`, one.claim)) : []),
    ...(group
      ? [
          {
            apiVersion: 'scheduling.k8s.io/v1beta1',
            kind: 'PodGroup',
            metadata: { namespace, name: 'gang' },
            spec: group,
          },
        ]
      : []),
  ];
}

export function podsOf({ name, pods, cpu, claim, extended, gang }: Case): readonly Manifest[] {
  const limits = { cpu: String(cpu), ...(extended && { [`example.com/${name}`]: String(extended) }) };
  return range(pods).map((i) => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: name, name: `pod-${i}` },
    spec: {
      containers: [{ name: 'main', image: 'none', resources: { limits } }],
      nodeSelector: { case: name },
      // No controller removes the taint of a new node.
      tolerations: [{ operator: 'Exists' }],
      ...(claim && { resourceClaims: [{ name: 'devices', resourceClaimName: `pod-${i}` }] }),
      ...(gang && { schedulingGroup: { podGroupName: 'gang' } }),
    },
  }));
}
