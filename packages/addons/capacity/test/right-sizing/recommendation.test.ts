/**
 * Unit tests for the right-sizing recommender: how usage samples become a history, how a history becomes a
 * recommendation, and which bounds limit the recommendation.
 */
import t from 'tap';
import type { LimitRange, Pod } from '@flotilla/api';
import { type UsageHistory, type VerticalPodAutoscaler, estimateResourceNeeds, withSample } from '@flotilla/capacity';
import { nextPeak } from '../../dist/peak.js';
import type { ContainerPolicy } from '../../dist/right-sizing/autoscaler.js';
import { withOomKill } from '../../dist/right-sizing/estimator.js';
import { admittedRequests } from '../../dist/right-sizing/limit-ranges.js';
import { type Observation, nextStatus } from '../../dist/right-sizing/recommender.js';
import {
  autoscaler,
  containerStatus,
  dayMs,
  exit,
  history,
  hourMs,
  mebibyte,
  minuteMs,
  minutesAgo,
  nowMs,
  pod,
  rounded,
} from '../objects.ts';

await t.test(
  'nextPeak raises the recorded peak usage immediately, and lowers it only gradually and after a waiting period',
  async (t) => {
    const cases = [
      ['a higher usage', 11, 500, { value: 11, heldUntilMs: 1500 }],
      ['the same usage', 10, 500, { value: 10, heldUntilMs: 1500 }],
      ['a lower usage while it is held', 2, 999, { value: 10, heldUntilMs: 1000 }],
      ['an eighth of a half-life later', 2, 1500, { value: 9.34, heldUntilMs: 1500 }],
      ['after a long gap', 2, 1_000_000, { value: 8.73, heldUntilMs: 1_000_000 }],
    ] as const;
    for (const [title, usage, atMs, peak] of cases)
      t.strictSame(
        rounded(nextPeak({ value: 10, heldUntilMs: 1000 }, { usage, atMs }, { waitMs: 1000, halfLifeMs: 4000 })),
        peak,
        title,
      );
  },
);

await t.test(
  'withSample computes the plain mean and variance of the samples while the usage history is short',
  async (t) => {
    const first = withSample(undefined, { cpu: 100, memory: 50 }, 1000);
    const memoryPeak = { value: 50, heldUntilMs: 1000 + 7 * dayMs };
    t.strictSame(rounded(first), {
      observedMs: 1,
      sampledAtMs: 1000,
      cpuMean: 100,
      cpuVariance: 0,
      memoryMean: 50,
      memoryPeak,
    });
    const second = withSample(
      { ...first, observedMs: minuteMs, cpuVariance: 400 },
      { cpu: 200, memory: 30 },
      1000 + minuteMs,
    );
    t.strictSame(rounded(second), {
      observedMs: 2 * minuteMs,
      sampledAtMs: 61_000,
      cpuMean: 150,
      cpuVariance: 2700,
      memoryMean: 40,
      memoryPeak,
    });
    t.equal(
      withSample(first, { cpu: 0, memory: 0 }, dayMs).observedMs,
      1 + 5 * minuteMs,
      'a gap counts as five minutes',
    );
    t.equal(withSample(first, { cpu: 0, memory: 0 }, 0).observedMs, 2, 'a clock that goes back takes nothing away');
  },
);

await t.test(
  "in a container's usage history, mean memory has a half-life of 15 minutes, mean CPU one of a day, and an OOM kill fades after a week",
  async (t) => {
    const idleFor = (ms: number): UsageHistory => {
      let next = withOomKill(history({ memoryMean: 100 }), 0, nowMs);
      for (let atMs = nowMs + 5 * minuteMs; atMs <= nowMs + ms; atMs += 5 * minuteMs)
        next = withSample(next, { cpu: 0, memory: 0 }, atMs);
      return next;
    };
    t.strictSame(rounded([idleFor(15 * minuteMs).memoryMean, idleFor(dayMs).cpuMean]), [50, 50]);
    t.strictSame(rounded([7, 8].map((days) => (idleFor(days * dayMs).oomPeak?.value ?? 0) / mebibyte)), [1200, 600]);
  },
);

await t.test(
  'withOomKill raises the memory need to 20 % above the request or the peak usage, and by at least 100 MiB',
  async (t) => {
    const calledFor = (known: UsageHistory | undefined, requestMi: number) =>
      (withOomKill(known, requestMi * mebibyte, nowMs).oomPeak?.value ?? 0) / mebibyte;
    t.strictSame(
      rounded([calledFor(undefined, 50), calledFor(history(), 50), calledFor(history(), 2000)]),
      [150, 1200, 2400],
    );
  },
);

