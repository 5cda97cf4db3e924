/** Shapes that write: one large object, many small requests, a whole collection, and changes that watchers follow. */
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import { definition, grownKind } from '#integration/growth/apiserver/custom-kind.js';
import { operationsFor, startTrial } from '#integration/growth/apiserver/operations.js';
import { type Call as GrowthCall, collectionPath } from '#integration/growth/apiserver/server.js';
import { costlyRequests } from '../../api/costly-requests.ts';
import type { Dice } from '../dice.ts';
import type { Shape } from '../target.ts';
import { Answers, type Call, inParallel, openClient } from './client.ts';
import {
  asUser,
  collections,
  configMaps,
  createNamespace,
  defineKind,
  memoryLimitFor,
  nameAt,
  nodeAt,
  pathOf,
  pods,
  prepareCluster,
  storeCopies,
} from './collections.ts';
import { type Query, describeQuery, describeReading, pickReading, readEvents, readingCall } from './reading.ts';
import { stallMs } from './reads.ts';
import type { ApiSite } from './site.ts';

/** These shapes make their own objects, and leave less than 50 MiB of them behind altogether. */
const onEmptyCluster: Pick<Shape<ApiSite>, 'state' | 'memoryLimitMiB'> = {
  memoryLimitMiB: () => memoryLimitFor(50 * 2 ** 20),
  state: {
    name: 'no objects',
    async fill(site) {
      await prepareCluster(site);
      for (const { plural, conversion } of collections) if (conversion) await defineKind(site, plural, conversion);
      await site.admin.json('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', definition);
      await until('the kind is served', () => site.admin.json('GET', collectionPath(grownKind)), {
        retryOn: () => true,
      });
    },
  },
};

/** Ten times this is about the size of the largest objects in common use, such as an operator's definitions. */
const usualBodyBytes = 30_000;

/** The objects are those that cost the most for their size. Many are invalid, or conflict with what is stored. */
export function largeWriteShape(dice: Dice): Shape<ApiSite> {
  const subject = dice.pick(costlyRequests);
  const operation = dice.chance(0.5) ? subject.operation : dice.pick(operationsFor(subject));
  const fieldValidation = dice.pick(['Ignore', 'Warn', 'Strict']);
  const toCall = ({ contentType = 'application/json', accept = 'application/json', ...call }: GrowthCall): Call => ({
    ...call,
    headers: { accept, 'content-type': contentType },
  });
  return {
    ...onEmptyCluster,
    description: `write a large ${subject.kind.kind}: ${operation}, ${subject.name}, fieldValidation=${fieldValidation}`,
    async prepare({ admin, store }, factor, scope) {
      const itemBytes = JSON.stringify(subject.objectAt(1000)).length / 1000;
      const size = Math.floor(Math.min(usualBodyBytes / itemBytes, (subject.maxSize ?? Infinity) / 10)) * factor;
      const { kind, name, subresource } = subject;
      const trial = startTrial(
        {
          async send(call) {
            const { code, body } = await admin.open(toCall(call));
            const bytes = await buffer(body);
            return { code, bytes: bytes.length, excerpt: bytes.toString('utf8', 0, 400) };
          },
          async erase({ resource, namespaced }, stored) {
            await store.kv.deleteRange({ key: `${resource.storagePrefix}${namespaced ? 'default/' : ''}${stored}` });
          },
        },
        { kind, name, subresource, objectAt: (items) => subject.objectAt(items) },
      );
      scope.teardown(() => trial.end());
      const call = toCall(await trial.prepare(operation, size));
      return async () => {
        const answers = new Answers();
        const response = await admin.open({ ...call, path: `${call.path}&fieldValidation=${fieldValidation}` });
        await answers.read(response, [400, 403, 404, 409, 413, 422]);
        return answers.toString();
      };
    },
  };
}

const patch = (path: string, type: string, body: object): Call => ({
  method: 'PATCH',
  path,
  headers: { 'content-type': `application/${type}` },
  body: JSON.stringify(body),
});
const send = (method: string, path: string, body: object): Call => ({ method, path, body: JSON.stringify(body) });
const annotated = (index: number) => ({ metadata: { annotations: { turn: String(index) } } });

