/** Tests what `flotilla status` says about a local cluster whose API server and store do not answer. */
import { emptyHome } from '../support/home.ts';
import { systemClock } from '@flotilla/base';
import t from 'tap';
import { serveApi } from '../support/api.ts';
import { addCluster } from '../support/clusters.ts';

const { localStatus } = await import('../../dist/status/local.js');

const endpoint = 'http://127.0.0.1:1';
const processes = [
  { name: 'store', component: 'store', state: 'ready', restarts: 0 },
  { name: 'apiserver', component: 'apiserver', state: 'starting', restarts: 2 },
];
const running = {
  cluster: 'dev',
  configFile: 'dev.yaml',
  server: 'https://api',
  pid: 7,
  pods: '',
  ready: true,
  processes,
};
const limits = { timeoutMs: 180_000, clock: systemClock, signal: new AbortController().signal };
const check = (changes: object) => localStatus({ ...running, storeEndpoints: [endpoint], ...changes } as never, limits);

t.teardown(emptyHome);

void t.test("a starting cluster is not checked, but its supervisor's problems are shown", async (t) => {
  const { kubeconfig, logs } = addCluster('dev');
  const { findings, text } = await check({ kubeconfig, ready: false, problems: ['bad manifest'] });
  t.match(findings, {
    length: 2,
    0: {
      code: 'config-problem',
      subject: 'cluster',
      cause: 'bad manifest',
      remedy: `correct that, or see the logs in ${logs}`,
    },
    1: { code: 'not-checked', cause: 'it has not been ready yet', remedy: 'wait for it' },
  });
  t.match(text, /^cluster dev \(dev.yaml\) is starting: https:\/\/api, supervisor process 7\n\S/);
});

void t.test(
  'without an API server, status names the failing processes and asks the store members itself',
  async (t) => {
    const state = addCluster('dev');
    const { findings } = await check({ kubeconfig: state.kubeconfig });
    const lines = findings
      .filter(({ code }) => code !== 'not-checked')
      .map((one) => `${one.code} ${one.subject}: ${one.cause}; ${one.remedy}`);
    t.strictSame(lines.sort(), [
      `api-unavailable cluster: no API server answers; see the logs in ${state.logs}`,
      `member-unhealthy member/${endpoint}: member ${endpoint} does not answer; see its log`,
      `process-failing process/apiserver: the process apiserver is starting; see ${state.log('apiserver')}`,
    ]);
  },
);

void t.test('a store member that the API server reports as down is not reported twice', async (t) => {
  const { kubeconfig, routes } = await serveApi(t);
  routes.set('/flotilla/members', { members: [{ name: 'one', endpoint, role: 'down' }] });
  const { findings } = await check({ kubeconfig });
  t.strictSame(
    findings.filter(({ code }) => code === 'member-unhealthy').map(({ subject }) => subject),
    ['member/one'],
  );
});

void t.test('status has the runtime in its second line, and the data of its tables as details', async (t) => {
  const { kubeconfig } = addCluster('dev');
  const { text, details } = await check({ kubeconfig, ready: false, pods: 'images run in the sandbox' });
  t.equal(text.split('\n')[1], 'images run in the sandbox');
  const { members, ...others } = details as { members: unknown };
  t.hasStrict(members, [{ endpoint, status: 'down' }]);
  t.strictSame(others, { cluster: 'dev', server: 'https://api', elections: [], nodes: [], processes });
});
