/** Objects that are created from YAML, a CronJob's actions, and the logs of workloads. They expect the example's Deployment. */
import type { Test } from 'tap';
import { type Dashboard, fitsScreens, shows } from './browser.ts';

/** The later objects need the earlier ones. The CronJob runs by itself only on February 29. */
const manifests = `apiVersion: v1
kind: Namespace
metadata: { name: reports }
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: nightly, namespace: reports }
spec:
  schedule: 0 3 29 2 *
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          initContainers: [{ name: fetch, image: none, command: [echo, fetched] }]
          containers: [{ name: report, image: none, command: [echo, reported] }]
---
apiVersion: v1
kind: List
items:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: { name: reports.example.org }
    spec:
      group: example.org
      scope: Namespaced
      names: { kind: Report, plural: reports }
      versions: [{ name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object } } }]
  - { apiVersion: example.org/v1, kind: Report, metadata: { name: sales } }
`;

export async function testBatch(t: Test, dashboard: Dashboard): Promise<void> {
  const { page, kubectl, region, rows, open, follow, press, confirm } = dashboard;

  await t.test('objects are created from YAML in order, once the server accepts all of them', async (t) => {
    const type = async (text: string): Promise<void> => {
      await page.getByRole('textbox', { name: 'YAML' }).press('ControlOrMeta+a');
      await page.keyboard.insertText(text);
    };
    await follow('Create');
    await type(`${manifests}  - { apiVersion: v1, kind: ConfigMap, metadata: { name: typo }, date: {} }`);
    await shows(t, rows('Create'), /typoConfigMap in defaultRejected.*unknown field "date"/);
    await fitsScreens(t, page, 'create');
    await type(manifests);
    await shows(t, page.getByRole('status'), 'Ready to create 4 objects');
    await press('Create');
    await shows(t, page.getByRole('status'), 'Created 4 objects');
    await fitsScreens(t, page, 'created');
    await follow('nightly');
  });

  await t.test('a CronJob is suspended, run by hand and resumed', async (t) => {
    await press('Suspend');
    await confirm();
    await shows(t, page.locator('.heading'), 'Suspended');
    await press('Run');
    await fitsScreens(t, page, 'run');
    await confirm();
    await shows(t, rows('Jobs'), /nightly-manual-\w+Complete/);
    await fitsScreens(t, page, 'cronjob');
    await press('Resume');
    await confirm();
    await shows(t, page.locator('.heading'), '0 3 29 2 *');
  });

  await t.test('a pod that is not running shows its events first, and no charts', async (t) => {
    await rows('Pods').getByRole('link').first().press('Enter');
    await shows(t, page.locator('main > section').first(), /^Events.*Scheduled/);
    t.equal(await region('Usage').count(), 0);
    await fitsScreens(t, page, 'ended-pod');
  });

  await t.test('the log of a workload has the lines of all its pods and containers', async (t) => {
    const log = page.getByRole('log');
    await open('CronJob/reports/nightly/logs');
    await shows(t, log, /nightly-manual-\S+\/fetch fetched\s+nightly-manual-\S+\/report reported/);
    await open('Deployment/default/web/logs');
    await shows(t, log, /(web-\S+ listening on 8080[^]*){3}/);
    await fitsScreens(t, page, 'workload-logs');
  });
  await kubectl('delete namespace/reports crd/reports.example.org --wait=false');
}