/** Each request addresses a pod, a ConfigMap or a name of its own, in a namespace whose path is `at`. */
const smallRequests: Readonly<Record<string, (at: string, name: string, index: number) => Call>> = {
  get: (at, name) => ({ path: `${at}/pods/${name}` }),
  'get from the cache': (at, name) => ({ path: `${at}/pods/${name}?resourceVersion=0` }),
  'list of one node': (at, _name, index) => ({ path: `${at}/pods?fieldSelector=spec.nodeName=${nodeAt(index)}` }),
  'list of one label': (at, name) => ({ path: `${at}/pods?labelSelector=serial=${name}` }),
  'list of one page': (at) => ({ path: `${at}/pods?limit=1` }),
  create: (at) => send('POST', `${at}/pods`, { ...pods.fields, metadata: { generateName: 'made-' } }),
  'create of an Event': (at, name) =>
    send('POST', `${at}/events`, { metadata: { name }, involvedObject: { name, namespace: at.split('/').at(-1) } }),
  'create of a Service': (at, name) =>
    send('POST', `${at}/services`, { metadata: { name }, spec: { ports: [{ port: 80 }] } }),
  'create of a Lease': (at, name) =>
    send('POST', `${at.replace('/api/', '/apis/coordination.k8s.io/')}/leases`, { metadata: { name } }),
  update: (at, name) => send('PUT', `${at}/configmaps/${name}`, { metadata: { name }, data: { key: name } }),
  'merge patch': (at, name, index) => patch(`${at}/pods/${name}`, 'merge-patch+json', annotated(index)),
  'merge patch of one object': (at, _name, index) =>
    patch(`${at}/configmaps/${nameAt(0)}`, 'merge-patch+json', annotated(index)),
  'JSON patch': (at, name) =>
    patch(`${at}/pods/${name}`, 'json-patch+json', [{ op: 'add', path: '/metadata/labels/a', value: 'b' }]),
  'strategic merge patch of the status': (at, name) =>
    patch(`${at}/pods/${name}/status`, 'strategic-merge-patch+json', {
      status: { conditions: [{ type: 'Ready', status: 'True' }] },
    }),
  apply: (at, name) =>
    patch(`${at}/configmaps/${name}?fieldManager=shapes`, 'apply-patch+yaml', {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      data: { applied: name },
    }),
  delete: (at, name) => send('DELETE', `${at}/pods/${name}`, { gracePeriodSeconds: 0 }),
  eviction: (at, name) =>
    send('POST', `${at}/pods/${name}/eviction`, { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } }),
  token: (at) => send('POST', `${at}/serviceaccounts/default/token`, { spec: {} }),
  'access review': (_at, name) =>
    send('POST', '/apis/authorization.k8s.io/v1/subjectaccessreviews', {
      spec: { user: name, resourceAttributes: { verb: 'get', resource: 'pods' } },
    }),
};

export function smallRequestsShape(dice: Dice): Shape<ApiSite> {
  const [verb, callFor] = dice.pick(Object.entries(smallRequests));
  const protocol = dice.pick(['HTTP/1.1', 'HTTP/2']);
  const width = dice.pick([1, 20, Infinity]);
  const users = dice.pick([1, Infinity]);
  return {
    ...onEmptyCluster,
    description: `send many requests: ${verb}, ${protocol}, ${width === Infinity ? 'all' : width} at once, by ${users === 1 ? 'one user' : 'a user each'}`,
    async prepare(site, factor, scope) {
      const count = 100 * factor;
      const namespace = await createNamespace(site);
      for (const collection of [pods, configMaps]) await storeCopies(site, collection, { namespace, count });
      const client = openClient(scope, site.options, protocol);
      return async () => {
        const answers = new Answers();
        await inParallel(count, width, async (index) => {
          const call = callFor(`/api/v1/namespaces/${namespace}`, nameAt(index), index);
          await answers.read(
            await client.open({ ...call, headers: { ...call.headers, ...asUser(index % users) } }),
            [409],
          );
        });
        return answers.toString();
      };
    },
  };
}

