/**
 * Tests the dashboard's live data: object lists, tables, resource usage, store members, elections, logs and the shell.
 */
import type { ElectionStatus } from '@flotilla/api';
import t from 'tap';
import { connectShell } from '../../dist/server/exec.js';
import { lacksLeader, leaderHealth, useElections, useStore } from '../../dist/server/use-leaders.js';
import { searchPattern, splitAtMatches, useLog } from '../../dist/server/use-log.js';
import { useObjects, useTable } from '../../dist/server/use-objects.js';
import { useUsage, usedBy } from '../../dist/server/use-usage.js';
import { hasPods, useWorkloads } from '../../dist/server/use-workloads.js';
import { Socket, discoverKinds, openBrowser, refusal } from '../support/browser.ts';
import { names, object, pod } from '../support/objects.ts';

await discoverKinds(t);

void t.test("useObjects watches from the list's resourceVersion, and lists again when the watch fails", async (t) => {
  const browser = openBrowser(t, () => ({
    kind: 'PodList',
    metadata: { resourceVersion: '7' },
    items: [pod('c'), pod('a')],
  }));
  const list = await browser.mount(() => useObjects('Pod', { namespace: 'shop', fields: { a: 'x,y=\\', b: 'z' } }));
  const path = `/api/v1/namespaces/shop/pods?fieldSelector=${encodeURIComponent('a=x\\,y\\=\\\\,b=z')}`;
  const [socket] = Socket.opened;
  t.strictSame([browser.paths(), names(list.drawn.value)], [[path], ['a', 'c']]);
  t.strictSame([socket?.url, socket?.protocols], [`wss://proxy.test/secret${path}&watch=true&resourceVersion=7`, []]);

  const send = (type: string, name: string) => socket?.receive(JSON.stringify({ type, object: pod(name) }));
  send('ADDED', 'b');
  await browser.advance(199);
  t.strictSame(names(list.drawn.value), ['a', 'c'], 'changes are gathered');
  send('DELETED', 'a');
  await browser.advance(1);
  t.strictSame(names(list.drawn.value), ['b', 'c']);
  send('ADDED', 'd');
  await browser.advance(5_000);
  t.strictSame([browser.paths(), names(list.drawn.value)], [[path], ['b', 'c', 'd']]);

  send('ERROR', 'status');
  await browser.advance(1_000);
  t.strictSame(
    [browser.paths(), names(list.drawn.value)],
    [
      [path, path],
      ['a', 'c'],
    ],
  );
  list.unmount();
  await browser.advance(500);
  t.strictSame(
    Socket.opened.map(({ readyState }) => readyState),
    [3, 3],
    'no socket stays open',
  );
});

void t.test(
  'useObjects polls a kind that cannot be watched, and fills in the kind of its items from the list',
  async (t) => {
    const apiVersion = 'example.com/v1';
    const browser = openBrowser(t, () => ({
      apiVersion,
      kind: 'ListReadingList',
      items: [{ metadata: {} }, { kind: 'Own' }],
    }));
    const list = await browser.mount(() => useObjects('Reading.example.com'));
    await browser.advance(5_000);
    t.strictSame(list.drawn.value, [{ metadata: {}, apiVersion, kind: 'ListReading' }, { kind: 'Own' }]);
    t.strictSame([browser.requests.length, Socket.opened], [2, []]);
  },
);

void t.test('useObjects and useTable send no request and return no data for a kind that is not served', async (t) => {
  const browser = openBrowser(t);
  const { drawn } = await browser.mount(() => [useObjects('Ingress'), useTable({ kind: 'Ingress' })]);
  t.strictSame([drawn.map(({ value }) => value), browser.paths()], [[[], undefined], []]);
});

void t.test('useTable polls the API server for the Table of an object', async (t) => {
  const browser = openBrowser(t, () => ({ rows: [] }));
  const table = await browser.mount(() => useTable({ kind: 'Node', name: 'a' }));
  await browser.advance(2_000);
  t.strictSame(table.drawn.value, { rows: [] });
  t.match(browser.requests[1], {
    path: '/api/v1/nodes/a?includeObject=Metadata',
    headers: { accept: 'application/json;as=Table;g=meta.k8s.io;v=v1' },
  });
});