await t.test(
  'estimateResourceNeeds adds a safety margin to measured usage, and uses a larger margin while the usage history is short',
  async (t) => {
    const idle = { cpuMean: 1, cpuVariance: 0, memoryPeak: { value: 1, heldUntilMs: 0 } };
    const cases: readonly (readonly [string, Partial<UsageHistory>, cpu: number[], memoryMi: number[]])[] = [
      ['a long history', {}, [123.5, 130, 143], [1019.2, 1040, 1060.8]],
      ['memory that is at its peak', { memoryMean: 1000 * mebibyte }, [123.5, 130, 143], [1078, 1100, 1122]],
      ['an OOM kill', { oomPeak: { value: 2000 * mebibyte, heldUntilMs: 0 } }, [123.5, 130, 143], [1960, 2000, 2040]],
      ['an idle container', idle, [23.75, 25, 27.5], [62.72, 64, 65.28]],
      ['four hours', { observedMs: 4 * hourMs }, [123.5, 195, 653.25], [1019.2, 1560, 5101.2]],
      ['the first sample', { observedMs: 1e-6 }, [123.5, 260, 260_286], [1019.2, 2080, 2_082_121.6]],
    ];
    for (const [title, fields, cpu, memory] of cases) {
      const found = Object.values(estimateResourceNeeds(history(fields))).map(
        ({ lowerBound, target, upperBound }, index) =>
          [lowerBound, target, upperBound].map((amount) => amount / (index === 0 ? 1 : mebibyte)),
      );
      t.strictSame(rounded(found), [cpu, memory], title);
    }
  },
);

const limitRange = (...limits: LimitRange['spec']['limits']): LimitRange => ({
  apiVersion: 'v1',
  kind: 'LimitRange',
  metadata: { name: 'range' },
  spec: { limits },
});

await t.test(
  "admittedRequests returns the request range that keeps a container's request, limit and pod total within the LimitRanges",
  async (t) => {
    const cpu = (request: string, limit: string) => ({
      resources: { requests: { cpu: request }, limits: { cpu: limit } },
    });
    const pods = [pod([{ name: 'side', ...cpu('300m', '400m') }, cpu('100m', '200m')])];
    const perContainer = { type: 'Container', min: { cpu: '50m' }, max: { cpu: '1' } };
    const perPod = { type: 'Pod', min: { cpu: '200m' }, max: { cpu: '1200m' } };
    const ratio = { type: 'Container', maxLimitRequestRatio: { cpu: '3' } };
    const ofMemory = {
      type: 'Container',
      min: { memory: '1' },
      max: { memory: '2' },
      maxLimitRequestRatio: { memory: '2' },
    };
    const requestsOnly = { scalesLimit: false };
    const cases: readonly (readonly [
      string,
      LimitRange['spec']['limits'],
      Partial<Parameters<typeof admittedRequests>[1]>,
      number,
      number,
    ])[] = [
      ['no bound for this resource', [ofMemory, { type: 'Container' }], { pods: [], lastTarget: 300 }, 0, Infinity],
      ['a limit that grows with the request', [perContainer], { lastTarget: 300 }, 50, 500],
      ['a limit that stays', [perContainer], requestsOnly, 50, 1000],
      ['no limit', [perContainer], { pods: [pod([{ resources: { requests: { cpu: '100m' } } }])] }, 50, 1000],
      [
        'no request, or no such container',
        [perContainer, perPod],
        { pods: [pod([{}]), pod([{ name: 'side' }])] },
        50,
        1000,
      ],
      ["the pod's bounds", [perPod], {}, 50, 200],
      ["the pod's bounds, with a limit that stays", [perPod], requestsOnly, 50, 300],
      ['the tightest of several', [perPod, { type: 'Container', min: { cpu: '60m' } }], {}, 60, 200],
      ['a ratio that is kept anyway', [ratio], {}, 0, Infinity],
      ['a ratio to a limit that stays', [ratio], requestsOnly, 67, Infinity],
      ['no pod and no target', [perContainer], { pods: [] }, 50, 1000],
      ['no pod, but an earlier target', [perContainer], { pods: [], lastTarget: 300 }, 300, 300],
      ['an earlier target below a new minimum', [perContainer], { pods: [], lastTarget: 10 }, 50, 50],
    ];
    for (const [title, items, fields, min, max] of cases) {
      const sizing = {
        pods,
        containerName: 'main',
        name: 'cpu',
        scalesLimit: true,
        lastTarget: undefined,
        ...fields,
      } as const;
      t.strictSame(admittedRequests([limitRange(...items)], sizing), { min, max }, title);
    }
  },
);

