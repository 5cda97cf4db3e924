/** Tests which devices a pod gets on one node, and the explanation if it gets none. */
import { type KubeObject, builtinKinds, decodeObject, type resourceV1 } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { buildNodeTable, buildSnapshot, nearestMiss } from '@flotilla/scheduler';
import t from 'tap';
import { cyclesOver, standardProfile } from './support/cycles.ts';
import { claim, claiming, driver, exactly, gpuClass, gpus, slice } from './support/devices.ts';
import { node } from './support/objects.ts';

function defaulted(object: KubeObject) {
  const kind = builtinKinds.byType(object);
  return kind.resource.defaults(decodeObject(kind, JSON.parse(JSON.stringify(object)) as unknown).object);
}

/** Returns the allocation of a claim with `devices` on the node `a`, or why there is none. */
function outcome(devices: object, objects: readonly KubeObject[]) {
  const all = [node('a', { labels: { rack: '1' } }), ...[gpuClass(), claim('p', devices), ...objects].map(defaulted)];
  const nodes = buildNodeTable(buildSnapshot(all));
  const cycles = cyclesOver(nodes, { profile: standardProfile(all), randomness: seededRandomness(1) });
  const result = cycles.run(claiming('p'));
  if (result.outcome !== 'fits')
    return `${result.diagnosis.message} ${nearestMiss(claiming('p'), nodes, result.diagnosis)}`;
  return cycles.placeOn(claiming('p'), 0).devices.claims[0].allocation;
}

const allocation = (...input: Parameters<typeof outcome>) => outcome(...input) as resourceV1.AllocationResult;
const select = (expression: string) => ({ selectors: [{ cel: { expression } }] });
const numa = (i: number) => ({ attributes: { numa: { int: i >> 1 } } });
const taken = (device: string, more = {}) => ({
  ...claim(`has-${device}`),
  status: { allocation: { devices: { results: [{ request: 'gpu', driver, pool: 'a', device, ...more }] } } },
});
const twoSlices = { pool: { name: 'a', generation: 1, resourceSliceCount: 2 } };
const uses = (name: string, value: string) => ({
  name,
  consumesCounters: [{ counterSet: 'card', counters: { memory: { value } } }],
});
const partitioned = [
  slice('a', [uses('whole', '8Gi'), uses('half-0', '4Gi'), uses('half-1', '4Gi')], twoSlices),
  slice(
    'a',
    undefined,
    { ...twoSlices, sharedCounters: [{ name: 'card', counters: { memory: { value: '8Gi' } } }] },
    'counters',
  ),
];
const shareable = (requestPolicy?: object) =>
  slice(
    'a',
    gpus(1, () => ({ allowMultipleAllocations: true, capacity: { memory: { value: '8Gi', requestPolicy } } })),
  );
const memory = (amount: string) => ({ capacity: { requests: { memory: amount } } });
const share = (amount: string) =>
  taken('gpu-0', { shareID: '00000000-0000-4000-8000-000000000000', consumedCapacity: { memory: amount } });
const broken = { key: 'broken', effect: 'NoSchedule' };
const rule = (deviceSelector: object) => ({
  apiVersion: 'resource.k8s.io/v1',
  kind: 'DeviceTaintRule',
  metadata: { name: 'r' },
  spec: { deviceSelector, taint: broken },
});
const one = (more: object) => ({ requests: [exactly('gpu', more)] });
const prioritized = {
  requests: [
    {
      name: 'gpu',
      firstAvailable: [
        { name: 'three', deviceClassName: 'gpu', count: 3 },
        { name: 'one', deviceClassName: 'gpu' },
      ],
    },
  ],
};

