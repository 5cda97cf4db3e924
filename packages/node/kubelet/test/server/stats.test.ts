/** Tests the computation of CPU usage rates, and the kubelet's `/stats/summary` endpoint. */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { StatsSummary } from '@flotilla/api';
import { CpuRates } from '@flotilla/kubelet';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

t.test(
  'CpuRates averages CPU usage over at least five seconds, or over the whole lifetime of a container that is less than five seconds old',
  (t) => {
    const rates = new CpuRates(1_000);
    const rateAt = (atMs: number, usedMs: number, startedAtMs: number) =>
      rates.rateOf('a', { atMs, totalNs: BigInt(usedMs) * 1_000_000n }, startedAtMs);
    t.equal(rateAt(10_500, 100, 10_000), undefined, 'half a second says nothing');
    t.same(rateAt(12_000, 1_000, 10_000), { nanoCores: 500_000_000, windowMs: 2_000 });
    t.same(rateAt(20_000, 1_000, 10_000), { nanoCores: 0, windowMs: 8_000 });
    t.same(rateAt(21_000, 2_000, 10_000), { nanoCores: 111_111_111, windowMs: 9_000 }, 'a burst is no trend');
    t.equal(rateAt(2_000, 2_000, 10_000), undefined, 'the clock was set back');
    t.same(rateAt(4_000, 3_000, 10_000), { nanoCores: 500_000_000, windowMs: 2_000 });
    t.end();
  },
);

t.test('CpuRates needs two samples for a container that started before the kubelet', (t) => {
  const rates = new CpuRates(10_000);
  const long = 3_600_000_000_000n;
  t.equal(rates.rateOf('old', { atMs: 20_000, totalNs: long }, 5_000), undefined);
  const second = { atMs: 30_000, totalNs: long + 5_000_000_000n };
  t.same(rates.rateOf('old', second, 5_000), { nanoCores: 500_000_000, windowMs: 10_000 });
  rates.keep(new Set());
  t.equal(rates.rateOf('old', { atMs: 40_000, totalNs: long }, 5_000), undefined, 'nothing is kept of what is gone');
  t.end();
});

t.test(
  '/stats/summary reports the resource usage of the node, its pods and their containers',
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    const bench = await openKubelet(t);
    const busy = sh('while true; do i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; sleep 0.1; done');
    const idle = { ...main(sh('exec sleep 3600')), name: 'side' };
    await bench.createPod('busy', { containers: [main(busy), idle], terminationGracePeriodSeconds: 0 });
    const pod = await bench.podUntil('busy', isReady);
    const measured = await until(async () => {
      const { text } = await bench.get('/stats/summary');
      const summary = JSON.parse(text) as StatsSummary;
      return (summary.pods[0]?.cpu.usageNanoCores ?? 0) > 0 && summary;
    });
    t.match(measured.node, { nodeName: 'node-1', memory: {}, fs: {}, rlimit: {} });
    t.ok(measured.node.memory.workingSetBytes > 0);
    if (process.platform === 'linux') t.match(measured.node.memory, { usageBytes: Number, rssBytes: Number });
    t.ok(measured.node.fs.capacityBytes >= measured.node.fs.availableBytes);
    const [stats] = measured.pods;
    t.same(stats?.podRef, { name: 'busy', namespace: 'default', uid: pod.metadata.uid });
    t.same(new Set(stats?.containers.map(({ name }) => name)), new Set(['main', 'side']));
    const sum = stats?.containers.reduce((total, { memory }) => total + memory.workingSetBytes, 0);
    t.equal(stats?.memory.workingSetBytes, sum);
  },
);
