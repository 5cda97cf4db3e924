/** Tests the CronJob controller: schedule syntax, time zones, missed runs and concurrency policies. */
import { type CronJob, type Job, cronJobs, jobs } from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Cluster, clusterWith } from '../support/cluster.ts';
import { readEvents } from '../support/events.ts';

const at = { namespace: 'default', name: 'tick' };
const minuteMs = 60_000;
const dayMs = 1440 * minuteMs;

/**
 * Starts the CronJob controller and creates a CronJob. The clock starts on Thursday, January 1, 2026, at 00:00 UTC.
 * Jobs never finish, because the Job controller is not running.
 */
async function startCron(t: Test, spec: Partial<CronJob['spec']>): Promise<Cluster> {
  const cluster = await clusterWith(t, ['cronjob-controller']);
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'a', image: 'a' }] } };
  const whole = { schedule: '* * * * *', jobTemplate: { spec: { template } }, ...spec };
  const cronJob = { apiVersion: 'batch/v1', kind: 'CronJob', metadata: at, spec: whole } as CronJob;
  await cluster.client.resource(cronJobs).create(cronJob);
  return cluster;
}

async function jobsOf({ client }: Cluster): Promise<readonly Job[]> {
  return (await client.resource(jobs).list()).items;
}

/** Returns the scheduled times of all existing Jobs, sorted and in the form `01-31 23:59`. */
async function times(cluster: Cluster): Promise<readonly string[]> {
  return (await jobsOf(cluster))
    .map(({ metadata }) => metadata.annotations?.['batch.kubernetes.io/cronjob-scheduled-timestamp'] ?? '')
    .map((time) => time.slice(5, 16).replace('T', ' '))
    .sort();
}

async function change({ client }: Cluster, spec: Partial<CronJob['spec']>): Promise<void> {
  await client.resource(cronJobs).patch(at, { type: 'application/merge-patch+json', body: { spec } });
}

const meanings: readonly (readonly [schedule: string, forMs: number, times: readonly string[]])[] = [
  ['0/5 * * * *', 11 * minuteMs, ['01-01 00:05', '01-01 00:10']],
  ['5/25 * * * *', 66 * minuteMs, ['01-01 00:05', '01-01 00:30', '01-01 00:55', '01-01 01:05']],
  ['*/90 * * * *', 121 * minuteMs, ['01-01 01:00', '01-01 02:00']],
  ['?/40 1-3/2 ? * ?', dayMs, ['01-01 01:00', '01-01 01:40', '01-01 03:00', '01-01 03:40']],
  ['  007 0 * JAN/6 Fri/1 ', 5 * dayMs, ['01-02 00:07', '01-03 00:07']],
  // With a step above 1, `*` in the day-of-month field no longer means "any day". The schedule then fires when either
  // the day of the month or the day of the week matches.
  ['1 0 */5 * sat', 6 * dayMs, ['01-01 00:01', '01-03 00:01', '01-06 00:01']],
  ['1 0 */1 * sat', 6 * dayMs, ['01-03 00:01']],
  ['1 0 2,* * sat', 6 * dayMs, ['01-03 00:01']],
  ['1 0 3 * 0-6', 2 * dayMs, ['01-01 00:01', '01-02 00:01']],
  ['0 0 30 2 *', dayMs, []],
  ['@weekly', 5 * dayMs, ['01-04 00:00']],
  ['@every 1h30m', 200 * minuteMs, ['01-01 01:30', '01-01 03:00']],
];

for (const [schedule, forMs, wanted] of meanings) {
  t.test(`the CronJob schedule "${schedule}" fires at the same times as in Kubernetes`, async (t) => {
    const cluster = await startCron(t, { schedule });
    await cluster.clock.advance(forMs);
    t.same(await times(cluster), wanted);
    t.same(await readEvents(cluster, 'UnparseableSchedule'), []);
  });
}

t.test('a CronJob schedule that uses a month name as a step value is rejected', (t) =>
  t.rejects(startCron(t, { schedule: '0 0 * */feb *' }), /failed to parse int/u),
);

t.test("a CronJob's schedule is interpreted in its timeZone, in both standard and daylight saving time", async (t) => {
  const cluster = await startCron(t, { schedule: '0 9 2 1,4 *', timeZone: 'Europe/Berlin' });
  await cluster.clock.advance(100 * dayMs);
  t.same(await times(cluster), ['01-02 08:00', '04-02 07:00']);
});