for (const [title, devices, objects, expected] of [
  ['a request takes the first free devices', one({ count: 2 }), [slice('a', gpus(4)), taken('gpu-0')], 'gpu-1 gpu-2'],
  [
    'too few free devices are counted',
    one({ count: 2 }),
    [slice('a', gpus(2)), taken('gpu-0')],
    /request gpu of claim gpu needs 2 devices of class gpu, and it has 1 free, 1 in use/,
  ],
  ['a missing class is named', one({ deviceClassName: 'tpu' }), [], /request gpu: device class tpu does not exist/],
  [
    'a selector reads attributes',
    one(select(`device.attributes["${driver}"].numa == 1`)),
    [slice('a', gpus(4, numa))],
    'gpu-2',
  ],
  [
    'a selector compares capacities and versions',
    one(
      select(
        `device.capacity["${driver}"].memory.isGreaterThan(quantity("1Gi")) && device.attributes["${driver}"].v.major() == 2`,
      ),
    ),
    [
      slice(
        'a',
        gpus(4, (i) => ({
          capacity: { memory: { value: `${i}Gi` } },
          attributes: { v: { version: `${i - 1 + Number(i === 0)}.0.0` } },
        })),
      ),
    ],
    'gpu-3',
  ],
  [
    'an unknown domain has no attributes',
    one(select('!has(device.attributes["other.com"].x) && !("other.com" in device.attributes)')),
    [slice('a', gpus(1))],
    'gpu-0',
  ],
  [
    'a failing selector is reported',
    one(select(`device.attributes["${driver}"].numa == 1`)),
    [slice('a', gpus(1))],
    /selector #0 on device gpu.example.com\/a\/gpu-0: CEL runtime error: no such key: numa/,
  ],
  [
    'matchAttribute backtracks',
    { ...one({ count: 2 }), constraints: [{ matchAttribute: `${driver}/numa` }] },
    [slice('a', gpus(4, numa)), taken('gpu-1')],
    'gpu-2 gpu-3',
  ],
  [
    'a constraint that fails is named',
    { ...one({ count: 3 }), constraints: [{ matchAttribute: `${driver}/numa` }] },
    [slice('a', gpus(4, numa))],
    /break the constraint matchAttribute: gpu.example.com\/numa/,
  ],
  [
    'distinctAttribute skips equal values',
    { ...one({ count: 2 }), constraints: [{ distinctAttribute: `${driver}/numa` }] },
    [slice('a', gpus(4, numa))],
    'gpu-0 gpu-2',
  ],
  [
    'an earlier request leaves a device to a later one',
    { requests: [exactly('any', { count: 2 }), exactly('near', select(`device.attributes["${driver}"].numa == 0`))] },
    [slice('a', gpus(3, numa))],
    'gpu-0 gpu-2 gpu-1',
  ],
  ['a prioritized list takes its first entry that fits', prioritized, [slice('a', gpus(3))], 'gpu-0 gpu-1 gpu-2'],
  ['a prioritized list falls back', prioritized, [slice('a', gpus(2))], 'gpu-0'],
  ['All takes every device', one({ allocationMode: 'All' }), [slice('a', gpus(2))], 'gpu-0 gpu-1'],
  [
    'All fails if one device is in use',
    one({ allocationMode: 'All' }),
    [slice('a', gpus(2)), taken('gpu-1')],
    /needs all devices of class gpu, and it has 1 free, 1 in use/,
  ],
  ['a claim has at most 32 devices', one({ allocationMode: 'All' }), [slice('a', gpus(33))], /more than 32 devices/],
  ['admin access ignores other claims', one({ adminAccess: true }), [slice('a', gpus(1)), taken('gpu-0')], 'gpu-0'],
  ['admin access occupies nothing', one({}), [slice('a', gpus(1)), taken('gpu-0', { adminAccess: true })], 'gpu-0'],
  ['partitions share their counters', one({ count: 2 }), partitioned, 'half-0 half-1'],
  [
    'an allocated partition blocks the others',
    one({}),
    [...partitioned, taken('whole')],
    /too little is left of the counter card\/memory/,
  ],
  [
    'an incomplete pool is not used',
    one({}),
    partitioned.slice(0, 1),
    /pool gpu.example.com\/a has 1 of its 2 ResourceSlices/,
  ],
  [
    'only the newest generation of a pool counts',
    one({}),
    [
      slice('a', gpus(1)),
      slice('a', [{ name: 'new' }], { pool: { name: 'a', generation: 2, resourceSliceCount: 1 } }, 'b'),
    ],
    'new',
  ],
  [
    'a misspelled capacity is named',
    one({ capacity: { requests: { memroy: '1Gi' } } }),
    [shareable()],
    /1 without a capacity named memroy/,
  ],
  [
    'each alternative of a prioritized list is explained',
    {
      requests: [
        {
          name: 'gpu',
          firstAvailable: [
            { name: 'three', deviceClassName: 'gpu', count: 3 },
            { name: 'rare', deviceClassName: 'gpu', ...select('false') },
          ],
        },
      ],
    },
    [slice('a', gpus(2))],
    /gpu\/three .* it has 2 free; request gpu\/rare .* 2 not matching the selectors/,
  ],
  ['a device is shared while it has capacity', one(memory('3Gi')), [shareable(), share('5Gi')], 'gpu-0'],
  [
    'a share does not exceed the capacity',
    one(memory('4Gi')),
    [shareable(), share('5Gi')],
    /1 with too little memory left/,
  ],
  [
    'a request is rounded up before it is compared',
    one(memory('3Gi')),
    [shareable({ default: '2Gi', validRange: { min: '2Gi', step: '2Gi' } }), share('5Gi')],
    /too little memory left/,
  ],
  [
    'a tainted device is skipped',
    one({}),
    [
      slice(
        'a',
        gpus(2, (i) => (i === 0 ? { taints: [broken] } : {})),
      ),
    ],
    'gpu-1',
  ],
  [
    'a taint can be tolerated',
    one({ tolerations: [{ key: 'broken', operator: 'Exists' }] }),
    [slice('a', gpus(1)), rule({})],
    'gpu-0',
  ],
  [
    'a DeviceTaintRule taints the devices that it selects',
    one({ count: 2 }),
    [slice('a', gpus(2)), rule({ device: 'gpu-1' })],
    /1 free, 1 with the untolerated taint broken/,
  ],
  [
    'one device too few for many requests is found at once',
    { requests: gpus(32).map(({ name }) => exactly(name)) },
    [slice('a', gpus(31))],
    /cannot allocate all claims.*another request needs it/,
  ],
  [
    'a search with too many combinations is given up',
    { requests: gpus(21).map(({ name }) => exactly(name)), constraints: [{ distinctAttribute: `${driver}/numa` }] },
    [slice('a', gpus(40, numa))],
    /timed out trying to allocate devices/,
  ],
] as [string, object, KubeObject[], string | RegExp][]) {
  t.test(title, async (t) => {
    const result = outcome(devices, objects);
    const found = typeof result === 'string' ? result : result.devices.results.map(({ device }) => device).join(' ');
    if (typeof expected === 'string') t.equal(found, expected);
    else t.match(found, expected);
  });
}

