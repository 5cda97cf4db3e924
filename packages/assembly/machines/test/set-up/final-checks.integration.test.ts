/** Tests the checks at the end of `init` and `join`, against an API server with scripted findings. */
import { onOwnSystem } from '../support/own-system.ts';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { statusPath } from '@flotilla/api';
import { type Clock, systemClock } from '@flotilla/base';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { sh } from '@flotilla/linux/test/support/own-machine';
import t from 'tap';
import { checkPodServices, checkWholeCluster } from '../../dist/set-up/final-checks.js';
import { workerRecord } from '../support/bench.ts';
import { serveScriptedApi } from '../support/scripted-api.ts';

/** Returns a clock that skips every pause, and whose time the test sets. */
const clockAt = (monotonicMs: () => number): Clock => ({
  ...systemClock,
  monotonicMs,
  after: (_, callback) => systemClock.after(0, callback),
});

t.test('checkWholeCluster asks again only about problems that a new machine or cluster outgrows', async (t) => {
  const { context, answers } = await serveScriptedApi(t);
  for (const [code, subject, roundMs, expected] of [
    ['leader-missing', 'election/a', 0, 4],
    ['api-unavailable', 'cluster', 5_000, 2],
    ['kubelet-unreachable', 'node/one', 0, 4],
    ['node-not-ready', 'node/one', 5_000, 2],
    ['node-not-ready', 'node/two', 0, 1],
    ['disk-full', 'node/one', 0, 1],
  ] as const) {
    const findings = [{ code, subject }, { code: 'disk-low' }];
    let rounds = 0;
    const clock = clockAt(() => rounds * roundMs);
    answers.set(statusPath, () => ({ findings, round: ++rounds }));
    t.strictSame([await checkWholeCluster({ ...context, clock }), rounds], [findings, expected], `${code} ${subject}`);
  }
});

t.test('checkWholeCluster reports a refusal, a failure or an interruption as a finding', async (t) => {
  const { context, answers } = await serveScriptedApi(t);
  for (const [status, signal, code, cause] of [
    [403, context.signal, 'not-checked', 'does not report its findings to this node'],
    [500, context.signal, 'api-unavailable', 'no API server has checked the cluster: 500'],
    [500, AbortSignal.abort(), 'not-checked', 'the command was cut short'],
  ] as const) {
    answers.set(statusPath, status);
    t.match(await checkWholeCluster({ ...context, signal, clock: clockAt(() => 0) }), [
      { code, subject: 'cluster', cause, remedy: 'flotilla status' },
    ]);
  }
});

t.test(
  'checkPodServices fails if pods reach neither the API nor DNS, unless other nodes have the same faults',
  onOwnSystem,
  async (t) => {
    const { context, answers } = await serveScriptedApi(t);
    const check = (subject: string) => {
      answers.set(statusPath, { findings: ['api-unreachable', 'dns-unreachable'].map((code) => ({ code, subject })) });
      return describeFailure(checkPodServices(workerRecord, context));
    };
    sh(`ip netns attach flotilla-probe ${process.pid}`);
    sh('ip address add 10.96.0.1 dev lo; ip address add 10.96.0.10 dev lo');
    let hasRecords = false;
    const dns = createSocket('udp4', (query, { port, address }) => {
      const answerCount = hasRecords && query.includes('\nkubernetes\x07default\x03svc\x07cluster\x05local') ? 1 : 0;
      query.writeUInt16BE(answerCount, 6);
      dns.send(query, port, address);
    });
    t.teardown(() => void dns.close());
    await once(dns.bind(53, '10.96.0.10'), 'listening');

    t.match(
      await check('node/one'),
      /^POD_NETWORK_BLOCKED: pods on one do not reach the API at 10.96.0.1:443 .*: let the firewall.*\n.*cluster's DNS/,
    );
    t.equal(await check('node/two'), 'no failure');

    await serveScriptedApi(t, { host: '10.96.0.1', port: 443 });
    hasRecords = true;
    t.equal(await check('node/one'), 'no failure');
  },
);
