/**
 * Tests custom resources with several versions: conversion with and without a webhook, managed fields across versions,
 * and changes of the storage version.
 */
import type { Kind, KubeObject } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { synchronousConversions } from '../../dist/custom/synchronous-conversions.js';
import { type Response, type RestClient, startCluster } from '../support/cluster.ts';
import { startConverter } from '../support/converter.ts';
import { defineHosts, definitions, host as hostOf, hostsAt, hostsDefinition } from '../support/versioned-definition.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const converter = await startConverter(cluster.authority);
t.teardown(() => converter.stop());

const webhook = { url: converter.url, ca: cluster.authority.ca };
const group = 'example.com';
const at = (version: string): string => hostsAt(`${group}/${version}`);
const host = (version: string, name: string, spec: object): object => hostOf(`${group}/${version}`, name, spec);

t.test('a conversion webhook converts custom resources between versions, with one call for a whole list', async (t) => {
  await defineHosts(client, { group, stored: 'v1', webhook });
  t.equal((await client.create(at('v1'), host('v1', 'a', { hostPort: 'a:1' }))).code, 201);
  const made = await client.create(at('v2'), host('v2', 'b', { host: 'b', port: '2' }));
  t.match(made.json, { apiVersion: 'example.com/v2', spec: { host: 'b', port: '2' } });
  t.match((await client.get(`${at('v1')}/b`)).json, { apiVersion: 'example.com/v1', spec: { hostPort: 'b:2' } });
  converter.asked.length = 0;
  t.match((await client.get(at('v2'))).json.items, [{ spec: { host: 'a', port: '1' } }, { spec: { host: 'b' } }]);
  t.same(converter.asked, [2]);
});

t.test('each watch on a custom resource receives its events converted to the requested version', async (t) => {
  const streams = [client.watch(`${at('v2')}?watch=true`), client.watch(`${at('v2')}?watch=true`)];
  for (const stream of streams) t.match(await stream.next(), { type: 'ADDED', object: { spec: { host: 'a' } } });
  for (const stream of streams) await stream.next();
  await client.patch(`${at('v1')}/a`, { spec: { hostPort: 'c:3' } });
  for (const stream of streams) t.match(await stream.next(), { type: 'MODIFIED', object: { spec: { host: 'c' } } });
  for (const stream of streams) stream.stop();
});

t.test('a watch on a custom resource ends with an ERROR event when the conversion webhook fails', async (t) => {
  await defineHosts(client, {
    group: 'failing.test',
    stored: 'v1',
    webhook: { ...webhook, url: 'https://127.0.0.1:1/' },
  });
  await client.create(hostsAt('failing.test/v1'), hostOf('failing.test/v1', 'a', { hostPort: 'a:1' }));
  const events: unknown[] = [];
  for await (const event of client.watch(`${hostsAt('failing.test/v2')}?watch=true`)) events.push(event);
  t.equal(events.length, 1);
  t.match(events[0], {
    type: 'ERROR',
    object: { kind: 'Status', code: 500, message: /conversion webhook .* failed/u },
  });
});

t.test('a field selector on a custom resource is evaluated in the API version of the request', async (t) => {
  await defineHosts(client, { group: 'selected.test', stored: 'v1', webhook });
  const [v1, v2] = [hostsAt('selected.test/v1'), hostsAt('selected.test/v2')];
  const namesOf = ({ json }: Response): readonly string[] => json.items.map(({ metadata }) => metadata.name);
  for (const name of ['a', 'b']) await client.create(v1, hostOf('selected.test/v1', name, { hostPort: `${name}:1` }));
  const list = await client.get(`${v2}?fieldSelector=spec.host=a`);
  t.same(namesOf(list), ['a']);

  const { resourceVersion } = list.json.metadata;
  const stream = client.watch(`${v2}?watch=true&fieldSelector=spec.host=a&resourceVersion=${resourceVersion}`);
  t.teardown(() => stream.stop());
  for (const hostPort of ['b:2', 'a:3', 'a:4', 'b:5']) await client.patch(`${v1}/b`, { spec: { hostPort } });
  const removed = await client.send(`${v2}?fieldSelector=spec.host!=b`, { method: 'DELETE' });
  if (!t.same(namesOf(removed), ['a'])) return;
  for (const [type, port] of [
    ['ADDED', '3'],
    ['MODIFIED', '4'],
    ['DELETED', '4'],
    ['DELETED', '1'],
  ]) {
    t.has(await stream.next(), { type, object: { spec: { host: 'a', port } } });
  }
});

