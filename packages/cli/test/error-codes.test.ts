/** Tests the codes of the errors with which commands refuse to run. Other tests check the messages that are printed. */
import { withStreams } from './support/flotilla.ts';
import { errorCodeOf } from '@flotilla/base';
import t, { type Test } from 'tap';
import { serveApi } from './support/api.ts';
import { addCluster, addMachine, markUp, recordProject } from './support/clusters.ts';
import { emptyHome, home, write } from './support/home.ts';

const { createProgram } = await import('../dist/program.js');

t.afterEach(emptyHome);

/** Runs each command line, and expects the error code under which it is listed. */
async function expectCodes(t: Test, cases: Readonly<Record<string, readonly string[]>>, input = {}): Promise<void> {
  const screen = { write: () => undefined, writeRaw: () => undefined };
  const { signal } = new AbortController();
  for (const [code, lines] of Object.entries(cases)) {
    for (const line of lines) {
      const program = await createProgram({
        screen,
        env: process.env,
        signal,
        claimSecondInterrupt: () => signal,
      } as never);
      const running = withStreams({ stderr: '' }, input, () => program.parseAsync(line.split(' '), { from: 'user' }));
      t.equal(await running.then(() => 'no error', errorCodeOf), code, line);
    }
  }
}

void t.test('without a cluster, a command fails with a code that tells a wrong flag from missing state', async (t) => {
  await expectCodes(t, {
    NOT_UP: ['endpoints', 'endpoints --cluster a', 'get pods'],
    NO_CLUSTER: ['destroy', 'destroy a'],
    STATE_UNUSABLE: [`list --state-dir ${write('file')}`, `up --state-dir ${home}/absent/.flotilla`],
    INVALID_OPTIONS: [
      'down a --cluster b',
      'kubeconfig --keep-context',
      'up --adopt',
      'node add --label disk',
      'why deploy/web',
      'chaos --report a.png',
      'restore',
      'backup list --env-file a',
    ],
  });
});

void t.test('a command on local clusters fails with a code that says what the user has to decide', async (t) => {
  const [a] = [markUp(addCluster('a')), markUp(addCluster('b'))];
  await expectCodes(t, {
    AMBIGUOUS_CLUSTER: ['endpoints', 'destroy'],
    NOT_CONFIRMED: ['destroy a'],
    ALREADY_UP: ['up --name a --detach'],
    INVALID_OPTIONS: [`kubeconfig --name a --merge ${a.kubeconfig}`],
  });
  await expectCodes(t, { NOT_CONFIRMED: ['destroy a'] }, { typed: 'n\n' });
});

void t.test('a project whose clusters are in doubt fails with PROJECT_CONFLICT', async (t) => {
  write('.flotilla/project-id', 'damaged');
  await expectCodes(t, { PROJECT_CONFLICT: ['up', 'down', 'destroy'] });
  const base = recordProject(`${home}/gone`);
  addCluster('a', base);
  write('.flotilla/project-id', base.slice(-16));
  await expectCodes(t, { PROJECT_CONFLICT: ['destroy'] });
});

void t.test('a command that does not suit a server or a worker fails with a code that says why', async (t) => {
  const [server, worker] = [addMachine('server').root, addMachine('worker').root];
  const on = (root: string, ...lines: string[]) => lines.map((line) => `${line} --state-dir ${root}`);
  await expectCodes(t, {
    NOT_UP: on(server, 'down', 'node add', 'endpoints'),
    CLUSTER_UNSUITABLE: on(server, 'chaos'),
    INVALID_OPTIONS: on(server, 'kubeconfig --merge'),
    NOT_A_SERVER: on(worker, 'endpoints', 'kubeconfig', 'token list'),
  });
});

void t.test("a command that uses the API fails with a code for the command's own outcome", async (t) => {
  const { put, routes } = await serveApi(t);
  routes.set('/version', { gitVersion: 'v1.34.0+flotilla' });
  await put({ kind: 'Service', metadata: { name: 'web' }, spec: { ports: [{ port: 80 }] } });
  await expectCodes(t, {
    GET_FAILED: ['get pod absent'],
    DELETE_FAILED: ['delete pod absent'],
    NO_PODS: ['logs service/web'],
    NOT_SERVED_HERE: ['url', 'url absent'],
    DASHBOARD_UNUSABLE: ['dashboard'],
    NOT_JOINABLE: ['clusters invite'],
    NOT_JOINED: ['clusters leave'],
    INVALID_OPTIONS: [
      'get pods/..',
      'url pod/web',
      'token create --ttl soon',
      'clusters invite --ttl soon',
      'clusters join x --name A',
      'clusters join x --name a --label b',
    ],
  });
  await expectCodes(t, { INVALID_OPTIONS: ['volume import data -'] }, { typed: '' });
});
