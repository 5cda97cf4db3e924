/**
 * Tests that change the cluster through the dashboard. The Deployment of `examples/web.yaml` must already exist, and is
 * left with one replica.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';
import { type Dashboard, fitsScreens, shows } from './browser.ts';

export async function testChanges(t: Test, dashboard: Dashboard): Promise<void> {
  const { page, dialog, kubectl, region, rows, open, follow, press, confirm } = dashboard;

  await t.test(
    "the dashboard's YAML editor validates against the API server while the user types, and shows a diff before applying",
    async (t) => {
      await kubectl('create service clusterip idle --tcp=80');
      const text = await kubectl('get service idle -o yaml');
      const port = (): Promise<string> => kubectl('get service idle -o jsonpath={.spec.ports[0].port}');
      const type = async (draft: string, verdict: string): Promise<void> => {
        await page.getByRole('textbox', { name: 'YAML' }).press('ControlOrMeta+a');
        await page.keyboard.insertText(draft);
        await shows(t, page.getByRole('status'), verdict);
      };
      await open('Service/default/idle/yaml');
      await shows(t, page.locator('.tok-propertyName'), 'apiVersion');
      await type(text.replace(' port: 80', ' port: 80000'), 'spec.ports[0].port: Invalid value: 80000');
      await fitsScreens(t, page, 'yaml');
      await type(text.replace('selector:', 'selecter:'), 'unknown field "spec.selecter"');
      await type(text.replace(' port: 80', ' port: 81'), 'would accept');
      // A concurrent change by another client makes the editor report a conflict. Reverting that change clears the
      // conflict.
      await kubectl('label service idle other=writer');
      await shows(t, page.getByRole('status'), 'Choose Merge');
      await kubectl('label service idle other-');
      await press('Apply');
      await shows(t, dialog.locator('.cm-deletedChunk'), 'port: 80');
      await shows(t, dialog.locator('.cm-changedLine'), 'port: 81');
      await fitsScreens(t, page, 'diff');
      t.equal(await port(), '80');
      await confirm();
      t.equal(await port(), '81');
    },
  );

  await t.test('the dashboard deletes an object only after the user confirms', async (t) => {
    await press('Delete');
    await dialog.waitFor();
    // Pressing Enter cancels the deletion, because the Cancel button has the focus.
    await page.keyboard.press('Enter');
    await dialog.waitFor({ state: 'detached' });
    t.match(await kubectl('get services'), 'idle');
    await press('Delete');
    await confirm();
    t.notMatch(await kubectl('get services'), 'idle');

    await kubectl('create namespace doomed');
    await open('Namespace//doomed');
    await shows(t, page.locator('.heading'), 'Active');
    await press('Delete');
    await dialog.locator('input').fill('doom');
    await page.keyboard.press('Enter');
    t.match(await kubectl('get namespaces'), /doomed +Active/, 'a namespace needs its name typed');
    await dialog.locator('input').fill('doomed');
    await confirm();
    t.notMatch(await kubectl('get namespaces'), /doomed +Active/);
  });

  const restartAndRollBack = async (t: Test, workload: string): Promise<void> => {
    const template = (): Promise<string> => kubectl(`get ${workload} -o jsonpath={.spec.template}`);
    const original = await template();
    await shows(t, region('Rollout'), /Complete1 of 1.*Revision 1none/);
    await press('Restart');
    await confirm();
    await shows(t, rows('Rollout'), /Revision 2.*Current/);
    await fitsScreens(t, page, workload.replace('/', '-'));
    await press('Roll back');
    await shows(t, dialog.locator('.cm-deletedChunk'), 'restartedAt');
    await confirm();
    await shows(t, region('Rollout'), /Complete.*Revision 3.*Current/);
    t.strictSame(JSON.parse(await template()), JSON.parse(original));
    t.equal(await rows('Rollout').count(), 2, 'the old revision is reused');
  };

  await t.test(
    "the dashboard shows a Deployment's resource usage, and can scale it, restart it and roll it back",
    async (t) => {
      await open('Deployment/default/web');
      await shows(t, region('Usage'), /30m requested.*MiB used96 MiB requested/);
      await region('Usage').locator('canvas').first().waitFor();
      await press('Scale');
      await dialog.getByPlaceholder('now 3').pressSequentially('1');
      await confirm();
      await restartAndRollBack(t, 'deployment/web');
    },
  );

  for (const kind of ['StatefulSet', 'DaemonSet']) {
    await t.test(`the dashboard restarts a ${kind} and rolls it back`, fullSizeOnly, async (t) => {
      const labels = { kind };
      const template = {
        metadata: { labels },
        spec: { containers: [{ name: 'main', image: 'none', command: ['sleep', '600'] }] },
      };
      await kubectl(
        'create -f -',
        JSON.stringify({
          apiVersion: 'apps/v1',
          kind,
          metadata: { name: 'idle' },
          spec: { selector: { matchLabels: labels }, template },
        }),
      );
      await open(`${kind}/default/idle`);
      await restartAndRollBack(t, `${kind}/idle`);
    });
  }

  await t.test(
    'draining a node in the dashboard warns about pods without a controller, and waits for PodDisruptionBudgets',
    async (t) => {
      await kubectl('run bare --image=none --command -- sleep 600');
      await kubectl('create poddisruptionbudget web --selector=app=web --min-available=1');
      await follow('Machines');
      await shows(t, rows('Machines'), 'node-1');
      await follow('node-1');
      await press('Drain');
      await shows(t, dialog, 'No controller will replace: default/bare');
      await press('Drain');
      await shows(t, dialog, /Pods left: 1\..*web-.*disruption budget/);
      await fitsScreens(t, page, 'drain');
      await kubectl('delete poddisruptionbudget web');
      await dialog.waitFor({ state: 'detached' });
      t.equal(await kubectl('get pods -o name -l kind!=DaemonSet --field-selector=spec.nodeName=node-1'), '');
      await press('Uncordon');
      await confirm();
      await shows(t, rows('Pods'), /web-.*Running/);
      await fitsScreens(t, page, 'node');
    },
  );
}