function observe(of: VerticalPodAutoscaler, fields: Partial<Observation> = {}) {
  const nothing = { rival: undefined, limitRanges: [], largestNode: { cpu: 0, memory: 0 }, usageOf: () => undefined };
  return nextStatus({ autoscaler: of, pods: [pod([{}])], nowMs, ...nothing, ...fields });
}

const known = (fields: Partial<UsageHistory> = {}) => ({
  history: [{ containerName: 'main', usage: history({ cpuMean: 101, ...fields }) }],
});
const policies = (...containerPolicies: readonly ContainerPolicy[]) => ({ resourcePolicy: { containerPolicies } });

await t.test('nextStatus recommends the estimated resources, rounded up to whole millicores and MiB', async (t) => {
  const target = { cpu: '132m', memory: '1040Mi' };
  const recommendation = {
    containerName: 'main',
    target,
    lowerBound: { cpu: '125m', memory: '1020Mi' },
    upperBound: { cpu: '145m', memory: '1061Mi' },
    uncappedTarget: target,
  };
  const status = { ...known(), lastDisruptionTime: 'then' };
  t.strictSame(rounded(observe(autoscaler({}, status))), {
    ...status,
    observedGeneration: 3,
    recommendation: { containerRecommendations: [recommendation] },
    conditions: [{ type: 'RecommendationProvided', status: 'True', lastTransitionTime: minutesAgo(0) }],
  });
});

await t.test(
  "nextStatus caps a recommendation by the container's policy (or the `*` policy), by LimitRanges and by the largest node",
  async (t) => {
    const cpuOnly = { containerName: '*', controlledResources: ['cpu'] } as const;
    const limited = {
      pods: [pod([{ resources: { requests: { cpu: '10m' }, limits: { cpu: '20m' } } }])],
      limitRanges: [limitRange({ type: 'Container', max: { cpu: '100m' } })],
    };
    const cases: readonly (readonly [string, readonly ContainerPolicy[], Partial<Observation>, string | undefined])[] =
      [
        ['minAllowed', [{ ...cpuOnly, minAllowed: { cpu: '140m' } }], {}, '140m 140m 145m 132m'],
        ['maxAllowed', [{ ...cpuOnly, maxAllowed: { cpu: '130m' } }], {}, '125m 130m 130m 132m'],
        [
          'the own policy wins',
          [
            { containerName: '*', mode: 'Off' },
            { ...cpuOnly, containerName: 'main' },
          ],
          {},
          '125m 132m 145m 132m',
        ],
        [
          'the largest node wins over minAllowed',
          [{ ...cpuOnly, minAllowed: { cpu: '2' } }],
          { largestNode: { cpu: 1000, memory: 1 } },
          '1 1 1 132m',
        ],
        ['a LimitRange bounds the limit', [cpuOnly], limited, '50m 50m 50m 132m'],
        ['or only the request', [{ ...cpuOnly, controlledValues: 'RequestsOnly' }], limited, '100m 100m 100m 132m'],
        ['mode Off', [{ containerName: '*', mode: 'Off' }], {}, undefined],
        ['no controlled resource', [{ containerName: '*', controlledResources: [] }], {}, undefined],
        ['a rival', [], { rival: 'older' }, undefined],
      ];
    for (const [title, containerPolicies, fields, expected] of cases) {
      const [one] =
        observe(autoscaler(policies(...containerPolicies), known()), fields).recommendation?.containerRecommendations ??
        [];
      t.equal(
        one &&
          [one.lowerBound, one.target, one.upperBound, one.uncappedTarget]
            .flatMap((list = {}) => Object.values(list))
            .join(' '),
        expected,
        title,
      );
    }
  },
);

await t.test(
  'nextStatus samples the highest usage among the replicas once a minute, for each container that the pods currently have',
  async (t) => {
    const pods = ['a', 'b', 'unmeasured'].map((name) => pod([{ name: 'side' }, {}], null, { name }));
    const usage = new Map([
      ['a', { cpu: 1, memory: 20 }],
      ['b', { cpu: 2, memory: 10 }],
    ]);
    const usageOf = ({ metadata }: Pod) => usage.get(metadata.name);
    const stale = { history: [{ containerName: 'removed', usage: history() }] };
    t.strictSame(
      observe(autoscaler({}, stale), { pods, usageOf }).history?.map(({ containerName, usage }) => [
        containerName,
        usage.cpuMean,
        usage.memoryMean,
      ]),
      [
        ['main', 2, 20],
        ['side', 2, 20],
      ],
    );
    const isSampled = (ageMs: number) =>
      observe(autoscaler({}, known({ sampledAtMs: nowMs - ageMs })), { pods, usageOf }).history?.[0]?.usage
        .sampledAtMs === nowMs;
    t.strictSame([59_999, 60_000, -60_000].map(isSampled), [false, true, true]);
    t.strictSame(
      observe(autoscaler({}, stale), { pods: [] }).history,
      stale.history,
      'a workload without pods keeps its history',
    );
    const crowded = pod(
      Array.from({ length: 101 }, (_, index) => ({ name: `c${index}` })),
      null,
      { name: 'a' },
    );
    t.equal(observe(autoscaler(), { pods: [crowded], usageOf }).history?.length, 100);
  },
);

