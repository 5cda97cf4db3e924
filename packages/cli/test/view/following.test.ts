/**
 * Tests the parts of `flotilla up` that keep running after the start: the live view, the printing of URLs, and the
 * applying of a manifest folder.
 */
import { once } from 'node:events';
import { rmSync, symlinkSync } from 'node:fs';
import { configMaps } from '@flotilla/api';
import { createTaskGroup } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { openObjectClient } from '../../dist/cluster-choice/with-client.js';
import t from 'tap';
import { type TestApi, pod, serveApi } from '../support/api.ts';
import { createFastClock } from '../support/clock.ts';
import { emptyHome, project, write } from '../support/home.ts';

const { followManifestFolder } = await import('@flotilla/cluster/manifest-folder');
const { pathWord } = await import('../../dist/cluster-choice/hints.js');
const { Activity } = await import('../../dist/view/activity.js');
const { runLiveView } = await import('../../dist/view/live-view.js');
const { followUrls } = await import('../../dist/view/urls.js');

t.afterEach(emptyHome);

/**
 * Returns a simulated clock that runs the next of `steps` during each one-second sleep, and a signal that is aborted
 * after the last step.
 */
function stepEachSecond(steps: readonly (() => unknown)[]) {
  const [fast, stop, left] = [createFastClock(), new AbortController(), [...steps]];
  const after = (delayMs: number, run: () => void) =>
    fast.after(
      delayMs,
      () => void Promise.resolve((left.shift() ?? (() => stop.abort()))()).then(() => setImmediate(run)),
    );
  return { clock: { ...fast, after }, signal: stop.signal };
}
const idle = (seconds: number) => Array.from({ length: seconds }, () => () => undefined);

void t.test(
  'the live view refreshes continuously for ten seconds after a change, and otherwise once every ten seconds',
  async (t) => {
    let nowMs = 50_000;
    const activity = new Activity({ monotonicMs: () => nowMs } as never);
    const isDueAfter = (ms: number): boolean => (nowMs += ms) > 0 && activity.claimRefresh();
    t.strictSame([9_999, 1, 9_998, 1, 1].map(isDueAfter), [true, false, false, true, false]);
    activity.note();
    t.strictSame([1, 1].map(isDueAfter), [true, true]);
  },
);

async function watchLiveView(
  { client, url }: TestApi,
  { isTerminal = false, state = (): string => 'ready' },
  steps: readonly (() => unknown)[],
) {
  const seen = { lines: [] as string[], pictures: [] as string[], looks: [] as number[] };
  const { clock, signal } = stepEachSecond(steps);
  const status = async () =>
    seen.looks.push(clock.monotonicMs() / 1000) && { leader: 1n, header: { memberId: 1n, raftTerm: 1, revision: 1 } };
  const watch = () => ({
    [Symbol.asyncIterator]: () => ({ next: () => once(signal, 'abort').then(() => ({ done: true })) }),
  });
  await runLiveView({
    admin: {
      api: client,
      access: { server: url },
      endpoints: ['m'],
      etcd: { maintenance: { status }, watch },
    } as never,
    screen: {
      isTerminal,
      print: (line) => seen.lines.push(line),
      draw: (render) => seen.pictures.push(render({ rows: 24, columns: 80 }).join('\n')),
      close: () => undefined,
    },
    frame: () => ({ cluster: 'dev', footer: ['next'] }),
    processes: () => [{ name: 'dns-1', component: 'dns', pid: 1, state: state(), restarts: 0 }],
    clock,
    signal,
  });
  return seen;
}

void t.test(
  'without a terminal, the live view prints each change except the ordinary start of a pod, and polls less often while nothing changes',
  async (t) => {
    const api = await serveApi(t);
    let state = 'ready';
    const failed = (name: string) => pod(name, { status: { phase: 'Failed' } });
    const steps = [
      () => api.put(failed('a'), failed('b'), pod('starting')),
      ...idle(23),
      () => (state = 'waiting'),
      ...idle(1),
    ];
    const { lines, pictures, looks } = await watchLiveView(api, { state: () => state }, steps);
    t.strictSame([lines, pictures], [['pod default/a: Failed\npod default/b: Failed'], []]);
    t.strictSame(looks, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 25, 26]);
  },
);

void t.test(
  'on a terminal, the live view is redrawn every second and shows the number of pods scheduled per second',
  async (t) => {
    const api = await serveApi(t);
    const bound = (name: string) => pod(name, { spec: { nodeName: 'n' } });
    await api.put(bound('old'));
    const { lines, pictures } = await watchLiveView(api, { isTerminal: true }, [
      ...idle(1),
      () => api.put(bound('a'), bound('b')),
      ...idle(1),
    ]);
    t.strictSame(
      [lines, pictures.map((picture) => /(\d+) scheduled per second/.exec(picture)?.[1])],
      [[], [undefined, undefined, '2', undefined]],
    );
    t.match(pictures[0], /^Cluster dev: [^]*\ndns +1\/1 ready[^]*\nnext$/);
  },
);