t.test(
  'while the conversion webhook is down, a patch of a custom resource in its storage version succeeds, but a server-side apply fails',
  async (t) => {
    const hosts = { group: 'orphaned.test', stored: 'v1' } as const;
    await defineHosts(client, { ...hosts, webhook });
    const [v1, v2] = [hostsAt('orphaned.test/v1'), hostsAt('orphaned.test/v2')];
    const made = await client.create(v2, hostOf('orphaned.test/v2', 'a', { host: 'a', port: '1' }));
    const { spec } = hostsDefinition({ ...hosts, webhook: { ...webhook, url: 'https://127.0.0.1:1/' } });
    await client.patch(`${definitions}/hosts.orphaned.test`, { spec });
    await until(async () => (await client.get(`${v2}/a`)).code !== 200);
    const { code, json } = await client.patch(`${v1}/a`, { spec: { note: 'alone' } });
    t.equal(code, 200);
    t.same(json.metadata.managedFields, made.json.metadata.managedFields);
    const apply = { method: 'PATCH', type: 'application/apply-patch+yaml', body: hostOf('orphaned.test/v1', 'a', {}) };
    const applied = await client.send(`${v1}/a?fieldManager=new`, apply);
    t.match(applied.json, { code: 500, message: /conversion webhook .* failed/u }, 'an apply must know its conflicts');
  },
);

t.test(
  "server-side apply tracks each field manager's fields in the version of the custom resource that the manager used",
  async (t) => {
    const apply = (name: string, manager: string, spec: object) =>
      client.send(`${at(name)}/shared?fieldManager=${manager}`, {
        method: 'PATCH',
        type: 'application/apply-patch+yaml',
        body: host(name, 'shared', spec),
      });
    t.equal((await apply('v1', 'old', { hostPort: 'x:1' })).code, 201);
    const conflict = await apply('v2', 'new', { host: 'y', port: '1' });
    t.match(conflict.json, { code: 409, message: /conflict with "old": \.spec\.hostPort/u });
    t.equal((await apply('v2', 'new', { host: 'x', port: '1' })).code, 200);
    t.match((await apply('v2', 'new', {})).json.spec, { host: 'x', port: '1' }, 'the other manager still wants them');
    const moved = await apply('v2', 'old', { host: 'z' });
    t.same(moved.json.spec, { host: 'z', port: '' }, 'a manager that moves to another version gives up its old fields');
  },
);

t.test(
  'an apply in another version keeps an unowned value that shares a field with a value that it gives up',
  async (t) => {
    for (const stored of ['v1', 'v2'] as const) {
      const own = `unowned-${stored}.test`;
      await defineHosts(client, { group: own, stored, webhook });
      const path = (version: string): string => `${hostsAt(`${own}/${version}`)}/a`;
      const apply = (version: string, spec: object) =>
        client.send(`${path(version)}?fieldManager=mover`, {
          method: 'PATCH',
          type: 'application/apply-patch+yaml',
          body: hostOf(`${own}/${version}`, 'a', spec),
        });
      await apply('v2', { host: 'x' });
      const { managedFields } = (await client.patch(path('v2'), { spec: { port: '1' } })).json.metadata;
      await client.patch(path('v2'), {
        metadata: { managedFields: managedFields.filter(({ manager }) => manager === 'mover') },
      });
      t.same((await apply('v1', { note: 'moved' })).json.spec, { hostPort: ':1', note: 'moved' }, stored);
    }
  },
);

t.test(
  'synchronousConversions calls the CRD conversion webhook exactly once per object, even during 200 concurrent writes',
  async (t) => {
    const kind = { apiVersion: 'example.com/v2' } as Kind;
    let questions = 0;
    const { now, during } = synchronousConversions(
      (objects) => Promise.resolve(objects).finally(() => questions++),
      [kind],
    );
    const write = (index: number) => () =>
      ['before', 'after'].map((note) => now(host('v1', `host-${index}`, { note }) as KubeObject, kind));
    await Promise.all(Array.from({ length: 200 }, async (_, index) => during(write(index))));
    t.equal(questions, 400);
  },
);

t.test(
  'after the storage version of a CRD changes, even an empty patch rewrites a custom resource in the new version',
  async (t) => {
    const { json } = await client.get(`${definitions}/hosts.example.com`);
    const { spec } = hostsDefinition({ group, stored: 'v2', webhook });
    const changed = await client.send(`${definitions}/hosts.example.com`, { method: 'PUT', body: { ...json, spec } });
    t.match(changed.json.status, { storedVersions: ['v1', 'v2'] });
    t.match((await client.get(`${at('v1')}/a`)).json, { spec: { hostPort: 'c:3' } });
    const before = (await client.get(`${at('v2')}/a`)).json.metadata.resourceVersion;
    const rewritten = await client.patch(`${at('v2')}/a`, {});
    t.not(rewritten.json.metadata.resourceVersion, before);
    t.equal(
      (await client.patch(`${at('v2')}/a`, {})).json.metadata.resourceVersion,
      rewritten.json.metadata.resourceVersion,
    );
  },
);

