/** The dashboard in a real browser, on a real cluster. With PICTURES=DIRECTORY, the test keeps a picture of each page that it visits. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kubeconfigOf, loadKubeconfig } from '@flotilla/api-client';
import { fullSizeOnly, isFullSize } from '@flotilla/base/test/support/test-run';
import { type Locator, type Page, chromium } from 'playwright-core';
import t, { type Test } from 'tap';
import { WebSocket } from 'ws';
import { exampleManifest, flotillaCommand, runCommand, smallCluster, startCluster } from '../support/cluster.ts';
import { missingTools } from '../support/tools.ts';
import { until } from '../support/until.ts';

/** A row has more than four elements, so a table that drew all rows would have over 1,000 at either size. */
const manyPods = 1000;

/** Starts a command of `flotilla` that runs until the test ends. Returns a function that gives its output so far. */
function startCommand(t: Test, ...args: string[]): () => string {
  const child = spawn(process.execPath, [flotillaCommand, ...args], { stdio: ['ignore', 'pipe', 'ignore'] });
  const ended = once(child, 'exit');
  let printed = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (printed += text));
  t.teardown(async () => {
    child.kill('SIGINT');
    await ended;
  });
  return () => printed;
}

async function linkIn(printed: () => string): Promise<string> {
  const link = (): string => /http:\S+\/dashboard\/\S*/.exec(printed())?.[0] ?? '';
  await until('the link is printed', () => link() !== '');
  return link();
}

async function shows(t: Test, place: Locator, text: string | RegExp): Promise<void> {
  await t.resolves(place.filter({ hasText: text }).first().waitFor(), `it shows ${String(text)}`);
}

async function fitsScreens(t: Test, page: Page, name: string): Promise<void> {
  const directory = process.env['PICTURES'];
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    t.equal(await page.evaluate('document.documentElement.scrollWidth'), width, `${name} fits ${width} pixels`);
    if (directory) await page.screenshot({ path: join(directory, `${name}-${width}.png`) });
  }
}

