/** End-to-end tests of the dashboard, using Chromium against a real cluster. */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildKubeconfig, loadKubeconfig } from '@flotilla/api-client';
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { WebSocket } from 'ws';
import { type ClusterShape, exampleManifest, smallCluster, startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { testAnswers } from './dashboard/answers.ts';
import { testBatch } from './dashboard/batch.ts';
import { fitsScreens, linkIn, openDashboard, shows, startCommand } from './dashboard/browser.ts';
import { testChanges } from './dashboard/changes.ts';
import { testDrafts } from './dashboard/drafts.ts';
import { testExplanations, testExtensions } from './dashboard/explanations.ts';
import { testPods } from './dashboard/pods.ts';

/**
 * The number of pods in the test of large tables. Each row has more than four DOM elements, so a table that rendered
 * all rows would have over 4,000 elements.
 */
const manyPods = 1000;

t.test(
  'the dashboard displays and changes a running cluster in a real browser',
  { skip: missingTools('chromium', 'kubectl') },
  async (t) => {
    const cluster = await startCluster(t, {
      ...smallCluster,
      ...sized<ClusterShape>({
        small: { processes: 'one', storeMembers: 1 },
        full: { processes: 'separate', storeMembers: 3 },
      }),
      monitorGraceSeconds: 300,
    });
    const dashboard = await openDashboard(t, cluster);
    const { link, page, crashes, kubectl, region, rows, follow, press } = dashboard;

    await t.test('the dashboard rejects requests that lack the secret token from its link', async (t) => {
      for (const path of ['/api/v1/secrets', `/${'x'.repeat(22)}/api/v1/secrets`]) {
        t.equal((await fetch(new URL(path, link))).status, 403);
        await t.rejects(once(new WebSocket(new URL(`${path}?watch=true`, link)), 'open'), /403|socket hang up/);
      }
      const answer = await fetch(new URL('../api/v1/secrets', link));
      t.equal(answer.status, 200);
      t.match(answer.headers.get('content-security-policy'), /sandbox/, 'only the page itself runs scripts');
      t.equal((await fetch(`${link}..%2Fmain.js`)).status, 404, 'no path leads out of the directory');
    });

    await t.test(
      "the dashboard's overview updates live, and explains why a pod is pending, crashing or stuck in deletion",
      async (t) => {
        await page.goto(link);
        await shows(t, region('Needs attention'), 'Nothing is pending');
        await shows(t, rows('Store'), /store-\d.*\dleader\d/);
        await shows(t, rows('Elections'), /kube-scheduler.*scheduler-\d.*scheduler-\d, \w+ ago/);
        await shows(t, rows('Nodes'), /node-1.*Ready/);
        await kubectl('apply -f -', readFileSync(exampleManifest, 'utf8'));
        const picky = { metadata: { finalizers: ['example.com/hold'] }, spec: { nodeSelector: { disk: 'gold' } } };
        await kubectl(`run picky --image=none --overrides=${JSON.stringify(picky)}`);
        await shows(t, rows('Needs attention'), /picky.*Unschedulable.*didn't match Pod's node affinity/);
        await kubectl('run crashing --image=none --image-pull-policy=Never --command -- false');
        await shows(t, rows('Needs attention'), /CrashLoopBackOff.*container crashing last exited with code 1/);
        await page.reload();
        await shows(t, rows('Findings'), /workload-down.*pod picky is Pending.*flotilla why picky/);
        t.equal(
          await rows('Findings').getByRole('link', { name: 'picky' }).getAttribute('href'),
          '#/Pod/default/picky/summary',
        );
        await fitsScreens(t, page, 'overview');
        await kubectl('delete pod crashing');
        await kubectl('delete pod picky --wait=false');
        await shows(t, rows('Needs attention'), /picky.*the finalizer example.com\/hold/);
      },
    );

    await t.test(
      "the dashboard can be navigated by keyboard from a workload to its pod's log and terminal",
      async (t) => {
        await page.keyboard.press('2');
        await shows(t, rows('Workloads'), /web.*3\/3 ready/);
        await fitsScreens(t, page, 'workloads');
        await follow('web');
        await shows(t, rows('Events'), 'ScalingReplicaSet');
        await follow(/^web-\w+-\w+$/);
        await shows(t, rows('Events'), 'Started');
        await fitsScreens(t, page, 'pod');
        await follow('Logs');
        await shows(t, page.getByRole('log'), 'listening on 8642');
        const first = await page.getByRole('log').textContent();
        await until('the log grows', async () => (await page.getByRole('log').textContent()) !== first);
        await page.getByRole('searchbox').fill('LISTENING');
        await shows(t, page.locator('mark'), 'listening');
        t.equal(await page.getByRole('log').textContent(), 'listening on 8642\n');
        await fitsScreens(t, page, 'logs');
        const [download] = await Promise.all([page.waitForEvent('download'), follow('Download')]);
        t.match(readFileSync(await download.path(), 'utf8'), 'GET /');
        await follow('Terminal');
        await shows(t, page.locator('.xterm-rows'), /[$#]/);
        await page.keyboard.type('echo $((6*7))-$POD_NAME\n');
        await shows(t, page.locator('.xterm-rows'), '42-web-');
        await fitsScreens(t, page, 'terminal');
        await page.keyboard.press('Shift+Tab');
        t.equal(await page.evaluate('document.activeElement.ariaLabel'), 'Container', 'the keyboard is not trapped');
        await page.locator('.xterm-screen').click();
        await page.keyboard.type('exit\n');
        await shows(t, page.locator('.xterm-rows'), 'The shell exited');
        await press('Reconnect');
        await shows(t, page.locator('.xterm-rows').filter({ hasNotText: 'exited' }), /[$#]/);
        await follow('Events');
        await shows(t, rows('Events'), 'FailedScheduling');
        await fitsScreens(t, page, 'events');
      },
    );

    await t.test('the dashboard uses dark mode if the system prefers it or the user toggles it', async (t) => {
      const ground = (): Promise<string> => page.evaluate('getComputedStyle(document.body).backgroundColor');
      const light = await ground();
      await page.emulateMedia({ colorScheme: 'dark' });
      const dark = await ground();
      t.not(dark, light);
      await page.emulateMedia({ colorScheme: 'light' });
      await page.getByRole('button', { name: 'Toggle dark mode' }).press('Enter');
      t.equal(await ground(), dark);
    });

    await testAnswers(t, dashboard);
    await testBatch(t, dashboard);
    await testChanges(t, dashboard);
    await testDrafts(t, dashboard);
    await testPods(t, dashboard);
    await testExplanations(t, dashboard);

    await t.test('the dashboard shows the objects of add-ons and of device drivers', (t) =>
      testExtensions(t, dashboard),
    );

    await t.test('the dashboard has only the permissions of the kubeconfig that it was started with', async (t) => {
      await kubectl('create serviceaccount guest');
      await kubectl('create rolebinding guest --clusterrole=view --serviceaccount=default:guest');
      const { server, tls } = await loadKubeconfig(cluster.kubeconfig);
      const credential = { token: await kubectl('create token guest') };
      const file = join(cluster.directory, 'guest.json');
      writeFileSync(
        file,
        JSON.stringify(
          buildKubeconfig({ clusterName: 'e2e', server, authority: tls?.ca ?? '', user: 'guest', credential }),
        ),
      );
      await page.goto(await linkIn(startCommand(t, 'dashboard', '--kubeconfig', file)));
      await shows(t, page.locator('.tiles'), /Workloads healthy\d/);
      await shows(t, region('Usage'), 'MiB used');
      await until('no notice is left', () => page.getByRole('alert').count(), { equals: 0 });
      await follow('Machines');
      await shows(t, region('Store'), /guest" cannot get path/);
      await page.goto(page.url().replace(/#.*/, '#/Deployment/default/web/yaml?namespace=default'));
      await shows(t, page.getByRole('status'), 'You may not change this');
      t.equal(await page.locator('.heading button, a.create').count(), 0, 'it offers no action');
      await page.keyboard.press('3');
      await follow(/^web-\w+-\w+$/);
      await shows(t, page.locator('.tabs'), /Logs$/);

      await kubectl('delete serviceaccount guest');
      await shows(t, page.getByRole('alert'), 'no longer accepts the credentials');
      t.match(await (await page.reload())?.text(), /^The cluster no longer accepts.*dashboard` again/);
    });

    await t.test('the dashboard shows nothing as healthy while the API server hangs, and recovers', async (t) => {
      // The dashboard's proxy needs a process of its own, because it must not hang too.
      await page.goto(await linkIn(startCommand(t, 'dashboard', '--kubeconfig', cluster.kubeconfig)));
      await shows(t, page.locator('.tiles .good'), 'Nodes ready');
      await kubectl('create configmap late');
      await page.goto(page.url().replace(/#.*|$/, '#/ConfigMap/default/late'));
      await press('Delete');
      const pid = cluster.pidOf('apiserver-1');
      process.kill(pid, 'SIGSTOP');
      try {
        await press('Delete');
        await shows(t, dashboard.dialog, 'Closing this dialog does not stop it.CloseDelete');
        await press('Close');
        await follow('Overview');
        await shows(t, page.getByRole('alert'), /not responding\. This page.*flotilla dashboard prints a new one/);
        t.equal(await page.locator('main .good').count(), 0);
        t.notMatch(await page.locator('main').textContent(), /All is well|Nothing is pending/);
      } finally {
        process.kill(pid, 'SIGCONT');
      }
      await shows(t, page.locator('.tiles .good'), 'Nodes ready');
    });

    await t.test(
      `the dashboard reconnects after the API server is killed, and renders ${manyPods} pods with few DOM elements`,
      fullSizeOnly,
      async (t) => {
        await kubectl('delete statefulsets,daemonsets --all');
        await page.goto(`${link}#/pods`);
        await shows(t, region('Pods'), 'Pods 2');
        const pid = cluster.pidOf('apiserver-1');
        cluster.kill('apiserver-1');
        await cluster.untilBack('apiserver-1', pid);
        await until('the API server answers', async () => (await cluster.kubectl('cordon', 'node-1')).code, {
          equals: 0,
        });
        startCommand(t, 'nodes', '--kubeconfig', cluster.kubeconfig, '--simulate', '12');
        const untainted = async (): Promise<number | undefined> =>
          (await kubectl('get nodes -o custom-columns=:.spec.taints')).match(/<none>/g)?.length;
        await until('the nodes take pods', untainted, { equals: 12 });
        await kubectl(`create deployment many --image=none --replicas=${manyPods}`);
        await shows(t, region('Pods'), `Pods ${manyPods + 2}`);
        t.ok((await page.locator('*').count()) < 2_000);
        await page.keyboard.press('/');
        await page.keyboard.type('many running');
        await shows(t, region('Pods'), `Pods ${manyPods}`);
        await fitsScreens(t, page, 'pods');
      },
    );

    await t.test('the dashboard shows a store member that does not respond as down', fullSizeOnly, async (t) => {
      await follow('Overview');
      cluster.kill('store-3', 'SIGSTOP');
      t.teardown(() => cluster.kill('store-3', 'SIGCONT'));
      await shows(t, rows('Store'), /\ddown/);
      await fitsScreens(t, page, 'member-down');
      cluster.kill('store-2', 'SIGSTOP');
      t.teardown(() => cluster.kill('store-2', 'SIGCONT'));
      await shows(t, page.getByRole('alert'), 'store has no quorum');
      t.equal(await page.locator('main .good').count(), 0, 'without a quorum, nothing is healthy');
      await fitsScreens(t, page, 'no-quorum');
    });

    t.strictSame(crashes, [], 'no script of the page failed');
  },
);