t.test(
  'after many missed runs, a CronJob starts only the most recent one and records a TooManyMissedTimes Event',
  async (t) => {
    const cluster = await startCron(t, { schedule: '*/10 * * * *', suspend: true });
    await cluster.clock.advance(2 * dayMs + 25 * minuteMs);
    await change(cluster, { suspend: false });
    await cluster.clock.advance(1000);
    t.same(await times(cluster), ['01-03 00:20']);
    t.equal((await readEvents(cluster, 'TooManyMissedTimes')).length, 1);
  },
);

for (const [startingDeadlineSeconds, wanted] of [
  [200, ['01-01 00:30']],
  [400, ['01-01 00:20', '01-01 00:30']],
] as const) {
  t.test(
    `a CronJob run that is 300 s late starts only if startingDeadlineSeconds (${startingDeadlineSeconds}) allows it`,
    async (t) => {
      const cluster = await startCron(t, { schedule: '*/10 * * * *', suspend: true, startingDeadlineSeconds });
      await cluster.clock.advance(25 * minuteMs);
      await change(cluster, { suspend: false });
      await cluster.clock.advance(6 * minuteMs);
      t.same(await times(cluster), wanted);
    },
  );
}

t.test(
  'with concurrencyPolicy Forbid, a CronJob starts no Job while one is active, and starts the last missed run afterward',
  async (t) => {
    const cluster = await startCron(t, { concurrencyPolicy: 'Forbid' });
    await cluster.clock.advance(3.5 * minuteMs);
    t.same(await times(cluster), ['01-01 00:01']);
    for (const { metadata } of await jobsOf(cluster)) {
      await cluster.client.resource(jobs).delete(metadata, { propagationPolicy: 'Background' });
    }
    await cluster.clock.advance(1000);
    t.same(await times(cluster), ['01-01 00:03']);
  },
);

t.test(
  'with concurrencyPolicy Forbid, a CronJob starts no second Job even if the first is not in the cache yet',
  async (t) => {
    const cluster = await startCron(t, { concurrencyPolicy: 'Forbid' });
    cluster.server.history.holdWatches('batch/jobs');
    await cluster.clock.advance(2.5 * minuteMs);
    t.same(await times(cluster), ['01-01 00:01']);
    t.same(await readEvents(cluster, 'MissingJob'), []);
  },
);

for (const lagging of ['batch/cronjobs', 'batch/jobs']) {
  t.test(
    `the CronJob controller records no UnexpectedJob or MissingJob Event while the cache of ${lagging} lags`,
    async (t) => {
      const cluster = await startCron(t, { concurrencyPolicy: 'Replace' });
      await cluster.clock.advance(1.9 * minuteMs);
      cluster.server.history.holdWatches(lagging);
      await cluster.clock.advance(0.2 * minuteMs);
      cluster.server.history.releaseWatches();
      await cluster.clock.advance(minuteMs);
      t.same(await times(cluster), ['01-01 00:03']);
      t.same([await readEvents(cluster, 'UnexpectedJob'), await readEvents(cluster, 'MissingJob')], [[], []]);
    },
  );
}

t.test(
  'with concurrencyPolicy Replace, a CronJob deletes the active Job, but never the Job for the current scheduled time',
  async (t) => {
    const cluster = await startCron(t, { concurrencyPolicy: 'Replace' });
    await cluster.clock.advance(1.5 * minuteMs);
    let rejections = 1;
    cluster.server.intercept = ({ verb, ref }) => {
      if (verb === 'update' && ref.resource === 'cronjobs' && rejections-- > 0) throw new Error('not now');
    };
    await cluster.clock.advance(minuteMs);
    t.same(await times(cluster), ['01-01 00:02']);
    t.equal((await readEvents(cluster, 'SuccessfulDelete')).length, 1);
    t.same(await readEvents(cluster, 'UnexpectedJob'), [], 'although the first write of the status failed');
    const { status } = await cluster.client.resource(cronJobs).get(at);
    t.match(status, { lastScheduleTime: '2026-01-01T00:02:00Z', active: { length: 1 } });
  },
);

t.test(
  'when a CronJob deletes a just-finished Job because of the history limit, it records a SuccessfulDelete Event but no SawCompletedJob Event',
  async (t) => {
    const cluster = await startCron(t, { failedJobsHistoryLimit: 0 });
    await cluster.clock.advance(1.1 * minuteMs);
    const conditions = ['FailureTarget', 'Failed'].map((type) => ({ type, status: 'True' }));
    for (const job of await jobsOf(cluster)) {
      await cluster.client
        .resource(jobs)
        .updateStatus({ ...job, status: { startTime: '2026-01-01T00:01:00Z', conditions } });
    }
    await cluster.clock.advance(1000);
    t.equal((await readEvents(cluster, 'SuccessfulDelete')).length, 1);
    t.same(await readEvents(cluster, 'SawCompletedJob'), []);
  },
);
