/** Regression tests for objects that once made a component do too much work. All cases run in the small suite too. */
import type { KubeObject } from '@flotilla/api';
import t from 'tap';
import { type Consumer, type Scenario, accepted, findExcessWork, stopConsumers, withUid } from './bench.ts';
import { compose, controllers } from './control-plane.ts';
import { indexedJob, many, productCases, retention } from './found-cases.ts';
import { type Sent, container, ingress, labels, sent, stackService, template } from './neighbors.ts';
import * as agent from './node-agent.ts';

t.teardown(stopConsumers);

for (const { title, consumer, size, objectsAt, requestsAt, stayMs } of productCases) {
  await t.test(`the CPU time of the ${consumer.name} component grows linearly with ${title}`, async (t) => {
    const scenarioAt = (count: number): Scenario => ({
      objects: objectsAt(count).map(accepted),
      requests: requestsAt?.(count) ?? 1,
      stayMs: stayMs ?? 100,
    });
    t.equal(await findExcessWork(consumer, scenarioAt, { size, maxSize: 16 * size }), undefined);
  });
}

const largest = 2 ** 31 - 1;
const selector = { matchLabels: labels };
const workload = (kind: string, spec: object): Sent =>
  sent(`apps/v1 ${kind}`, 'grown', { spec: { selector, template, ...spec } });
const one = (object: Sent): Scenario => ({ objects: [accepted(object)] });

function cronJob(schedule: string, lastScheduleTime: string): Scenario {
  const jobTemplate = { spec: { template: { spec: { ...template.spec, restartPolicy: 'Never' } } } };
  const spec = { schedule, timeZone: 'Europe/Berlin', jobTemplate };
  return one(sent('batch/v1 CronJob', 'grown', { spec, status: { lastScheduleTime } }));
}

/**
 * Returns a scenario in which a StackService has run as a job with `replicas` replicas, and is then changed to an
 * ordinary service with an anonymous volume.
 */
function formerJob(replicas: number): Scenario {
  const task = { retention, mounts: [{ type: 'volume', target: '/v' }] };
  const job = accepted(stackService('grown', { mode: 'replicated-job', replicas, task })) as KubeObject & {
    spec: object;
  };
  const status = { acceptedGeneration: 1, currentSpec: job.spec };
  const changed = accepted({ ...stackService('grown', { task }), status } as Sent);
  return { objects: [withUid({ ...changed, metadata: { ...changed.metadata, generation: 2 } })] };
}

type ValueCase = readonly [title: string, consumer: Consumer, scenarioOf: (isExtreme: boolean) => Scenario];

/**
 * Cases in which a single extreme value in a small object must not cause a lot of work. The extreme object may cost at
 * most 20 times as much CPU time as the ordinary one.
 */
const valueCases: readonly ValueCase[] = [
  [
    'a Deployment with 2^31 replicas',
    controllers,
    (isExtreme) => one(workload('Deployment', { replicas: isExtreme ? largest : 9 })),
  ],
  [
    'a parallel StatefulSet with 2^31 replicas that starts at the ordinal 2^31',
    controllers,
    (isExtreme) => {
      const number = isExtreme ? largest : 9;
      return one(
        workload('StatefulSet', { replicas: number, ordinals: { start: number }, podManagementPolicy: 'Parallel' }),
      );
    },
  ],
  [
    'a Job whose success policy names 2^31 indexes',
    controllers,
    (isExtreme) => {
      const completions = isExtreme ? largest : 9;
      return one(indexedJob({ completions, successPolicy: { rules: [{ succeededIndexes: `0-${completions - 1}` }] } }));
    },
  ],
  [
    'a large Job with a parallelism of 100,000',
    controllers,
    (isExtreme) => {
      const count = isExtreme ? 100_000 : 1;
      const containers = many(500, (i) => ({ name: `c${i}`, image: container.image }));
      return one(indexedJob({ completions: count, parallelism: count }, { containers }));
    },
  ],
  [
    'a CronJob whose schedule never matches a date',
    controllers,
    (isExtreme) => cronJob(isExtreme ? '* * 31 2,4,6,9,11 *' : '* * * * *', '2025-12-31T23:59:00Z'),
  ],
  [
    'a CronJob that has missed millions of runs',
    controllers,
    (isExtreme) => cronJob('* * * * *', isExtreme ? '1971-01-01T00:00:00Z' : '2025-12-31T23:59:00Z'),
  ],
  ['a StackService that was a job with 2^31 replicas', compose, (isExtreme) => formerJob(isExtreme ? largest : 9)],
  [
    'an Ingress that names one certificate 2,000 times',
    agent.ingress,
    (isExtreme) =>
      one(
        ingress('grown', { spec: { tls: many(2000, (i) => ({ secretName: isExtreme || i === 0 ? 'v0' : 'none' })) } }),
      ),
  ],
];

for (const [title, consumer, scenarioOf] of valueCases) {
  await t.test(
    `the ${consumer.name} component uses about as much CPU time for ${title} as for an ordinary object of that kind`,
    async (t) => {
      t.equal(await findExcessWork(consumer, (size) => scenarioOf(size > 1), { size: 1, maxSize: 8 }), undefined);
    },
  );
}