void t.test('useWorkloads reads all workload kinds and the pods of a namespace', async (t) => {
  const browser = openBrowser(t, ({ path }) => ({
    items: [{ kind: 'Any', metadata: { name: /shop\/(\w+)/.exec(path)?.[1] } }],
  }));
  const { drawn } = await browser.mount(() => useWorkloads('shop'));
  t.strictSame(names(drawn.workloads), [
    'deployments',
    'statefulsets',
    'daemonsets',
    'cronjobs',
    'jobs',
    'replicasets',
  ]);
  t.strictSame([names(drawn.pods), drawn.readings.length], [['pods'], 7]);
  t.strictSame([object('Job'), pod('a')].map(hasPods), [true, false]);
});

void t.test('useWorkloads returns empty lists until the API server has responded', async (t) => {
  const { drawn } = await openBrowser(t, () => new Promise(() => undefined)).mount(() => useWorkloads('shop'));
  t.strictSame([drawn.workloads, drawn.pods], [[], []]);
});

void t.test("useUsage sums the usage of each pod's containers, and keeps the samples for 15 minutes", async (t) => {
  const containers = [{ usage: { cpu: '250m', memory: '1Ki' } }, { usage: { cpu: '1' } }, {}];
  const browser = openBrowser(t, () => ({ items: [pod('a', { containers }), pod('b', { containers })] }));
  const usage = await browser.mount(() => useUsage('shop'));
  const [sample] = usage.drawn.value ?? [];
  t.strictSame(
    [usedBy([pod('a'), pod('b'), pod('c')], 'cpu', sample), usedBy([pod('a')], 'memory', sample)],
    [2.5, 1024],
  );
  t.strictSame([usedBy([pod('c')], 'cpu', sample), usedBy([pod('a')], 'cpu', undefined)], [undefined, undefined]);
  await browser.advance(15 * 60_000);
  t.strictSame([usage.drawn.value?.length, usage.drawn.value?.[0]?.atMs], [180, (sample?.atMs ?? 0) + 5_000]);
  await browser.visit('#/pods?namespace=shop');
  t.strictSame(
    [...new Set(browser.paths())],
    ['/apis/metrics.k8s.io/v1beta1/pods', '/apis/metrics.k8s.io/v1beta1/namespaces/shop/pods'],
  );
});

void t.test(
  "useStore computes the write rate from the store's revisions, and keeps the samples for two minutes",
  async (t) => {
    const revisions = [100, 130, 0, 140, 145];
    const browser = openBrowser(
      t,
      ({ path }) => path === '/flotilla/members' && { revision: revisions.shift() ?? 145 },
    );
    const store = await browser.mount(useStore);
    await browser.advance(4_000);
    t.strictSame(
      store.drawn.value?.rates.map(({ value }) => value),
      [undefined, 30, 0, undefined, 5],
    );
    await browser.advance(120_000);
    t.strictSame([store.drawn.value?.revision, store.drawn.value?.rates.length], [145, 120]);
  },
);

void t.test(
  "lacksLeader is true if an election's leader has failed, or if the store or a control plane component has no leader",
  async (t) => {
    const cases = [
      ['kube-scheduler', 'fenced', 'leading', false, { tone: 'good', word: 'a' }],
      ['kube-scheduler', 'fenced', 'vacant', true, { tone: 'waiting', word: 'nobody' }],
      ['store', 'raft', 'vacant', true, { tone: 'waiting', word: 'nobody' }],
      ['mine', 'lease', 'vacant', false, { tone: 'waiting', word: 'nobody' }],
      ['mine', 'fenced', 'disconnected', true, { tone: 'bad', word: 'nobody', why: 'a has disconnected' }],
      ['mine', 'lease', 'expired', true, { tone: 'bad', word: 'nobody', why: 'a has stopped renewing its lease' }],
    ] as const;
    for (const [name, method, state, isLacking, health] of cases) {
      const election = { name, method, state, holder: 'a' } as ElectionStatus;
      t.strictSame([lacksLeader(election), leaderHealth(election)], [isLacking, health]);
    }
    t.equal((await openBrowser(t, ({ path }) => path).mount(useElections)).drawn.value, '/flotilla/elections');
  },
);