t.test('a list that is too large for one conversion webhook response is converted in batches', async (t) => {
  await defineHosts(client, { group: 'large.test', stored: 'v1', webhook });
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'];
  for (const name of names) {
    await client.create(
      hostsAt('large.test/v1'),
      hostOf('large.test/v1', name, { hostPort: `${'x'.repeat(400_000)}:${name}` }),
    );
  }
  converter.asked.length = 0;
  const { code, json } = await client.get(hostsAt('large.test/v2'));
  t.equal(code, 200);
  t.same(
    json.items.map(({ metadata, spec }) => `${metadata.name} ${'port' in spec ? String(spec.port) : ''}`),
    names.map((name) => `${name} ${name}`),
  );
  t.same(
    converter.asked,
    Array.from(names, () => 1),
  );
});

t.test(
  'without a conversion webhook, each version of a custom resource shows only the fields in its own schema',
  async (t) => {
    await defineHosts(client, { group: 'plain.test', stored: 'v1' });
    const [v1, v2] = [hostsAt('plain.test/v1'), hostsAt('plain.test/v2')];
    const stream = client.watch(`${v2}?watch=true`);
    await client.create(v1, hostOf('plain.test/v1', 'a', { hostPort: 'a:1', note: 'both' }));
    const { object } = await stream.next();
    stream.stop();
    for (const seen of [object, (await client.get(`${v2}/a`)).json, (await client.get(v2)).json.items[0]]) {
      t.has(seen, { apiVersion: 'plain.test/v2' });
      t.same(seen?.spec, { note: 'both' });
    }
    const made = await client.create(v2, hostOf('plain.test/v2', 'b', { host: 'b', note: 'both' }));
    t.same(made.json.spec, { note: 'both' }, 'the storage version has no place for the host');
    await client.patch(`${v2}/b`, { spec: { note: 'changed' } });
    t.has((await client.get(`${v1}/b`)).json, { apiVersion: 'plain.test/v1', spec: { note: 'changed' } });
  },
);

t.test('two API servers serve the same multi-version CRD consistently', async (t) => {
  const other = cluster.client(cluster.admin, await cluster.another());
  const loaded = { group: 'loaded.test', webhook };
  const [v1, v2] = [hostsAt('loaded.test/v1'), hostsAt('loaded.test/v2')];

  await t.test('a second API server adds a new CRD to its discovery and OpenAPI documents', async () => {
    const documents = {
      '/apis': '"loaded.test/v2"',
      '/apis/loaded.test': '"loaded.test/v1"',
      '/apis/loaded.test/v2': '"hosts"',
      '/openapi/v2': '"test.loaded.v2.Host"',
      '/openapi/v3': '"apis/loaded.test/v2"',
      '/openapi/v3/apis/loaded.test/v1': '"hostPort"',
    };
    // Each document is fetched before the CRD exists, to check that the server does not keep serving a stale cached
    // copy.
    for (const path of Object.keys(documents)) await other.get(path);
    await defineHosts(client, { ...loaded, stored: 'v1' });
    for (const [path, word] of Object.entries(documents)) {
      await until(async () => (await other.get(path)).text.includes(word));
    }
  });

  await t.test('no write to a custom resource is lost while the storage version of its CRD changes', async (t) => {
    await client.create(v1, hostOf('loaded.test/v1', 'counter', { hostPort: 'counter:0' }));
    let [count, isOver] = [0, false];
    const failures: string[] = [];
    const raise = async (through: RestClient, path: string): Promise<void> => {
      const { json } = await through.get(`${path}/counter`);
      const { hostPort, port } = json.spec as { readonly hostPort?: string; readonly port?: string };
      const next = String(Number(port ?? hostPort?.split(':')[1]) + 1);
      const spec = path === v1 ? { hostPort: `counter:${next}` } : { host: 'counter', port: next };
      const { code, text } = await through.send(`${path}/counter`, { method: 'PUT', body: { ...json, spec } });
      if (code === 200) count++;
      else if (code !== 409) failures.push(text);
    };
    const isRunning = (): boolean => !isOver && failures.length === 0;
    const writers = [client, other].flatMap((through) =>
      [v1, v2].map(async (path) => {
        while (isRunning()) await raise(through, path);
      }),
    );
    const isBelow = (wanted: number): boolean => count < wanted && isRunning();
    for (const stored of ['v2', 'v1', 'v2'] as const) {
      const { spec } = hostsDefinition({ ...loaded, stored });
      t.equal((await other.patch(`${definitions}/hosts.loaded.test`, { spec })).code, 200);
      for (const wanted = count + 5; isBelow(wanted);) await raise(client, v2);
    }
    isOver = true;
    await Promise.all(writers);
    t.same(failures, []);
    t.same((await client.get(`${v1}/counter`)).json.spec, { hostPort: `counter:${count}` });
    t.same((await other.get(`${v2}/counter`)).json.spec, { host: 'counter', port: String(count) });
    t.has((await client.get(`${definitions}/hosts.loaded.test`)).json.status, { storedVersions: ['v1', 'v2'] });
  });
});