await t.test(
  'nextStatus counts each OOM kill once, based on the memory request that the container actually had',
  async (t) => {
    const memory = (mebibytes: number) => ({ resources: { requests: { memory: `${mebibytes}Mi` } } });
    const killed = (status: object, container: object = memory(2000)) =>
      pod([{ name: 'side', ...memory(9000) }, container], {
        containerStatuses: [containerStatus({ name: 'side' }), containerStatus(status)],
      });
    const lastState = exit('OOMKilled', 5);
    const cases: readonly (readonly [string, readonly Pod[], mebibytes: number | undefined, minutesAgo: number])[] = [
      ['a kill before a restart', [killed({ lastState })], 2400, 5],
      ['a kill just now', [killed({ state: exit('OOMKilled', 0), lastState })], 2400, 0],
      ['a container that is not resized yet', [killed({ lastState, ...memory(3000) })], 3600, 5],
      ['a container without a request', [killed({ lastState }, {})], 1200, 5],
      ['two replicas', [killed({ lastState: exit('OOMKilled', 2) }), killed({ lastState })], 2400, 2],
      ['a node whose clock is a minute ahead', [killed({ lastState: exit('OOMKilled', -1) })], 2400, -1],
      ['a node whose clock is further ahead', [killed({ lastState: exit('OOMKilled', -2) })], undefined, 10],
      ['the kill that has been counted', [killed({ lastState: exit('OOMKilled', 10) })], undefined, 10],
      ['another exit since', [killed({ state: exit('Error', 1), lastState })], undefined, 10],
    ];
    const status = { history: [{ containerName: 'main', usage: history(), oomKilledAtMs: nowMs - 10 * minuteMs }] };
    for (const [title, pods, mebibytes, minutes] of cases) {
      const [next] = observe(autoscaler({}, status), { pods }).history ?? [];
      t.strictSame(
        [next?.usage.oomPeak?.value, next?.oomKilledAtMs],
        [mebibytes && mebibytes * mebibyte, nowMs - minutes * minuteMs],
        title,
      );
    }
  },
);

await t.test(
  'nextStatus sets conditions that explain why a recommendation is missing or has low confidence',
  async (t) => {
    const [provided, missing] = ['RecommendationProvided True', 'RecommendationProvided False'];
    const waiting = `${missing} metrics.k8s.io has reported no usage yet`;
    const named = (containerName: string) => policies({ containerName: '*' }, { containerName });
    const both = {
      history: [...known().history, { containerName: 'side', usage: history({ observedMs: dayMs - 1 }) }],
    };
    const cases: readonly (readonly [VerticalPodAutoscaler, Partial<Observation>, ...string[]])[] = [
      [autoscaler(), {}, waiting],
      [autoscaler(named('main'), known({ observedMs: dayMs })), {}, provided],
      [
        autoscaler({ resourcePolicy: {} }, both),
        { pods: [pod([{}, { name: 'side' }])] },
        provided,
        'LowConfidence True Less than a day of usage has been observed',
      ],
      [
        autoscaler(named('typo')),
        { pods: [] },
        waiting,
        'NoPodsMatched True Deployment web controls no pods. Batch pods and pods with pod-level resources do not count',
      ],
      [
        autoscaler(named('typo'), known()),
        {},
        provided,
        'ConfigUnsupported True The pods have no container "typo". Init containers and sidecars are not sized',
      ],
      [
        autoscaler({}, known()),
        { rival: 'older' },
        missing,
        'ConfigUnsupported True VerticalPodAutoscaler older already updates Deployment web',
      ],
    ];
    for (const [one, fields, ...expected] of cases)
      t.strictSame(
        observe(one, fields).conditions?.map(({ type, status, message }) => [type, status, message].join(' ').trim()),
        expected,
      );
    t.equal(observe(autoscaler()).recommendation, undefined);

    const conditions = [
      { type: 'RecommendationProvided', status: 'False', lastTransitionTime: 'before' },
      { type: 'LowConfidence', status: 'True', lastTransitionTime: 'before' },
    ] as const;
    const times = observe(autoscaler({}, { ...known({ observedMs: 1 }), conditions })).conditions?.map(
      (one) => one.lastTransitionTime,
    );
    t.strictSame(times, [minutesAgo(0), 'before'], 'only a condition that changes gets a new time');
  },
);