void t.test(
  'useLog returns log lines as they arrive, strips terminal escapes, and drops old output beyond its size limit',
  async (t) => {
    const browser = openBrowser(t);
    const log = await browser.mount(() => useLog('/log?container=app'));
    const socket = Socket.opened[0] as Socket;
    const write = (text: string) => socket.receive(new TextEncoder().encode(text).buffer);
    t.strictSame(browser.paths(), [], 'it takes none of the six connections of a browser');
    t.equal(socket.url, 'wss://proxy.test/secret/log?container=app&follow=true&tailLines=20000');
    socket.accept();
    write('\x1b[1;31mred\x1b[0m\n\nunfin');
    await browser.advance(200);
    t.strictSame(log.drawn.value, ['red\n', '\n', 'unfin']);
    write('ished\n');
    await browser.advance(200);
    t.equal(log.drawn.value?.at(-1), 'unfinished\n');
    write('x'.repeat(3_999_998));
    socket.close();
    await browser.advance(0);
    t.strictSame(
      log.drawn.value?.map(({ length }) => length),
      [2, 3_999_998],
    );
  },
);

void t.test('useLog says why a log was refused, and returns no lines for an empty log', async (t) => {
  const browser = openBrowser(t, () => refusal(400, 'it is waiting to start'));
  const log = await browser.mount(() => useLog('/log?'));
  Socket.opened[0]?.close();
  await browser.advance(3_000);
  t.equal(log.drawn.problem, 'it is waiting to start');
  Socket.opened[1]?.accept();
  await browser.advance(200);
  t.strictSame(log.drawn, { value: [], problem: undefined });
});

void t.test('the log search matches literally, ignores case, and highlights only the last 2,000 matches', async (t) => {
  t.strictSame(splitAtMatches('A.[b] axb a.[B]!', searchPattern('a.[b]')), ['', 'A.[b]', ' axb ', 'a.[B]', '!']);
  const parts = splitAtMatches('-x'.repeat(2_002), searchPattern('x'));
  t.strictSame([parts.length, parts[0], parts[1]], [4_001, '-x-x-', 'x']);
});

function startShell() {
  const screen = {
    text: '',
    isFocused: false,
    type: (_text: string): void => undefined,
    resize: (): void => undefined,
  };
  const terminal = {
    cols: 80,
    rows: 24,
    onData: (listener: (text: string) => void) => (screen.type = listener),
    onResize: (listener: () => void) => (screen.resize = listener),
    write: (output: string | Uint8Array) => (screen.text += Buffer.from(output).toString()),
    focus: () => (screen.isFocused = true),
  };
  const disconnect = connectShell(terminal, { podPath: '/pods/web', container: 'app' });
  const socket = Socket.opened.at(-1) as Socket;
  return {
    screen,
    terminal,
    socket,
    disconnect,
    receive: (text: string) => socket.receive(new TextEncoder().encode(text).buffer),
  };
}

void t.test(
  "connectShell sends keystrokes and the terminal size to the shell, and writes the shell's output to the terminal",
  async (t) => {
    openBrowser(t);
    const { screen, terminal, socket, receive, disconnect } = startShell();
    t.match(
      socket.url,
      /\/pods\/web\/exec\?container=app&stdin=true&stdout=true&tty=true&command=sh&command=-c&command=.*exec\+sh$/,
    );
    t.strictSame([socket.protocols, socket.binaryType], [['v5.channel.k8s.io'], 'arraybuffer']);
    screen.type('too early');
    socket.accept();
    screen.type('ls');
    terminal.cols = 100;
    screen.resize();
    t.strictSame(socket.sent, ['\x04{"Width":80,"Height":24}', '\x00ls', '\x04{"Width":100,"Height":24}']);
    receive('\x01bin');
    disconnect();
    t.strictSame([screen.text, screen.isFocused, socket.readyState], ['bin', true, 3]);
  },
);

void t.test('connectShell prints the reason in the terminal when the shell ends or cannot be opened', async (t) => {
  openBrowser(t);
  const cases = [
    [undefined, /^\r\nCould not open a shell: .* pods\/exec\.$/],
    ['\x03', /^\r\nThe connection was lost\.$/],
    ['\x03{"status":"Success"}', /^\r\nThe shell exited\.$/],
    ['\x03{"message":"exit code 2"}', /^\r\nexit code 2$/],
  ] as const;
  for (const [message, expected] of cases) {
    const { screen, socket, receive } = startShell();
    if (message) socket.accept();
    if (message) receive(message);
    socket.close();
    t.match(screen.text, expected);
  }
});