export function deleteCollectionShape(dice: Dice): Shape<ApiSite> {
  const collection = dice.pick(collections);
  const reading = pickReading(dice, collection, 'delete');
  const query: Query = {
    gracePeriodSeconds: 0,
    propagationPolicy: dice.pick(['Background', 'Background', 'Foreground', 'Orphan']),
    ...(dice.chance(0.3) && { dryRun: 'All' }),
    ...(dice.chance(0.3) && { labelSelector: 'app=web' }),
  };
  return {
    ...onEmptyCluster,
    description: `deletecollection ${describeReading(reading)}${describeQuery(query)}`,
    async prepare(site, factor, scope) {
      const namespace = await createNamespace(site);
      await storeCopies(site, collection, { namespace, count: Math.min(300, collection.count / 4) * factor });
      const client = openClient(scope, site.options, reading.protocol);
      const call = { ...readingCall(reading, { side: site.side, namespace, query }), method: 'DELETE' };
      return async () => {
        const answers = new Answers();
        // On a slow disk, the deletions can outlast the request's timeout.
        await answers.read(await client.open(call), [504]);
        return answers.toString();
      };
    },
  };
}

/** What each watcher selects. Only the first watcher selects the changed pod, unless all of them do. */
const interests: Readonly<Record<string, (index: number) => Query>> = {
  everything: () => ({}),
  'a name each': (index) => ({ fieldSelector: `metadata.name=${nameAt(index)}` }),
  'a node each': (index) => ({ fieldSelector: `spec.nodeName=${nodeAt(index)}` }),
  'a label each': (index) => ({ labelSelector: `app=web,serial=${nameAt(index)}` }),
  'a set of labels each': (index) => ({ labelSelector: `serial in (${nameAt(index)},other)` }),
  'a namespace each': () => ({}),
};

export function watchersShape(dice: Dice): Shape<ApiSite> {
  const reading = pickReading(dice, pods, 'watch');
  const [interest, selectorAt] = dice.pick([...Object.entries(interests), ['everything', () => ({})] as const]);
  const isShared = interest === 'everything';
  const isStalled = isShared && dice.chance(0.5);
  const isLate = dice.chance(0.25);
  const padding = 'x'.repeat(isStalled ? 50_000 : 0);
  // Watchers that share no events may grow together with the changes, because an index keeps them apart.
  const growing = isShared ? dice.pick(['watchers', 'changes']) : 'watchers and changes';
  const usual = { watchers: isShared ? 50 : 200, changes: isShared ? 50 : 100 };
  return {
    ...onEmptyCluster,
    description: `more ${growing}: watchers of ${interest}${isStalled ? " that don't read" : ''}${isLate ? ', from a past revision' : ''}, ${describeReading(reading)}`,
    async prepare(site, factor, scope) {
      const [watchers = 0, changes = 0] = Object.entries(usual).map(
        ([name, count]) => count * (growing.includes(name) ? factor : 1),
      );
      const namespace = await createNamespace(site);
      await storeCopies(site, pods, { namespace, count: 1 });
      const path = `${pathOf(pods, namespace)}/${nameAt(0)}`;
      const { resourceVersion } = (await site.admin.json('PATCH', path, { metadata: { annotations: { padding } } }))
        .metadata;
      const client = openClient(scope, site.options, reading.protocol);
      const answers = new Answers();
      const received: Promise<number>[] = [];
      const watch = () =>
        inParallel(watchers, 50, async (index) => {
          const watched = interest === 'a namespace each' && index > 0 ? `other-${index}` : namespace;
          const query = { watch: true, resourceVersion, ...selectorAt(index) };
          const response = await client.open(
            readingCall(reading, { side: site.side, namespace: watched, query, headers: asUser(index) }),
          );
          if ((await answers.note(response)) === 200 && !isStalled && (isShared || index === 0))
            received.push(readEvents(reading, site.side, response.body, changes).catch(() => 0));
        });
      const change = () => inParallel(changes, 1, (index) => site.admin.json('PATCH', path, annotated(index)));
      await (isLate ? change() : watch());
      return async () => {
        await (isLate ? watch() : change());
        if (isStalled) await delay(stallMs);
        if ((await Promise.all(received)).some((events) => events < changes)) throw new Error('a watch ended early');
        return `${answers.toString()}, ${changes} changes`;
      };
    },
  };
}
