/** Tests how the dashboard formats amounts, ages and table cells, sorts and filters rows, and masks Secret values. */
import t from 'tap';
import {
  parseAmount,
  amountText,
  capacityText,
  sumPodRequests,
  resourceNames,
  resourceTitles,
} from '../../dist/objects/amounts.js';
import { type Order, cellText, filterRows, formatAge, searchableText, sortRows } from '../../dist/objects/listing.js';
import { dataEntries, holdsSecret, withSecretsHidden } from '../../dist/objects/secrets.js';
import { object, pod } from '../support/objects.ts';

void t.test('parseAmount converts a Kubernetes quantity to a number of cores or bytes', async (t) => {
  const cases = [
    [undefined, 0],
    [2, 2],
    ['1.5', 1.5],
    ['250m', 0.25],
    ['500000u', 0.5],
    ['2k', 2000],
    ['2Ki', 2048],
    ['1M', 1e6],
    ['1Gi', 2 ** 30],
    ['1Ei', 2 ** 60],
    ['1e3', 1000],
  ] as const;
  for (const [quantity, amount] of cases) t.equal(parseAmount(quantity), amount, String(quantity));
});

void t.test('amountText formats CPU and memory amounts in a suitable unit', async (t) => {
  t.strictSame(
    [0, 0.00123, 0.0126, 0.25, 1, 2.456].map((cores) => amountText(cores, 'cpu')),
    ['0', '1.2m', '13m', '250m', '1', '2.46'],
  );
  t.strictSame(
    [0, 0.5, 1023, 1536, 10.4 * 2 ** 20, 2 ** 30, 2 ** 40, 2 ** 50, 2 ** 60].map((bytes) =>
      amountText(bytes, 'memory'),
    ),
    ['0', '0.5 B', '1023 B', '1.5 KiB', '10 MiB', '1 GiB', '1 TiB', '1 PiB', '1 EiB'],
  );
  t.strictSame([capacityText({ cpu: '4', memory: '8Gi' }), capacityText(undefined)], ['4 CPU, 8 GiB', undefined]);
  t.strictSame(
    resourceNames.map((name) => resourceTitles[name]),
    ['CPU', 'Memory'],
  );
});

void t.test(
  "sumPodRequests uses a pod's pod-level request if it has one, and otherwise its containers' peak",
  async (t) => {
    const asks = (cpu: string) => ({ resources: { requests: { cpu } } });
    const spec = {
      containers: [asks('1'), asks('2'), {}, { resources: {} }],
      initContainers: [asks('64'), { ...asks('4'), restartPolicy: 'Always' }],
    };
    t.equal(sumPodRequests([pod('a', { spec })], 'cpu'), 64);
    t.equal(sumPodRequests([pod('a', { spec: { ...spec, initContainers: spec.initContainers.slice(1) } })], 'cpu'), 7);
    t.equal(sumPodRequests([pod('a', { spec: { ...spec, overhead: { cpu: '500m' } } })], 'cpu'), 64.5);
    t.equal(
      sumPodRequests(
        [
          pod('a', { spec: { ...spec, ...asks('16') } }),
          pod('b', { spec: { resources: {}, containers: [asks('1')] } }),
        ],
        'cpu',
      ),
      17,
    );
  },
);

void t.test('formatAge uses the largest unit that gives a value of at least 2', async (t) => {
  const cases = [
    [-5, '0s', 1],
    [1.9, '1s', 1],
    [119, '119s', 1],
    [120, '2m', 60],
    [7199, '119m', 60],
    [7200, '2h', 3600],
    [172_800, '2d', 86_400],
  ] as const;
  for (const [seconds, text, unit] of cases) t.strictSame(formatAge(seconds * 1000), { text, unitMs: unit * 1000 });
});

void t.test(
  'cellText returns an empty string for a missing or placeholder cell, and the text of any other value',
  async (t) => {
    t.strictSame(
      [null, undefined, '<none>', '<unset>', 0, false, 'x', ['a']].map((cell) => cellText(cell as never)),
      ['', '', '', '', '0', 'false', 'x', '["a"]'],
    );
  },
);

void t.test('sortRows sorts by the selected column, and orders numbers within names numerically', async (t) => {
  const rows = ['web-10', 'web-9', 'web-100'];
  const columns = [
    { title: 'Plain' },
    { title: 'Name', sortKey: String },
    { title: 'Age', sortKey: (row: string) => -Number(row.slice(4)) },
  ];
  const by = (order?: Order) => sortRows(rows, columns, order);
  t.strictSame(by({ title: 'Name', direction: 'ascending' }), ['web-9', 'web-10', 'web-100']);
  t.strictSame(by({ title: 'Name', direction: 'descending' }), ['web-100', 'web-10', 'web-9']);
  t.strictSame(by({ title: 'Age', direction: 'ascending' }), ['web-100', 'web-10', 'web-9']);
  t.strictSame([by(), by({ title: 'Plain', direction: 'descending' })], [rows, rows]);
});

void t.test(
  'filterRows keeps the objects whose kind, namespace, name or state contain every word of the filter',
  async (t) => {
    const pods = [pod('web'), pod('db', { status: { phase: 'Succeeded' } })];
    const found = (filter: string) => filterRows(pods, filter, searchableText).map(({ metadata }) => metadata.name);
    t.strictSame(['', ' POD  shop', 'pending shop', 'db pending', 'bd', 'shopweb'].map(found), [
      ['web', 'db'],
      ['web', 'db'],
      ['web'],
      [],
      [],
      [],
    ]);
  },
);

const mask = '••••••••';

void t.test("withSecretsHidden masks a Secret's values and annotation values, but not their keys", async (t) => {
  const secret = (value: string) =>
    object('Secret', {
      metadata: { annotations: { applied: value }, labels: { a: 'b' } },
      data: { key: value },
      stringData: { other: value },
      type: null,
    });
  t.strictSame(withSecretsHidden(secret('czNjcmV0')), secret(mask));
  t.equal(holdsSecret(object('Secret')), true);
});

void t.test('withSecretsHidden also masks a Secret that is embedded in another object', async (t) => {
  const template = (value: string) =>
    object('Manifest', {
      items: [
        { kind: 'Secret', data: { key: value } },
        { kind: 'ConfigMap', data: { key: 'plain' } },
      ],
    });
  const fed = (kind: string, value: string) =>
    object('Description', { spec: { feed: { kind }, raw: [value], overrides: value } });
  t.strictSame(withSecretsHidden(template('czNjcmV0')), template(mask));
  t.strictSame(withSecretsHidden(fed('Secret', 'text')), fed('Secret', mask));
  const mention = object('Role', { ref: { kind: 'Secret', name: 'x' }, none: null });
  t.strictSame([template('x'), fed('Secret', 'x'), fed('ConfigMap', 'x'), mention].map(holdsSecret), [
    true,
    true,
    false,
    false,
  ]);
});

void t.test(
  'dataEntries decodes base64 values to text, shows only the size of binary data, and keeps masked values masked',
  async (t) => {
    t.strictSame(dataEntries(object<never>('Secret', { data: { text: 'aMOp', binary: '//4=', hidden: mask } })), [
      ['text', 'hé'],
      ['binary', '(2 bytes of binary data)'],
      ['hidden', mask],
    ]);
    t.strictSame(dataEntries(object<never>('ConfigMap', { data: { a: 'aGk=' }, binaryData: { b: 'aGk=' } })), [
      ['a', 'aGk='],
      ['b', 'hi'],
    ]);
    t.strictSame(dataEntries(object<never>('Secret')), []);
  },
);
