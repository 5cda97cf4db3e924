/** Tests the dashboard's routing, API discovery, and repeated reads from the API server. */
import t from 'tap';
import { linkTo, useRoute } from '../../dist/objects/route.js';
import { objectPath, findServedResource, useDiscovery } from '../../dist/server/discovery.js';
import { getJson } from '../../dist/server/request.js';
import { type Reader, useRepeated } from '../../dist/server/use-repeated.js';
import { group, openBrowser, refusal, resource } from '../support/browser.ts';
import { asJson } from '../support/objects.ts';

void t.test('useRoute parses the URL fragment and updates when it changes', async (t) => {
  const browser = openBrowser(t);
  const route = await browser.mount(useRoute);
  const cases = {
    '#/': { place: { page: 'overview' } },
    '#/pods?namespace=shop': { place: { page: 'pods' }, namespace: 'shop' },
    '#/Secret?namespace=': { place: { page: 'Secret' } },
    '#/Pod/shop/web-1/logs': { place: { object: { kind: 'Pod', namespace: 'shop', name: 'web-1' }, tab: 'logs' } },
    '#/Node//a%3Ab%zz': { place: { object: { kind: 'Node', namespace: '', name: 'a:b%zz' }, tab: 'summary' } },
  };
  t.strictSame(asJson(route.drawn), cases['#/']);
  for (const [hash, expected] of Object.entries(cases)) {
    await browser.visit(hash);
    t.strictSame(asJson(route.drawn), expected, hash);
  }
});

void t.test('linkTo keeps the selected namespace unless it is given another one', async (t) => {
  await openBrowser(t).visit('#/pods?namespace=shop');
  t.equal(linkTo({ page: 'events' }), '#/events?namespace=shop');
  t.equal(linkTo({ object: { kind: 'Node', name: 'a/b' }, tab: 'yaml' }, ''), '#/Node//a%2Fb/yaml');
});

void t.test('useDiscovery returns the preferred version of each kind that can be listed', async (t) => {
  const core = [
    resource('pods', 'Pod', { shortNames: ['po'], subresources: [{ subresource: 'log' }] }),
    resource('bindings', 'Binding', { verbs: ['create'] }),
    resource('proxies', 'Proxy', { verbs: undefined }),
    resource('nodes', 'Node', { scope: 'Cluster' }),
  ];
  const policies = [resource('networkpolicies', 'NetworkPolicy'), resource('people', 'Person')];
  const versions = [
    { version: 'v2', resources: policies },
    { version: 'v1', resources: policies },
    { version: 'down' },
  ];
  const groups = [{ metadata: { name: 'example.com' }, versions }, group('shadow', [resource('pods', 'Pod')])];
  const browser = openBrowser(t, ({ path }) => ({ items: path === '/api' ? [group(undefined, core)] : groups }));
  const discovery = await browser.mount(useDiscovery);
  const first = discovery.drawn.value;
  t.strictSame(browser.paths(), ['/api', '/apis']);
  t.strictSame(browser.requests[0]?.headers, {
    accept: 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList',
  });
  t.strictSame(
    first?.map(({ title }) => title),
    ['NetworkPolicies', 'Nodes', 'Person', 'Pods'],
  );
  t.strictSame(findServedResource('Pod'), {
    kind: 'Pod',
    title: 'Pods',
    group: '',
    apiVersion: 'v1',
    plural: 'pods',
    shortNames: ['po'],
    isNamespaced: true,
    verbs: ['list', 'watch'],
    subresources: ['log'],
  });
  t.hasStrict(findServedResource('Node'), { isNamespaced: false });
  t.strictSame([findServedResource('Node')?.shortNames, findServedResource('Node')?.subresources], [[], []]);

  t.equal(objectPath({ kind: 'Pod' }), '/api/v1/pods');
  t.equal(objectPath({ kind: 'Node', namespace: 'shop', name: 'a/b' }), '/api/v1/nodes/a%2Fb');
  t.equal(objectPath({ kind: 'Person.example.com', namespace: 'shop' }), '/apis/example.com/v2/namespaces/shop/people');
  t.throws(() => objectPath({ kind: 'Binding' }), { code: 404, message: 'The server does not have the kind Binding.' });

  await browser.advance(5_000);
  t.equal(discovery.drawn.value, first, 'the page is not drawn again for the same kinds');
  groups.length = 0;
  await browser.advance(5_000);
  t.equal(discovery.drawn.value?.length, 2);
});

const reader: Reader<unknown> = {
  pauseMs: 1_000,
  read: async (path, { show, signal }) => show(await getJson(path, signal)),
};

void t.test(
  'the polling hook useRepeated keeps the last value while requests fail, and returns the error alongside that value',
  async (t) => {
    let answer = (): unknown => 'first';
    const browser = openBrowser(t, () => answer());
    const reading = await browser.mount(() => useRepeated('/a', reader));
    t.strictSame(reading.drawn, { value: 'first', problem: undefined });
    t.strictSame(browser.requests[0]?.headers, { accept: 'application/json' });
    const failures = {
      'no leader': () => refusal(503, 'no leader'),
      'Bad Gateway': () => new Response('Bad Gateway', { status: 502 }),
      '': () => new Response(null, { status: 500 }),
      'The API server is not responding.': () => Promise.reject(new TypeError('fetch failed')),
    };
    for (const [problem, fail] of Object.entries(failures)) {
      answer = fail;
      await browser.advance(1_000);
      t.strictSame(reading.drawn, { value: 'first', problem });
    }
    answer = () => 'second';
    await browser.advance(1_000);
    const recovered = reading.drawn;
    t.strictSame(recovered, { value: 'second', problem: undefined });
    await browser.advance(1_000);
    t.equal(reading.drawn, recovered, 'an unchanged value draws nothing');
  },
);

void t.test('the polling hook useRepeated retries a forbidden request only every 30 seconds', async (t) => {
  const browser = openBrowser(t, () => refusal(403, 'forbidden'));
  await browser.mount(() => useRepeated('/a', reader));
  await browser.advance(29_999);
  t.equal(browser.requests.length, 1);
  await browser.advance(1);
  t.equal(browser.requests.length, 2);
});

void t.test(
  'the polling hook useRepeated shares one polling loop between components, and stops the loop shortly after the last one unmounts',
  async (t) => {
    const browser = openBrowser(t, () => 'value');
    const use = () => browser.mount(() => useRepeated('/a', reader));
    (await use()).unmount();
    const second = await use();
    t.strictSame([second.drawn.value, browser.paths()], ['value', ['/a']], 'the next page takes over');
    await browser.advance(1_000);
    t.equal(browser.requests.length, 2);
    second.unmount();
    await browser.advance(5_000);
    t.strictSame([browser.requests.length, browser.requests[0]?.signal?.aborted], [2, true]);
    await use();
    t.equal(browser.requests.length, 3, 'a later page reads anew');
  },
);

void t.test(
  'the polling hook useRepeated sends no request while its path is undefined, and starts polling when the path is set',
  async (t) => {
    const browser = openBrowser(t, ({ path }) => path);
    const shown: { path?: string } = {};
    const reading = await browser.mount(() => useRepeated(shown.path, reader));
    t.strictSame([reading.drawn, browser.paths()], [{ value: undefined, problem: undefined }, []]);
    shown.path = '/b';
    await reading.redraw();
    t.equal(reading.drawn.value, '/b');
  },
);