void t.test(
  'followUrls prints a URL when it appears or changes, but not an address from an outdated load balancer range',
  async (t) => {
    const { client, put, setStatus } = await serveApi(t);
    const condition = (type: string, message: string) => ({
      conditions: [{ type, message, status: 'True', reason: 'Test', lastTransitionTime: '2026-01-01T00:00:00Z' }],
    });
    const served = (url: string) => condition('flotilla.dev/Served', url);
    const service = (name: string, status?: object, spec = {}, namespace = 'default') => ({
      kind: 'Service',
      metadata: { name, namespace },
      spec: { type: 'LoadBalancer', ports: [{ port: 80 }], ...spec },
      status,
    });
    const group = createTaskGroup();
    t.teardown(() => group.close());
    const follow = async (print: (line: string) => void = () => undefined) => {
      const clock = createFastClock();
      const informerClock = {
        ...clock,
        after: (ms: number, run: () => void) => (ms > 100 ? { cancel: () => undefined } : clock.after(ms, run)),
      };
      const lines = await followUrls(group, { api: client, range: '127.40.0.0/16', clock: informerClock, print });
      return { lines, waitedMs: clock.monotonicMs() };
    };
    await put(
      {
        kind: 'Ingress',
        metadata: { name: 'site' },
        spec: { rules: [{ host: 'a.example' }] },
        status: { loadBalancer: { ingress: [{ ip: '127.0.0.1' }] } },
      },
      service('web', served('http://127.40.0.1:80/\x07')),
      service('db', condition('LoadBalancerPortsError', 'port 80 is taken'), {}, 'shop'),
      service('foreign', undefined, { loadBalancerClass: 'example.com/lb' }),
      service('inner', undefined, { type: 'ClusterIP' }),
    );
    const printed: string[] = [];
    const { lines, waitedMs } = await follow((line) => printed.push(line));
    const expected = [
      'Ingress site: http://a.example:80/',
      'Service shop/db: (! port 80 is taken)',
      'Service web: http://127.40.0.1:80/%07',
    ];
    t.strictSame([printed.splice(0).sort(), lines().toSorted(), waitedMs < 1_000], [expected, expected, true]);

    await put(service('late'));
    t.equal((await follow()).waitedMs, 3_000, 'it waits for an address, but not for long');
    await setStatus('Service', { name: 'late' }, served('http://127.40.0.2:80/'));
    await setStatus('Service', { name: 'late' }, { loadBalancer: { ingress: [{ ip: '127.40.0.2' }] } });
    await setStatus('Service', { name: 'foreign' }, served('http://127.41.10.1:80/'));
    t.equal((await follow()).waitedMs, 3_000, 'it waits for an outdated address to be rewritten');
    await setStatus('Service', { name: 'web' }, served('http://127.40.0.3:80/'));
    await until(() => printed.length > 1);
    t.strictSame(printed, ['Service late: http://127.40.0.2:80/', 'Service web: http://127.40.0.3:80/']);
  },
);

const map = (name: string, value = '1') => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name },
  data: { value },
});

async function followFolder({ kubeconfig }: TestApi, steps: readonly (() => unknown)[]) {
  const { clock, signal } = stepEachSecond(steps);
  const [said, problems]: [string[], (string | undefined)[]] = [[], []];
  await followManifestFolder({
    folder: `${project}/in`,
    showPath: pathWord,
    connect: (limits) => openObjectClient(kubeconfig, limits),
    clock,
    signal,
    tell: (line) => said.push(`${clock.monotonicMs() / 1000} ${line}`),
    onProblem: (problem) => problems.push(problem),
  });
  return { said, problems };
}

void t.test(
  "followManifestFolder applies a folder's manifests in order, and applies a file again when it changes",
  async (t) => {
    const api = await serveApi(t);
    for (const path of ['b.yaml', 'a/deep.json', '.draft.yaml', 'notes.txt'])
      write(`in/${path}`, map(path.replaceAll(/\W/g, '')));
    write('in/z.json', { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop' } });
    const { said, problems } = await followFolder(api, [
      ...idle(1),
      () => write('in/b.yaml', map('byaml', '22')),
      () => rmSync('in/a', { recursive: true }),
    ]);
    t.strictSame(said, [
      '0 applied in/a/deep.json',
      '0 applied in/b.yaml',
      '0 applied in/z.json',
      '2 applied in/b.yaml',
    ]);
    t.strictSame(problems, [undefined, undefined, undefined, undefined]);
    t.strictSame(
      await api.keys('ConfigMap'),
      ['default/adeepjson', 'default/byaml'],
      'removing a file deletes nothing',
    );
    t.hasStrict(await api.client.resource(configMaps).get({ namespace: 'default', name: 'byaml' }), {
      data: { value: '22' },
      metadata: { managedFields: [{ manager: 'flotilla-manifests' }] },
    });
    t.equal(api.requests.find(({ method }) => method === 'PATCH')?.path, '/api/v1/namespaces/shop');
    t.equal(api.requests.filter(({ path }) => path === '/apis').length, 2, 'an unchanged folder costs no request');
  },
);

void t.test(
  'followManifestFolder retries only the objects that it failed to apply, with backoff, and reports a problem once an object has failed twice',
  async (t) => {
    const api = await serveApi(t);
    write('in/a.json', { apiVersion: 'v1', kind: 'List', items: [map('good'), map('late')] });
    const attempts: (string | undefined)[] = [];
    api.memory.intercept = ({ ref }) => {
      if (attempts.push(ref.name) < 5 && ref.name === 'late') throw new Error('not now');
    };
    const { said, problems } = await followFolder(api, idle(7));
    t.strictSame([said, attempts], [['7 applied in/a.json'], ['good', 'late', 'late', 'late', 'late']]);
    t.strictSame(
      problems.map((problem) => problem?.startsWith('in/a.json: ConfigMap late: ')),
      [undefined, true, true, true, true, true, true, undefined],
    );
  },
);

void t.test('followManifestFolder reports a missing folder and unreadable files as problems', async (t) => {
  const addBroken = () => symlinkSync('absent', `${write('in/a.yaml', '{\n[')}.yaml`);
  const { said, problems } = await followFolder(await serveApi(t), [addBroken, ...idle(1)]);
  t.match(problems, [
    /^the manifests in in can't be applied: ENOENT/,
    undefined,
    /^[^\n]*a\.yaml[^\n]* \(and 1 more\)$/,
  ]);
  t.strictSame(said, []);
});
