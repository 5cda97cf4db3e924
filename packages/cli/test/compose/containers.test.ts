/** Tests `compose pause`, `unpause`, `attach` and `commit`. The end-to-end tests run them on real containers. */
import { failure, flotilla, output, start } from '../support/flotilla.ts';
import { dockerOptionsOf, pausedCondition, pods } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { filterInput, parseDetachKeys } from '@flotilla/compose/commands/container/attach';
import { endExec, serveProject } from '../support/compose.ts';
import { emptyHome } from '../support/home.ts';

t.afterEach(emptyHome);

const firstPod = { namespace: 'shop', name: 'web-p1' };

async function startWeb(t: Test, web = {}) {
  const cluster = await serveProject(t, { web });
  await output('compose up -d');
  const requested = async () => dockerOptionsOf(await cluster.api.client.resource(pods).get(firstPod)).pausedContainer;
  /** Runs a command, and answers its request to pause or resume as the node would. */
  async function answered(line: string, condition: { status: string; message?: string }) {
    const before = await requested();
    const { ended } = start(`compose ${line}`);
    await until(async () => (await requested()) !== before);
    await cluster.api.setStatus('Pod', firstPod, { conditions: [{ type: pausedCondition, ...condition }] });
    return ended;
  }
  return { cluster, requested, answered };
}

void t.test('a paused service is listed as such, and refuses the commands that Docker refuses', async (t) => {
  const { answered, requested } = await startWeb(t);
  t.match(await failure('compose unpause'), 'service web is not paused');
  t.match(await answered('pause', { status: 'True' }), { code: 0, stderr: /web +Paused/ });
  t.equal(await requested(), 'sandbox://1');
  t.hasStrict(JSON.parse(await output('compose ps --format json')), { State: 'paused', Health: '' });
  t.match(await failure('compose pause'), 'service web is already paused');
  for (const line of ['up -d', 'start', 'exec web true', 'attach web'])
    t.match(await failure(`compose ${line}`), '`compose unpause web` resumes it', line);
  t.match(await answered('unpause', { status: 'False' }), { code: 0, stderr: /web +Unpaused/ });
});

void t.test('a signal resumes a paused service, and a stop leaves its pre_stop hook to the node', async (t) => {
  const { cluster, answered } = await startWeb(t, { pre_stop: [{ command: 'flush' }] });
  await answered('pause', { status: 'True' });
  t.match(await answered('kill -s HUP', { status: 'False' }), { code: 0 });
  await answered('pause', { status: 'True' });
  await output('compose stop');
  t.equal(cluster.executions.length, 1);
});

void t.test('a pause that fails or is interrupted is withdrawn', async (t) => {
  const { answered, requested } = await startWeb(t);
  const pause = start('compose pause');
  await until(requested);
  await pause.pressCtrlC();
  t.equal(await requested(), undefined);
  t.match(await answered('pause', { status: 'False', message: 'no freezer' }), { code: 1, stderr: 'no freezer' });
  t.equal(await requested(), undefined);
});

void t.test("compose attach exits with the container's code, and sends no input without stdin_open", async (t) => {
  const { cluster } = await startWeb(t);
  cluster.onExec = (socket, { href }) => {
    t.match(href, '/web-p1/attach?stdin=false');
    endExec(socket, 0);
    void cluster.exit('web', 4);
  };
  t.match(await flotilla('compose attach web'), { code: 4 });
  t.match(await failure('compose attach web'), 'service web is not running');
});

void t.test('the detach keys are recognized across chunks, and all other input is passed on', (t) => {
  for (const [chunks, expected] of [
    [['a\x10', 'qb'], { passed: 'a', isDetached: true }],
    [['\x10\x10q'], { passed: '\x10', isDetached: true }],
    [['\x10', 'xq'], { passed: '\x10xq', isDetached: false }],
  ] as const) {
    let isDetached = false;
    const filter = filterInput(parseDetachKeys('ctrl-p,q'), () => (isDetached = true));
    for (const chunk of chunks) filter.write(chunk);
    t.strictSame({ passed: String(filter.read(filter.readableLength)), isDetached }, expected);
  }
  for (const keys of ['', 'ctrl-1', 'ab']) t.throws(() => parseDetachKeys(keys), { code: 'INVALID_OPTIONS' });
  t.end();
});

void t.test('compose commit refuses a change that adds files, and a pause on containerd', async (t) => {
  Object.assign(await serveProject(t, { web: {} }), { runtime: 'containerd' });
  await output('compose up -d');
  t.match(await failure(['compose', 'commit', '-c', 'env A=1\nCOPY . /', 'web']), 'not "COPY . /"');
  t.match(await failure('compose commit web'), 'add --pause=false');
});
