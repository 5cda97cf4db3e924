/** Tests how the dashboard merges the logs of a workload's containers. */
import type { Pod } from '@flotilla/api';
import t, { type Test } from 'tap';
import { listLogSources } from '../../dist/objects/log-sources.js';
import { useWorkloadLog } from '../../dist/server/use-workload-log.js';
import { Socket, discoverKinds, openBrowser, refusal } from '../support/browser.ts';
import { pod } from '../support/objects.ts';

await discoverKinds(t);

const status = (state: string, more: object = {}) => ({
  name: 'app',
  restartCount: 0,
  state: { [state]: {} },
  ...more,
});
const podIn = (name: string, state: string, more: object = {}): Pod =>
  pod(name, { metadata: { creationTimestamp: name }, status: { containerStatuses: [status(state, more)] } });
const at = (second: number): string => `2026-11-20T23:08:0${second}.000000000Z`;

async function openLog(t: Test, ...first: readonly Pod[]) {
  const browser = openBrowser(t, () => refusal(403, 'pods/log is forbidden'));
  const view = { pods: first, selection: '' };
  const log = await browser.mount(() => useWorkloadLog(listLogSources(view.pods), view.selection));
  const socketOf = (name: string) => Socket.opened.findLast(({ url }) => url.includes(`/pods/${name}/`)) as Socket;
  return {
    browser,
    log,
    socketOf,
    change: (changed: Partial<typeof view>) => (Object.assign(view, changed), log.redraw()),
    send(name: string, text: string): void {
      socketOf(name).accept();
      socketOf(name).receive(new TextEncoder().encode(text).buffer);
    },
    async shown(): Promise<readonly string[]> {
      await browser.advance(300);
      return log.drawn.lines.map(({ source, text }) => `${source} ${text.trimEnd()}`);
    },
  };
}

void t.test(
  'listLogSources returns the containers that have started, with running containers and newer pods first',
  async (t) => {
    const initContainerStatuses = [status('terminated', { name: 'init' })];
    const pods = [
      podIn('a', 'running'),
      podIn('b', 'running'),
      podIn('c', 'waiting', { lastState: { terminated: {} } }),
      pod('d', { status: { initContainerStatuses, containerStatuses: [status('waiting')] } }),
      pod('e'),
    ];
    t.strictSame(
      listLogSources(pods).map(({ label }) => label),
      ['b', 'a', 'c', 'd/init'],
    );
  },
);

void t.test(
  "useWorkloadLog merges lines by time, preserves each container's order, and keeps the lines of deleted pods",
  async (t) => {
    const { send, shown, change, socketOf, log } = await openLog(t, podIn('a', 'running'), podIn('b', 'running'));
    t.match(socketOf('a').url, '/namespaces/shop/pods/a/log?container=app&follow=true&timestamps=true&tailLines=1000');
    send('a', `${at(1)} one\n${at(4)} \x1b[31mfour\n${at(2)} after the clock was set back\n`);
    send('b', `${at(3)} thr`);
    send('b', 'ee\n');
    const lines = ['a one', 'b three', 'a four', 'a after the clock was set back'];
    t.strictSame(await shown(), lines);
    await change({ pods: [podIn('b', 'running'), podIn('c', 'running')] });
    send('c', `${at(5)} five\n`);
    t.strictSame([await shown(), socketOf('a').readyState], [[...lines, 'c five'], 3]);
    await change({ selection: 'app' });
    t.strictSame(await shown(), [], 'another selection starts anew');
    log.unmount();
    t.ok(Socket.opened.every(({ readyState }) => readyState === 3));
  },
);

void t.test(
  "useWorkloadLog duplicates no lines after a reconnect, and resumes a terminated container's log when it restarts",
  async (t) => {
    const { browser, send, shown, change, socketOf } = await openLog(t, podIn('a', 'running'));
    send('a', `${at(1)} one\n${at(2)} two\n${at(3)} thr`);
    socketOf('a').close(1006);
    await change({ pods: [podIn('a', 'terminated')] });
    await browser.advance(3_000);
    send('a', `${at(2)} two\n${at(3)} three`);
    socketOf('a').close();
    await browser.advance(60_000);
    t.strictSame([await shown(), Socket.opened.length], [['a one', 'a two', 'a three'], 2]);
    await change({ pods: [podIn('a', 'running', { restartCount: 1 })] });
    send('a', `${at(4)} again\n`);
    t.strictSame(await shown(), ['a one', 'a two', 'a three', 'a again']);
  },
);

void t.test(
  "useWorkloadLog reports the API server's error for a rejected log request until the log can be opened",
  async (t) => {
    const { browser, log, send, shown, socketOf } = await openLog(t, podIn('a', 'running'));
    socketOf('a').close(1006);
    await browser.advance(3_000);
    t.strictSame(log.drawn.problems, ['pods/log is forbidden']);
    send('a', '');
    await shown();
    t.strictSame(log.drawn.problems, []);
  },
);

void t.test(
  'useWorkloadLog limits the number of containers, the lines per container, and the length of each line',
  async (t) => {
    const { send, shown } = await openLog(t, ...Array.from({ length: 51 }, (_, i) => podIn(`p${i}`, 'running')));
    t.equal(Socket.opened.length, 50);
    send('p1', `${at(1)} old\n${`${at(2)} new\n`.repeat(1_000)}`);
    t.strictSame(await shown(), Array(1_000).fill('p1 new'));
    send('p1', `${at(3)} ${'x'.repeat(30_000)}\n`.repeat(60));
    t.strictSame(await shown(), Array(49).fill(`p1 ${'x'.repeat(10_000)} [cut]`));
  },
);
