/**
 * Stores randomly edited objects of every kind through kube-apiserver. Checks that none of them crashes a Flotilla
 * component, and that Flotilla's API server then reads them all exactly as kube-apiserver did.
 */
import { ApiError, type KubeObject, builtinKinds, customResourceDefinitions, namespaces } from '@flotilla/api';
import { type ApiClient, type ResourceType, discoverResources, isUnreachable } from '@flotilla/api-client';
import { seededRandomness } from '@flotilla/base';
import { seed } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { adminKubeconfig, startControlPlane } from '../../support/control-plane/control-plane.ts';
import { createDice, editDrawer } from '../requests/draw-edits.ts';
import { edited } from '../requests/edits.ts';
import { type Seed, definitions, seeds } from '../requests/seeds.ts';
import { componentFlags } from './cluster.ts';
import { addNode, untilWorkIsDone } from './leases.ts';
import { replaceApiServer } from './moving.ts';

const triesPerSeed = 12;

const dice = createDice(seededRandomness(seed));
const drawEdit = editDrawer(dice, { has: () => true, choices: () => [] });

/** Returns the result of a write, or undefined if the API server rejects it or drops the connection after a panic. */
const unlessRejected = <T>(write: Promise<T>): Promise<T | undefined> =>
  write.catch((error: unknown) => {
    if (!(error instanceof ApiError) && !isUnreachable(error)) throw error;
    return undefined;
  });

/**
 * Tries to create several randomly edited variants of a sample object. Returns how many of them the API server
 * accepted.
 */
async function storeVariants(api: ApiClient, type: ResourceType, { object, versions, subresources }: Seed) {
  const model = versions[0]?.model;
  if (!model) return 0;
  const withEdits = (base: unknown, focus?: string): KubeObject =>
    [1, 2].reduce((one) => edited(one, drawEdit({ model, object: one, focus })), base) as KubeObject;
  const resource = api.resource(type);
  let count = 0;
  for (let i = 0; i < triesPerSeed; i++) {
    const name =
      object.kind === 'IPAddress' ? `198.18.0.${i}` : `odd-${seeds.findIndex((one) => one.object === object)}-${i}`;
    const variant = i === 0 ? object : withEdits(object);
    const { apiVersion, kind } = object;
    const metadata = { ...variant.metadata, name, ...(type.namespaced && { namespace: 'odd' }) };
    const stored = await unlessRejected(resource.create({ ...variant, apiVersion, kind, metadata }));
    if (!stored) continue;
    count++;
    if (subresources.includes('status'))
      await unlessRejected(resource.updateStatus({ ...withEdits(stored, 'status'), metadata: stored.metadata }));
  }
  return count;
}

/**
 * Returns true for kinds whose random variants, such as webhooks, could block the test's own requests or its pod. They
 * are stored last.
 */
const isInTheWay = ({ object }: Seed): boolean =>
  /^(admissionregistration|apiregistration|apiextensions|flowcontrol)\./.test(object.apiVersion) ||
  object.kind === 'PriorityClass';

export async function storeOddObjects(t: Test): Promise<void> {
  const flags = {
    controllers: componentFlags('controllers', 'flotilla'),
    scheduler: componentFlags('scheduler', 'flotilla'),
  };
  const parts = { store: 'real', apiserver: 'real', controllers: 'flotilla', scheduler: 'flotilla' } as const;
  const plane = await startControlPlane(t, { ...parts, flags });
  const { api, host } = plane;
  const start = (name: string, flag: string) =>
    host.start(['flotilla', name, `--kubeconfig=${adminKubeconfig}`, `${flag}=${host.address}`]);
  const network = {
    proxy: start('proxy', '--nodeport-addresses'),
    dns: start('dns', '--address'),
    ingress: start('ingress', '--address'),
  };
  await addNode(plane);
  await api.resource(namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'odd' }, spec: {} });
  for (const definition of definitions)
    await api.resource<KubeObject>(customResourceDefinitions).create(definition as KubeObject);
  await untilWorkIsDone(plane, 'before');

  const storeAll = async (some: readonly Seed[]): Promise<void> => {
    let count = 0;
    for (const one of some.filter(({ life }) => life !== 'review')) {
      const typeOf = async () =>
        builtinKinds.byType(one.object) ??
        (await discoverResources(api)).resources.find(({ kind }) => kind === one.object.kind);
      await until(`${one.object.kind} is served`, async () => (await typeOf()) !== undefined);
      const type = await typeOf();
      if (type) count += await storeVariants(api, type, one);
    }
    t.ok(count > some.length, `${count} objects are stored`);
  };
  await storeAll(seeds.filter((one) => !isInTheWay(one)));
  const daemons = Object.entries({ ...plane.daemons, ...network });
  const exited = () => daemons.filter(([, daemon]) => daemon.hasExited());
  await Promise.race([untilWorkIsDone(plane, 'after'), ...daemons.map(([, daemon]) => daemon.exited)]);
  t.same(
    exited().map(([name, daemon]) => `${name}: ${daemon.output().slice(-2000)}`),
    [],
    'no component has exited',
  );
  const bugs = daemons.flatMap(
    ([, daemon]) =>
      daemon.output().match(/^.*(TypeError|is not iterable|Cannot read prop|cannot \w+ resource).*$/gm) ?? [],
  );
  t.same(bugs.slice(0, 20), [], 'none has tripped over an object, or lacks a right');

  for (const [name, daemon] of daemons) if (name !== 'store' && name !== 'apiserver') await daemon.stop();
  await storeAll(seeds.filter(isInTheWay));
  await replaceApiServer(t, plane, 'flotilla', []);
}
