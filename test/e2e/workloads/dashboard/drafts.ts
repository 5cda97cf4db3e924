/** Tests that the dashboard's editors lose neither the user's text nor somebody else's change. */
import type { Test } from 'tap';
import { type Dashboard, shows } from './browser.ts';

const configMap = (name: string, data: object): string =>
  JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data });

const definition = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: ledgers.example.net }
spec:
  group: example.net
  scope: Namespaced
  names: { kind: Ledger, plural: ledgers }
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                entries:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [id]
                  items: { type: object, required: [id], properties: { id: { type: string }, state: { type: string } } }`;

export async function testDrafts(t: Test, dashboard: Dashboard): Promise<void> {
  const { page, kubectl, region, rows, open, press, confirm } = dashboard;
  const editor = page.getByRole('textbox', { name: 'YAML' });
  const type = async (text: string, verdict: string): Promise<void> => {
    await editor.press('ControlOrMeta+a');
    await page.keyboard.insertText(text);
    await shows(t, page.getByRole('status'), verdict);
  };
  const stored = async (): Promise<unknown> => JSON.parse(await kubectl('get configmap draft -o jsonpath={.data}'));

  await t.test('editing one value leaves a value of blanks as it is', async (t) => {
    await kubectl('create -f -', configMap('draft', { blank: ' \n', own: 'old' }));
    await open('ConfigMap/default/draft/yaml');
    await editor.locator('.cm-line', { hasText: 'own: old' }).click();
    await page.keyboard.press('End');
    await page.keyboard.type('er');
    await press('Apply');
    await confirm();
    t.strictSame(await stored(), { blank: ' \n', own: 'older' });
  });

  await t.test("a pasted manifest conflicts with somebody else's change, and can be merged with it", async (t) => {
    await shows(t, editor, 'own: older');
    await type(configMap('draft', { own: 'new' }), 'would accept');
    await kubectl('patch configmap draft -p {"data":{"theirs":"1"}}');
    await shows(t, page.getByRole('status'), 'Choose Merge');
    await press('Merge');
    await shows(t, editor, 'theirs');
    await shows(t, page.getByRole('status'), 'would accept');
    await press('Apply');
    await confirm();
    t.strictSame(await stored(), { own: 'new', theirs: '1' });
  });

  await t.test("Merge follows a custom resource's merge keys, and keeps a large integer and the key <<", async (t) => {
    await kubectl('create -f -', definition);
    await kubectl('wait --for=condition=Established crd/ledgers.example.net');
    const entries = (...names: readonly string[]): string => names.map((id) => `{"id":"${id}","state":"on"}`).join();
    const ledger = (list: string): string =>
      `{"apiVersion":"example.net/v1","kind":"Ledger","metadata":{"name":"a"},"spec":{"<<":"x","big":9007199254740993,"entries":[${list}]}}`;
    await kubectl('apply --server-side -f -', ledger(entries('a', 'b', 'c')));
    await open('Ledger.example.net/default/a/yaml');
    await editor.locator('.cm-line', { hasText: '- id: b' }).click();
    for (const key of ['ArrowDown', 'End', 'ArrowLeft', 'e']) await page.keyboard.press(key);
    await shows(t, page.getByRole('status'), 'would accept');
    await kubectl('apply --server-side -f -', ledger(entries('b', 'c', 'd')));
    await press('Merge');
    // The merge waits for the schema. Until it is done, Apply still belongs to the earlier draft.
    await shows(t, editor, '- id: d');
    await shows(t, page.getByRole('status'), 'would accept');
    await press('Apply');
    await confirm();
    const saved = await kubectl('get --raw /apis/example.net/v1/namespaces/default/ledgers/a');
    t.match(saved, `"big":9007199254740993,"entries":[{"id":"b","state":"one"},${entries('c', 'd')}]`);
    t.match(saved, /"spec":\{"(<<|\\u003c\\u003c)":"x"/);
    await kubectl('delete -f -', definition);
    await open('ConfigMap/default/draft/yaml');
  });

  await t.test('a draft is checked again after an outage, and outlives its object', async (t) => {
    // A draft that starts before the page shows the applied version would rightly conflict with it.
    await shows(t, editor, 'own: new');
    await page.route(/dryRun/, (route) => route.abort());
    await type(configMap('draft', { own: 'precious' }), 'not responding');
    await page.unrouteAll();
    await shows(t, page.getByRole('status'), 'would accept');
    await kubectl('delete configmap draft');
    await shows(t, region('Draft'), 'precious');
    await press('Discard');
    await region('Draft').waitFor({ state: 'detached' });
  });

  await t.test('the page Create keeps the text of an object that exists already', async (t) => {
    await kubectl('create -f -', configMap('taken', {}));
    await open('create');
    await type(
      `---\n${configMap('fresh', {})}\n---\n${configMap('taken', { a: 'precious' })}`,
      'Ready to create 1 object',
    );
    await press('Create');
    await shows(t, rows('Create'), /fresh.*Created/);
    t.match(await editor.textContent(), 'precious');
    await editor.press('ControlOrMeta+a');
    await page.keyboard.press('Delete');
  });
}
