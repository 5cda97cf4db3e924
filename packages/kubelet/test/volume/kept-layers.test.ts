import { existsSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { type Pod, type Service, dockerAnnotations } from '@flotilla/api';
import { createManualClock } from '@flotilla/base';
import { createKeptLayers } from '../../dist/volume/kept-layers.js';

function openNode(t: Test) {
  const clock = createManualClock();
  const node = { pods: [] as Pod[], services: [] as Service[] | undefined };
  const layers = createKeptLayers({
    directory: join(t.testdir(), 'layers'),
    clock,
    listPods: () => node.pods,
    listServices: () => node.services,
  });
  async function start(uid: string, { namespace = 'shop', value = 'web/a', image = 'one' } = {}): Promise<string> {
    const metadata = { name: uid, uid, namespace, annotations: { [dockerAnnotations.keptLayer]: value } };
    const pod: Pod = { apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers: [] } };
    node.pods.push(pod);
    await clock.advance(1);
    return layers.acquire(pod, image) ?? '';
  }
  return { node, layers, start };
}

function service(namespace: string, value: string): Service {
  const metadata = { name: 'web', namespace, annotations: { [dockerAnnotations.keptLayers]: value } };
  return { apiVersion: 'v1', kind: 'Service', metadata, spec: {} };
}

await t.test('a layer goes to one pod at a time, and only within its namespace, key and image', async (t) => {
  const { node, start } = openNode(t);
  const first = await start('p1');
  t.equal(await start('p1'), first, 'a restarted container has its own');
  const second = await start('p2');
  t.not(second, first);
  node.pods = [];
  for (const other of [{ namespace: 'tenant' }, { value: 'web/b' }, { image: 'two' }])
    t.notOk([first, second].includes(await start('other', other)), JSON.stringify(other));
  t.same([await start('p3'), await start('p4')], [second, first], 'later pods continue with them');
  await t.rejects(start('p5', { value: '../shop/web/a' }), { code: 'CONTAINER_CONFIG' });
});

await t.test('a layer stays while a pod uses it or its Service lists it', async (t) => {
  const { node, layers, start } = openNode(t);
  const paths = [await start('p1'), await start('p2')];
  const remaining = async (services: Service[] | undefined): Promise<boolean[]> => {
    node.services = services;
    await layers.removeUnwanted();
    return paths.map((path) => existsSync(path));
  };
  t.same(await remaining([]), [true, true], 'in use');
  node.pods = [];
  t.same(await remaining(undefined), [true, true], 'the Services are not known yet');
  t.same(await remaining([service('shop', 'b=1,a=2')]), [true, true], 'stopped');
  t.same(await remaining([service('shop', 'a=1')]), [false, true], 'scaled down');
  t.same(await remaining([service('shop', 'b=1'), service('tenant', 'a=1')]), [false, false], 'recreated');
});
