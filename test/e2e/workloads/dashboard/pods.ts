/** Tests what the dashboard says about pods that don't start. A pod of the Deployment `web` must be running. */
import type { Test } from 'tap';
import { type Dashboard, shows } from './browser.ts';

const container = (name: string, script: string) => ({ name, image: 'none', command: ['sh', '-c', script] });

export async function testPods(t: Test, dashboard: Dashboard): Promise<void> {
  const { page, link, kubectl, region, rows, open, follow } = dashboard;
  const create = (name: string, spec: object, metadata = {}): Promise<string> => {
    const containers = [container('first', 'exec sleep 600'), container('second', 'echo chosen; exec sleep 600')];
    const pod = { metadata: { name, ...metadata }, spec: { containers, terminationGracePeriodSeconds: 1, ...spec } };
    return kubectl('create -f -', JSON.stringify({ apiVersion: 'v1', kind: 'Pod', ...pod }));
  };

  await t.test("the list says why a pod waits, and the pod's successor has only its own Events", async (t) => {
    await create('waiting', { volumes: [{ name: 'settings', configMap: { name: 'absent' } }] });
    await open('pods');
    await shows(t, rows('Pods'), /waiting.*"absent" not found/);
    await kubectl('delete pod waiting');
    const annotations = { 'kubectl.kubernetes.io/default-container': 'second' };
    await create('waiting', {}, { annotations, labels: { tier: 'rare' } });
    await follow('waiting');
    await shows(t, rows('Events'), 'Started');
    t.notMatch(await region('Events').textContent(), 'absent');
    await follow('Logs');
    await shows(t, page.getByRole('log'), 'chosen');
  });

  await t.test('a filter matches labels, nodes and addresses, and returns with the back button', async (t) => {
    const filter = `tier=rare node-1 ${await kubectl('get pod waiting -o jsonpath={.status.podIP}')}`;
    await open('pods');
    await page.getByRole('searchbox').fill(filter);
    await shows(t, region('Pods'), 'Pods 1');
    await follow('waiting');
    await region('Containers').waitFor();
    await page.goBack();
    await shows(t, region('Pods'), 'Pods 1');
    t.equal(await page.getByRole('searchbox').inputValue(), filter);
    await page.getByRole('searchbox').clear();
  });

  await t.test('logs in six tabs leave a connection for a seventh', async (t) => {
    const context = await page.context().browser()?.newContext();
    t.teardown(() => context?.close());
    for (let count = 1; context && count <= 7; count++) {
      const tab = await context.newPage();
      await tab.goto(`${link}#/${count < 7 ? 'Pod/default/waiting/logs' : 'pods'}`, { timeout: 120_000 });
      await shows(t, tab.locator('main'), count < 7 ? 'chosen' : /waiting.*Running/);
    }
  });

  await t.test('a crashing init container counts its restarts, and its log is shown', async (t) => {
    await create('stuck', { initContainers: [container('prepare', 'echo no database; exit 1')] });
    await open('pods');
    await shows(t, rows('Pods').filter({ hasText: 'stuck' }).locator('td').nth(2), /^[1-9]$/);
    await follow('stuck');
    await follow('Logs');
    await shows(t, page.getByRole('log'), 'no database');
    await kubectl('delete pod stuck waiting');
  });

  await t.test("a Job whose pod can't start does not count as healthy", async (t) => {
    await kubectl('create namespace jobs');
    await kubectl('create job broken -n jobs --image=none -- /missing');
    await open('overview?namespace=jobs');
    await shows(t, page.locator('.tiles'), 'Workloads healthy0 of 1');
    await kubectl('delete namespace jobs --wait=false');
  });
}
