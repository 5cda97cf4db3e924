/** Tests the errors and Events with which a node hands out and removes replicas. */
import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Pod } from '@flotilla/api';
import t from 'tap';
import { openReplicas } from '../../dist/docker/replicas.js';
import { call, checkCases, checkFields, fails, warningEvent } from '../support/expectations.ts';
import { dockerMetadata, fake, podWith, type PodSketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const replica = { id: 'aaaaaaaaaaaa', service: 'web' };

function openNode(f: Fixture, keepsLayers = true) {
  const active: Pod[] = [];
  const listServices = () => [
    { metadata: { namespace: 'other', name: 'web' } },
    { metadata: { namespace: 'shop', name: 'db' } },
    { metadata: { namespace: 'shop', name: 'web', ...dockerMetadata({ replicas: [replica.id] }) } },
  ];
  const replicas = openReplicas(
    fake({
      ...f.context,
      directory: f.path('replicas'),
      runtime: { keepsLayers, images: f.spies('keepImage') },
      listPods: () => active,
      listServices,
      isTenantPod: () => false,
    }),
  );
  const acquire = ({ imageId = 'sha', ...sketch }: PodSketch & { imageId?: string | null }) =>
    replicas.acquire(
      podWith({ docker: { replica }, ...sketch }),
      { imageId: imageId ?? undefined, logPath: f.path('run.log') },
      f.signal,
    );
  return { replicas, acquire, active };
}

t.test('a replica exists only once its image is kept, and outlives a later failure to keep that image', async (t) => {
  const f = new Fixture(t);
  const { replicas, acquire } = openNode(f);
  for (const expected of [[], ['sha']]) {
    f.failNext('keepImage');
    await t.rejects(acquire({}), /it broke/);
    t.strictSame([...replicas.imageIds()], expected);
    const layer = await acquire({});
    checkFields(
      t,
      f.takeCalls().at(-1),
      call('keepImage', { image: { image: 'sha' }, directory: dirname(`${layer}`) }),
    );
  }
});

t.test('a replica goes to one pod at a time, and only with the image that is below its files', async (t) => {
  const f = new Fixture(t);
  const { replicas, acquire, active } = openNode(f);
  active.push(podWith());
  const layer = await acquire({});
  t.match(layer, /\/replicas\/[^/]+\/files$/);
  await checkCases(t, acquire, [
    [{}, layer],
    [{ name: 'next' }, fails('REPLICA_IN_USE', /the replica's pod web/)],
    [{ imageId: 'other' }, fails('CONTAINER_CONFIG', /image sha is gone.*--force-recreate/)],
    [{ docker: {} }, undefined, 'a pod that drops the option releases the replica'],
    [{ name: 'visitor', imageId: 'tools', docker: { replica: { ...replica, isVisitor: true } } }, layer],
    [{ main: { image: 'none' }, imageId: null }, undefined, "the host's programs have no layer"],
  ]);
  t.strictSame([...replicas.imageIds()], [], 'a pod that names another image replaces the replica');
});

t.test('on a runtime that keeps no layers, a replica accepts any image', (t) =>
  checkCases(t, openNode(new Fixture(t), false).acquire, [
    [{}, undefined],
    [{ imageId: 'other' }, undefined],
  ]),
);

t.test('a replica that has lost its log or exceeds its limit gets an Event', async (t) => {
  const f = new Fixture(t);
  const { replicas, acquire } = openNode(f);
  await acquire({ main: { resources: { limits: { 'ephemeral-storage': '100Ki' } } } });
  const directory = `replicas/${readdirSync(f.path('replicas')).join()}`;
  // This file is in the way of the log's directory.
  f.write(`${directory}/log`);
  const saveLogs = (uid: string) => {
    replicas.saveLogs((one) => one === uid);
    return f.takeEvents();
  };
  await checkCases(t, saveLogs, [
    ['other', []],
    ['web-uid', [warningEvent('ReplicaLogLost')]],
    ['web-uid', []],
  ]);
  const imagesAfter = async (ms: number) => [
    ...(await f.clock.advance(ms).then(replicas.removeUnwanted).then(replicas.imageIds)),
  ];
  t.strictSame(await imagesAfter(1000), ['sha']);
  f.write(`${directory}/files/large`, randomBytes(200_000));
  t.strictSame(await imagesAfter(59_999), ['sha'], 'a measurement lasts for a minute');
  t.strictSame(await imagesAfter(1), []);
  checkFields(t, f.takeEvents(), [warningEvent('ReplicaRemoved', /exceeds the container's ephemeral-storage limit/)]);
});