t.test('the dashboard', { skip: missingTools('chromium', 'kubectl') }, async (t) => {
  const cluster = await startCluster(t, {
    ...smallCluster,
    ...(isFullSize && { processes: 'separate', brains: 3 }),
    monitorGraceSeconds: 300,
  });
  const kubectl = async (words: string, input = ''): Promise<string> => {
    const env = { ...process.env, HOME: cluster.directory, KUBECONFIG: cluster.kubeconfig };
    const { code, stdout, stderr } = await runCommand('kubectl', words.split(' '), { env, input });
    if (code !== 0) throw new Error(`kubectl ${words}: ${stderr}`);
    return stdout.trim();
  };
  const link = await linkIn(cluster.printed);
  const browser = await chromium.launch({ executablePath: execFileSync('which', ['chromium']).toString().trim() });
  t.teardown(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const crashes: Error[] = [];
  page.on('pageerror', (error) => crashes.push(error));
  const region = (name: string): Locator => page.locator(`section[aria-label="${name}"]`);
  const rows = (name: string): Locator => region(name).locator('tbody tr');
  const follow = (name: string | RegExp): Promise<void> =>
    page.getByRole('link', { name, exact: true }).first().press('Enter');

  await t.test('nothing passes without the secret of the link', async (t) => {
    for (const path of ['/api/v1/secrets', `/${'x'.repeat(22)}/api/v1/secrets`]) {
      t.equal((await fetch(new URL(path, link))).status, 403);
      await t.rejects(once(new WebSocket(new URL(`${path}?watch=true`, link)), 'open'), /403|socket hang up/);
    }
    const answer = await fetch(new URL('../api/v1/secrets', link));
    t.equal(answer.status, 200);
    t.match(answer.headers.get('content-security-policy'), /sandbox/, 'only the page itself runs scripts');
    t.equal((await fetch(`${link}..%2Fmain.js`)).status, 404, 'no path leads out of the directory');
  });

  await t.test('the overview follows the cluster, and says why something is pending or blocked', async (t) => {
    await page.goto(link);
    await shows(t, region('Needs attention'), 'Nothing is pending');
    await shows(t, rows('Store'), /brain-\d.*\dleader\d/);
    await shows(t, rows('Nodes'), /node-1.*Ready/);
    await kubectl('apply -f -', readFileSync(exampleManifest, 'utf8'));
    const picky = { metadata: { finalizers: ['example.com/hold'] }, spec: { nodeSelector: { disk: 'gold' } } };
    await kubectl(`run picky --image=none --overrides=${JSON.stringify(picky)}`);
    await shows(t, rows('Needs attention'), /picky.*Unschedulable.*didn't match Pod's node affinity/);
    await kubectl('run crashing --image=none --image-pull-policy=Never --command -- false');
    await shows(t, rows('Needs attention'), /CrashLoopBackOff.*Container crashing exited with code 1/);
    await fitsScreens(t, page, 'overview');
    await kubectl('delete pod crashing');
    await kubectl('delete pod picky --wait=false');
    await shows(t, rows('Needs attention'), /picky.*finalizers: example.com\/hold/);
  });

  await t.test('keys lead from a workload to the log and the shell of its pod', async (t) => {
    await page.keyboard.press('2');
    await shows(t, rows('Workloads'), /web.*3\/3 ready/);
    await fitsScreens(t, page, 'workloads');
    await follow('web');
    await shows(t, rows('Events'), 'ScalingReplicaSet');
    await follow(/^web-\w+-\w+$/);
    await shows(t, rows('Events'), 'Started');
    await fitsScreens(t, page, 'pod');
    await follow('Logs');
    await shows(t, page.getByRole('log'), 'listening on 8080');
    const first = await page.getByRole('log').textContent();
    await until('the log grows', async () => (await page.getByRole('log').textContent()) !== first);
    await fitsScreens(t, page, 'logs');
    await follow('Terminal');
    await shows(t, page.locator('.xterm-rows'), /[$#]/);
    await page.keyboard.type('echo $((6*7))-$POD_NAME\n');
    await shows(t, page.locator('.xterm-rows'), '42-web-');
    await fitsScreens(t, page, 'terminal');
    await page.keyboard.press('Shift+Tab');
    t.equal(await page.evaluate('document.activeElement.ariaLabel'), 'Container', 'the keyboard is not trapped');
    await follow('Events');
    await shows(t, rows('Events'), 'FailedScheduling');
    await fitsScreens(t, page, 'events');
  });

  await t.test('it is dark where the system is, or where the user says so', async (t) => {
    const ground = (): Promise<string> => page.evaluate('getComputedStyle(document.body).backgroundColor');
    const light = await ground();
    await page.emulateMedia({ colorScheme: 'dark' });
    const dark = await ground();
    t.not(dark, light);
    await page.emulateMedia({ colorScheme: 'light' });
    await page.getByRole('button', { name: 'Toggle dark mode' }).press('Enter');
    t.equal(await ground(), dark);
  });

  await t.test('the server checks YAML while it is typed, and stores it when it is saved', async (t) => {
    await kubectl('create service clusterip idle --tcp=80');
    await page.goto(`${link}#/Service/default/idle/yaml`);
    const editor = page.getByRole('textbox', { name: 'YAML' });
    const text = await editor.inputValue();
    const port = (): Promise<string> => kubectl('get service idle -o jsonpath={.spec.ports[0].port}');
    await editor.fill(text.replace(' port: 80', ' port: 80000'));
    await shows(t, page.getByRole('status'), 'spec.ports[0].port: Invalid value: 80000');
    await fitsScreens(t, page, 'yaml');
    await editor.fill(text.replace('selector:', 'selecter:'));
    await shows(t, page.getByRole('status'), 'unknown field "spec.selecter"');
    await editor.fill(text.replace(' port: 80', ' port: 81'));
    await shows(t, page.getByRole('status'), 'would accept');
    t.equal(await port(), '80');
    await page.getByRole('button', { name: 'Save' }).press('Enter');
    await shows(t, page.getByRole('status'), 'Saved');
    t.equal(await port(), '81');
  });

  await t.test('the page has the rights of its caller, and no others', async (t) => {
    await kubectl('create serviceaccount guest');
    await kubectl('create rolebinding guest --clusterrole=view --serviceaccount=default:guest');
    const { server, tls } = await loadKubeconfig(cluster.kubeconfig);
    const credential = { token: await kubectl('create token guest') };
    const file = join(cluster.directory, 'guest.json');
    writeFileSync(
      file,
      JSON.stringify(kubeconfigOf({ clusterName: 'e2e', server, authority: tls?.ca ?? '', user: 'guest', credential })),
    );
    await page.goto(await linkIn(startCommand(t, 'dashboard', '--kubeconfig', file, '-n', 'default')));
    await shows(t, region('Store'), /guest" cannot get path/);
    await shows(t, region('Nodes'), /guest" cannot list resource "nodes"/);
    await page.keyboard.press('3');
    await follow(/^web-\w+-\w+$/);
    await follow('Terminal');
    await shows(t, page.locator('.xterm-rows'), 'Could not open a shell');
  });

  await t.test(
    `it goes on after the API server was killed, and draws ${manyPods} pods with few elements`,
    fullSizeOnly,
    async (t) => {
      await page.goto(`${link}#/pods`);
      await shows(t, region('Pods'), 'Pods 4');
      const pid = cluster.pidOf('apiserver-1');
      cluster.kill('apiserver-1');
      await cluster.untilBack('apiserver-1', pid);
      await until('the API server answers', async () => (await cluster.kubectl('cordon', 'node-1')).code === 0);
      startCommand(t, 'nodes', '--kubeconfig', cluster.kubeconfig, '--simulate', '12');
      const untainted = async (): Promise<number | undefined> =>
        (await kubectl('get nodes -o custom-columns=:.spec.taints')).match(/<none>/g)?.length;
      await until('the nodes take pods', async () => (await untainted()) === 12);
      await kubectl(`create deployment many --image=none --replicas=${manyPods}`);
      await shows(t, region('Pods'), `Pods ${manyPods + 4}`);
      t.ok((await page.locator('*').count()) < 1_000);
      await page.keyboard.press('/');
      await page.keyboard.type('many running');
      await shows(t, region('Pods'), `Pods ${manyPods}`);
      await fitsScreens(t, page, 'pods');
    },
  );

  await t.test('a member that does not answer is down', fullSizeOnly, async (t) => {
    await follow('Overview');
    cluster.kill('brain-3', 'SIGSTOP');
    t.teardown(() => cluster.kill('brain-3', 'SIGCONT'));
    await shows(t, rows('Store'), /\ddown/);
    await fitsScreens(t, page, 'member-down');
  });

  t.strictSame(crashes, [], 'no script of the page failed');
});