t.test('an allocation has the configurations of its classes and of the chosen requests', async (t) => {
  const opaque = (name: string) => ({ opaque: { driver, parameters: { name } } });
  const config = [
    { ...opaque('three'), requests: ['gpu/three'] },
    { ...opaque('one'), requests: ['gpu/one'] },
    opaque('all'),
  ];
  const devices = { requests: [...prioritized.requests, exactly('tuned', { deviceClassName: 'tuned' })], config };
  t.strictSame(
    allocation(devices, [slice('a', gpus(2)), gpuClass({ config: [opaque('class')] }, 'tuned')]).devices.config,
    [
      { ...opaque('class'), source: 'FromClass', requests: ['tuned'] },
      { ...opaque('one'), source: 'FromClaim', requests: ['gpu/one'] },
      { ...opaque('all'), source: 'FromClaim' },
    ],
  );
});

t.test('an allocation selects the nodes that can use its devices', async (t) => {
  const nodeSelector = { nodeSelectorTerms: [{ matchExpressions: [{ key: 'rack', operator: 'In', values: ['1'] }] }] };
  const onlyA = { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['a'] }] }] };
  const selectorWith = (spec: object, more?: () => object) =>
    allocation(one({}), [slice('a', gpus(1, more), spec)]).nodeSelector;
  t.same(selectorWith({}), onlyA);
  t.same(selectorWith({ nodeName: undefined, nodeSelector }), nodeSelector);
  t.equal(selectorWith({ nodeName: undefined, allNodes: true }), undefined);
  t.same(
    selectorWith({ nodeName: undefined, allNodes: true }, () => ({ bindsToNode: true })),
    onlyA,
  );
});

t.test('a share records the capacity that it consumes, rounded as the policy says', async (t) => {
  const consumed = (request: object, policy?: object) =>
    allocation(one(request), [shareable(policy)]).devices.results[0].consumedCapacity.memory;
  t.equal(consumed({}, undefined), '8Gi');
  t.equal(consumed({}, { default: '1Gi' }), '1Gi');
  t.equal(consumed(memory('3Gi'), { default: '2Gi', validValues: ['2Gi', '4Gi'] }), '4Gi');
  t.equal(consumed(memory('2500Mi'), { default: '1Gi', validRange: { min: '1Gi', step: '1Gi' } }), '3Gi');
});
