/**
 * Tests `planNode`: how much capacity a node offers to batch pods, and which batch pods are evicted. The test node has
 * 1,000 units each of CPU and memory.
 */
import t from 'tap';
import { type BatchPod, type NodeState, type PerResource, planNode } from '@flotilla/capacity';
import { minuteMs, rounded } from './objects.ts';

const both = (amount: number): PerResource => ({ cpu: amount, memory: amount });
const allocatable = both(1000);

/**
 * A period in a pod's life: its request, its usage (undefined if there are no metrics), and the number of minutes.
 * Usage is sampled once a minute.
 */
type Period = readonly [request: number, usage: number | undefined, minutes: number];

function offerAfter(...periods: readonly Period[]): unknown {
  let [state, offer, atMs]: [NodeState | undefined, number, number] = [undefined, 0, 0];
  for (const [request, usage, minutes] of periods) {
    for (let minute = 0; minute < minutes; minute++) {
      const ordinary = [{ uid: 'a', request: both(request), usage: usage === undefined ? undefined : both(usage) }];
      ({
        state,
        offer: { memory: offer },
      } = planNode({ allocatable, ordinary, batch: [], atMs: (atMs += minuteMs) }, state));
    }
  }
  return rounded(offer);
}

await t.test(
  "planNode offers batch pods 95 % of a node's capacity, minus a reserve for the other pods that is based on their measured usage",
  async (t) => {
    const settled: Period = [510, 100, 1000];
    const cases: readonly (readonly [string, readonly Period[], number])[] = [
      ['the request is reserved for five minutes', [[510, 100, 6]], 440],
      ['half an hour later, half the distance is gone', [[510, 100, 36]], 640],
      ['in the end the usage plus 10 % is reserved', [settled], 840],
      ['a higher usage counts at once', [settled, [510, 200, 1]], 730],
      ['the margin ends at the request', [settled, [510, 500, 1]], 440],
      ['usage beyond the request has no margin', [settled, [510, 600, 1]], 350],
      ['the offer is never negative', [[510, 990, 1]], 0],
      ['without metrics the request counts', [settled, [510, undefined, 1]], 440],
      [
        'or a higher usage that was seen',
        [
          [510, 600, 1],
          [510, undefined, 100],
        ],
        350,
      ],
      ['the reservation survives a gap in the metrics', [settled, [510, undefined, 1], [510, 100, 1]], 840],
      ['a pod that is resized upwards starts again', [settled, [511, 100, 6]], 439],
      ['a pod that is resized downwards does not', [settled, [509, 100, 1]], 840],
    ];
    for (const [title, periods, offer] of cases) t.equal(offerAfter(...periods), offer, title);
  },
);

type Named = BatchPod & { readonly name: string };

const batchPod = (name: string, fields: Partial<BatchPod> = {}): Named => ({
  name,
  request: both(100),
  priority: 0,
  createdMs: 5,
  ...fields,
});
const four = [
  batchPod('important', { priority: 2, createdMs: 9 }),
  batchPod('old', { createdMs: 1 }),
  batchPod('young'),
  batchPod('useful', { priority: 1 }),
];

/**
 * Runs `planNode` once for each usage sample, on a node whose only non-batch pod requests 800 units each of CPU and
 * memory. Returns, as text, the batch pods that the last plan evicts.
 */
function victimsAfter(
  samples: readonly (readonly [minute: number, usage: PerResource | undefined])[],
  batch = four,
): string {
  let plan: ReturnType<typeof planNode<Named>> | undefined;
  for (const [minute, usage] of samples)
    plan = planNode(
      { allocatable, ordinary: [{ uid: 'a', request: both(800), usage }], batch, atMs: (minute + 60) * minuteMs },
      plan?.state,
    );
  return (plan?.victims ?? []).map(({ pod, resource }) => `${pod.name} for ${resource}`).join(', ');
}

await t.test(
  'planNode evicts batch pods until the shortage is covered, starting with the lowest priority and the youngest pod',
  async (t) => {
    const memory = (amount: number) => ({ cpu: 0, memory: amount });
    const cpu = (amount: number) => ({ cpu: amount, memory: 0 });
    const cases = [
      [
        'the node is just large enough',
        victimsAfter([
          [0, both(600)],
          [9, both(600)],
        ]),
        '',
      ],
      [
        'nothing is measured',
        victimsAfter([
          [0, undefined],
          [9, undefined],
        ]),
        '',
      ],
      ['memory is short', victimsAfter([[0, memory(700)]]), 'young for memory'],
      [
        'memory beyond the request counts',
        victimsAfter([[0, memory(801)]]),
        'young for memory, old for memory, useful for memory',
      ],
      [
        'a pod without memory frees none',
        victimsAfter([[0, memory(901)]], [batchPod('none', { request: cpu(1) }), batchPod('old', { createdMs: 1 })]),
        'old for memory',
      ],
      [
        'CPU is short for less than five minutes',
        victimsAfter([
          [0, cpu(700)],
          [4.9, cpu(700)],
        ]),
        '',
      ],
      [
        'CPU is short for five minutes',
        victimsAfter([
          [0, cpu(700)],
          [3, cpu(700)],
          [5, cpu(700)],
        ]),
        'young for cpu',
      ],
      [
        'CPU was enough in between',
        victimsAfter([
          [0, cpu(700)],
          [3, cpu(600)],
          [5, cpu(700)],
        ]),
        '',
      ],
      [
        'CPU beyond the request does not count',
        victimsAfter([
          [0, cpu(999)],
          [5, cpu(999)],
        ]),
        'young for cpu, old for cpu',
      ],
      [
        'both are short',
        victimsAfter([
          [0, cpu(800)],
          [5, { cpu: 800, memory: 700 }],
        ]),
        'young for memory, old for cpu',
      ],
    ] as const;
    for (const [title, victims, expected] of cases) t.equal(victims, expected, title);
  },
);
