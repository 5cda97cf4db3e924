/**
 * Tests of the dashboard's read-only pages, such as those for Services, Ingresses, claims and Secrets. The Deployment
 * and Service of `examples/web.yaml` must already exist.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Dashboard, fitsScreens, shows } from './browser.ts';

/** A CustomResourceDefinition whose kind is deliberately named Service, like the built-in kind. */
const definition = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: services.example.com }
spec:
  group: example.com
  scope: Namespaced
  names: { kind: Service, plural: services }
  versions:
    - name: v1
      served: true
      storage: true
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
      additionalPrinterColumns: [{ name: Flavor, type: string, jsonPath: .flavor }]`;

const password = 'correct-horse';
const encoded = btoa(password);
const objects = `
apiVersion: v1
kind: List
items:
  - { apiVersion: v1, kind: Secret, metadata: { name: login }, stringData: { password: ${password} } }
  - { apiVersion: v1, kind: Service, metadata: { name: typo }, spec: { selector: { app: web, tier: x }, ports: [{ port: 80 }] } }
  - { apiVersion: v1, kind: Service, metadata: { name: port }, spec: { selector: { app: web }, ports: [{ port: 80, targetPort: htp }] } }
  - { apiVersion: v1, kind: Service, metadata: { name: db }, spec: { selector: { app: db }, ports: [{ port: 80 }] } }
  - { apiVersion: example.com/v1, kind: Service, metadata: { name: tea }, flavor: mint, template: { kind: Secret, data: { a: '${encoded}' } } }
  - { apiVersion: example.com/v1, kind: Service, metadata: { name: cake }, flavor: plum }
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: { name: data }
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
  - apiVersion: v1
    kind: Pod
    metadata: { name: db, labels: { app: db } }
    spec:
      nodeSelector: { disk: gold }
      volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
      containers: [{ name: db, image: none, envFrom: [{ secretRef: { name: login } }], volumeMounts: [{ name: data, mountPath: /data }] }]`;

export async function testAnswers(t: Test, dashboard: Dashboard): Promise<void> {
  const { page, kubectl, region, rows, open, follow, press } = dashboard;
  await kubectl('apply -f -', definition);
  await until('the kind is served', () => kubectl('api-versions'), { includes: 'example.com/v1' });
  await kubectl('apply -f -', objects);

  await t.test("the dashboard shows a Service's URL and endpoints, or explains why it has no endpoints", async (t) => {
    await open('Service');
    await shows(t, rows('Services'), /web.*LoadBalancer/);
    await fitsScreens(t, page, 'services');
    await follow('web');
    await shows(t, rows('Endpoints'), /web-.*:8642Ready/);
    const url = await region('Access').locator('a[rel=noreferrer]').first().getAttribute('href');
    t.match(await (await fetch(url ?? '')).text(), 'hello from web-');
    await fitsScreens(t, page, 'service');
    const reasons = {
      typo: /app=web,tier=x matches no pod.*lacks only tier=x/,
      port: 'has the targetPort htp, but its pods have no port of that name',
      db: /pod db is Pending \(0\/\d+ nodes are available/,
    };
    for (const [name, reason] of Object.entries(reasons)) {
      await open(`Service/default/${name}`);
      await shows(t, region('Endpoints'), reason);
    }
    await fitsScreens(t, page, 'service-without-endpoints');
  });

  await t.test("the dashboard shows an Ingress's URLs and the state of each backend", async (t) => {
    await kubectl('create ingress shop --rule=shop.localhost/=web:8080 --rule=shop.localhost/old=gone:80');
    await open('Ingress/default/shop');
    await shows(t, region('Rules'), /web:8080Ready.*gone:80No such Service/);
    await shows(t, region('Access'), 'http://shop.localhost');
    await fitsScreens(t, page, 'ingress');
  });

  await t.test('the dashboard shows which pods use a PersistentVolumeClaim', async (t) => {
    await open('PersistentVolumeClaim/default/data');
    await shows(t, rows('Used by'), /dbPod.*mounted at \/data/);
    await fitsScreens(t, page, 'claim');
  });

  await t.test(
    "the dashboard finds every kind through discovery, and lists its objects with the API server's table columns",
    async (t) => {
      await follow('All kinds');
      await shows(t, region('All kinds'), 'example.comServices');
      await fitsScreens(t, page, 'kinds');
      await region('All kinds').locator('a[href$="example.com"]').press('Enter');
      await shows(t, region('Services'), /Flavor.*plum.*mint/);
      await press('Flavor');
      await shows(t, region('Services'), /mint.*plum/);
      await follow('tea');
      await shows(t, region('Details'), 'Flavormint');
      await open('ClusterRole.rbac.authorization.k8s.io');
      await follow('system:basic-user');
      await shows(t, region('Details'), 'Created At');
    },
  );

  await t.test("the dashboard keeps a Secret's values out of the page until the user reveals them", async (t) => {
    const values = new RegExp(`${password}|${encoded}`);
    for (const route of ['Service.example.com/default/tea/yaml', 'Secret/default/login/yaml', 'Secret/default/login']) {
      await open(route);
      await shows(t, page.locator('h1'), route.split('/')[2] ?? '');
      await shows(t, region(route.endsWith('yaml') ? 'Editor' : 'Details'), 'last-applied-configuration');
      t.notMatch(await page.content(), values, route);
    }
    await shows(t, rows('Used by'), /db.*environment/);
    await fitsScreens(t, page, 'secret');
    await press('Reveal values');
    await shows(t, region('Data'), password);
    await follow('YAML');
    await shows(t, region('Editor'), encoded);
    await page.getByRole('textbox', { name: 'YAML' }).press('#');
    await press('Hide values');
    await shows(t, page.getByRole('status'), 'Reveal the values to edit');
    t.notMatch(await page.content(), values, 'a draft is hidden too');
    await press('Reveal values');
    await press('Discard');
  });

  await t.test("the dashboard's Machines page lists the nodes and the store's members", async (t) => {
    await follow('Machines');
    await shows(t, rows('Machines'), /node-1Ready.*CPU/);
    await shows(t, rows('Store'), 'leader');
    await fitsScreens(t, page, 'machines');
    t.notMatch(await page.locator('header').textContent(), 'Add-ons');
  });

  await t.test(
    'the dashboard shows additional pages when the compose and capacity add-ons are enabled',
    fullSizeOnly,
    (t) => testAddons(t, dashboard),
  );

  await t.test(
    'the dashboard can open the list of every kind, and the first object in each list',
    fullSizeOnly,
    async (t) => {
      await follow('All kinds');
      await shows(t, region('All kinds'), 'Pods');
      const links = await region('All kinds').locator('a').all();
      for (const href of await Promise.all(links.map((link) => link.getAttribute('href')))) {
        await open('kinds');
        await region('All kinds').locator(`a[href="${href}"]`).press('Enter');
        await page.locator('main tbody a, main p').first().waitFor();
        if ((await page.locator('main tbody a').count()) > 0) {
          await page.locator('main tbody a').first().press('Enter');
          await region('Details').waitFor();
        }
        t.strictSame(await page.locator('main .notice.waiting').allTextContents(), [], `${href}`);
      }
    },
  );
  await kubectl('delete pod db');
}

const addonObjects = `
apiVersion: compose.flotilla.dev/v1alpha1
kind: StackService
metadata: { name: worker }
spec: { task: { image: none, pullPolicy: Never, entrypoint: [sleep, '600'] }, replicas: 2 }
---
apiVersion: autoscaling.k8s.io/v1
kind: VerticalPodAutoscaler
metadata: { name: web }
spec: { targetRef: { apiVersion: apps/v1, kind: Deployment, name: web }, updatePolicy: { updateMode: 'Off' } }`;

async function testAddons(t: Test, { cluster, page, kubectl, rows, follow }: Dashboard): Promise<void> {
  t.has(await cluster.flotilla('addons', 'enable', 'compose', 'capacity'), { code: 0 });
  await follow('Stacks');
  await kubectl('apply -f -', addonObjects);
  await shows(t, rows('Stack default'), /workerReady.*2\/2/);
  await fitsScreens(t, page, 'swarm-services');
  await follow('worker');
  await shows(t, rows('Pods'), /worker-.*Running/);
  await follow('Recommendations');
  await shows(t, rows('Recommendations'), /10m → \d.*32 MiB → \d/);
  await fitsScreens(t, page, 'recommendations');
  await kubectl('delete stackservice worker');
}
