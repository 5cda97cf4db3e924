/** Tests what `flotilla chaos --report` records and draws. */
import { systemClock } from '@flotilla/base';
import t from 'tap';
import { drawTimeline, findSpans } from '../../dist/chaos/picture.js';
import { Recording } from '../../dist/chaos/recording.js';

t.test('an hour of latencies takes at most 800 samples, which include the slowest', async (t) => {
  let nowMs = 0;
  const recording = new Recording({ ...systemClock, monotonicMs: () => nowMs });
  for (; nowMs < 3_600_000; nowMs += 50) recording.addLatency('writes', nowMs === 5000 ? 40 : 2);
  const { writes } = recording.latencies;
  t.ok(writes.length >= 400 && writes.length <= 800);
  t.strictSame(writes[0], { atMs: 4960, tookMs: 40 });
});

t.test('the timeline shows the gap between two leaders, and a fault that never ended', async (t) => {
  const target = 'store';
  const timeline = [
    { target, process: 'a', type: 'partitioned', pid: 1, atMs: 10 },
    { target, process: 'b', type: 'took-over', afterMs: 10, atMs: 20 },
    { target, process: 'a', type: 'reconnected', atMs: 30 },
    { target, process: 'b', type: 'killed', pid: 2, atMs: 50 },
  ] as const;
  const recording = new Recording(systemClock);
  recording.leaders.push({ target, name: 'a', term: 1, atMs: 0 }, { target, name: 'b', term: 2, atMs: 20 });
  recording.addLeader(target, { name: 'a', term: 1 });
  t.strictSame(
    findSpans(timeline, recording.leaders, 99).map((span) => Object.values(span).join(' ')),
    ['a partitioned 10 30', 'b killed 50 99', 'a leader 0 10', 'b leader 20 50'],
  );
  const linearizability = { verdict: 'violated', clients: 2, answeredCalls: 5 };
  const svg = drawTimeline({ cluster: '<dev', ok: false, timeline, linearizability } as never, recording, ['a', 'b']);
  t.match(svg, /failed on cluster &lt;dev[^]*not linearizable[^]*a: partitioned for 20 ms/);
  t.notMatch(svg, /NaN|undefined/);
});
